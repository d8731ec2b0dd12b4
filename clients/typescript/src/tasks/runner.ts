// What `willow-worker` calls. An app carries it, because the app may have loaded the CommonJS build of this package, whose
// classes are not those of the command.

import { apply } from "./apply.js";
import { serve } from "./child.js";
import type { WorkOptions } from "./options.js";
import { type PoolOptions, ProcessPool } from "./pool.js";
import type { Registry } from "./registry.js";
import { work } from "./work.js";

export const runnerKey = Symbol.for("willow.tasks.runner");

export class Runner {
  constructor(private readonly registry: Registry) {}

  async work(options: WorkOptions, processes?: PoolOptions): Promise<void> {
    const pool = processes && new ProcessPool(processes, this.registry.logger, options.signal);
    try {
      await work(this.registry, options, { executor: pool });
    } finally {
      await pool?.close();
      await this.registry.options.onShutdown?.();
    }
  }

  async apply(dryRun: boolean): Promise<void> {
    const { app, version, changes } = await apply(this.registry, { dryRun });
    if (!changes.length) this.registry.logger.info(`the version ${version} of the app ${app} changes nothing`);
    await this.registry.options.onShutdown?.();
  }

  /** Runs jobs for the parent process until it disconnects. */
  async serve(): Promise<void> {
    await serve(this.registry);
    await this.registry.options.onShutdown?.();
  }
}
