// Keeps a worker registered. The server needs that to choose the version in force, and answers with what other versions have.

import type { Willow } from "../client.js";
import { WillowError } from "../common/errors.js";
import { stringify } from "../common/json.js";
import { sleep } from "../common/time.js";
import type { Declaration, RegisterWorkerRequest, TaskAdvice, WorkerRegistration } from "../common/types.js";
import { hasCode } from "../common/codes.js";
import { describeChange } from "./apply.js";
import { explainOldServer, type Registry } from "./registry.js";

/** The pause between two tries to reach a server at the start, in ms. */
const startPause = 2000;

/** How long a stopping worker waits for the server, in ms. After that, its lease ends the registration. */
const leaveTimeout = 2000;

export interface RegistrationOptions {
  client: Willow;
  declaration: Declaration;
  /** Without it, the worker changes no queue, rule or schedule. */
  apply: boolean;
  /** Returns what the worker is doing now. */
  status(): Pick<RegisterWorkerRequest, "name" | "slots" | "tasks">;
  onAdvice(advice: TaskAdvice[]): void;
}

export class Registration {
  /** What the worker's dequeues say. */
  version = "";
  private id = crypto.randomUUID();
  /** Stands for the declaration and the tasks in requests. Undefined once a server has not accepted it. */
  private profile: string | undefined;
  private readonly closing = new AbortController();
  private heartbeats?: Promise<void>;
  /** The time between two heartbeats, in ms. */
  private interval = startPause;

  constructor(
    private readonly registry: Registry,
    private readonly options: RegistrationOptions,
  ) {}

  /** With `retries`, this waits for a server until the signal is aborted, because a worker may start before it. */
  async open(retries: boolean, signal: AbortSignal): Promise<void> {
    const { declaration, status } = this.options;
    this.profile = await profileHash(declaration, status().tasks);
    while (!signal.aborted) {
      try {
        const reply = await this.send(signal);
        this.version = (reply.registered ? reply : await this.send(signal, declaration)).version;
        this.heartbeats = this.keepAlive();
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (!retries || !(error instanceof WillowError && error.isRetryable)) explainOldServer(error);
        this.registry.logger.warn(`the worker cannot start; retrying: ${error.message}`);
        await sleep(startPause, signal);
      }
    }
  }

  async close(): Promise<void> {
    this.closing.abort();
    if (!this.heartbeats) return;
    await this.heartbeats;
    const signal = AbortSignal.timeout(leaveTimeout);
    await this.options.client.registeredWorkers.unregister(this.id, { signal }).catch(() => {});
  }

  /** Sends a heartbeat, which also brings the latest advice. */
  async renew(signal: AbortSignal): Promise<void> {
    const { registered } = await this.send(signal);
    if (!registered) await this.send(signal, this.options.declaration);
  }

  /**
   * Makes the server create what is missing. That needs a new id, because it ignores the declaration of a registered worker. The
   * old registration ends last, so that the version stays in force.
   */
  async replace(signal: AbortSignal): Promise<void> {
    const id = crypto.randomUUID();
    await this.send(signal, this.options.declaration, id);
    const old = this.id;
    this.id = id;
    await this.options.client.registeredWorkers.unregister(old, { signal });
  }

  private async keepAlive(): Promise<void> {
    const { signal } = this.closing;
    for (let isFailing = false; ;) {
      await sleep(this.interval, signal);
      if (signal.aborted) return;
      try {
        await this.renew(signal);
        isFailing = false;
      } catch (error) {
        if (!isFailing && !signal.aborted)
          this.registry.logger.warn(
            `the worker cannot renew its registration, and works on: ${(error as Error).message}`,
          );
        isFailing = true;
      }
    }
  }

  private async send(signal: AbortSignal, declaration?: Declaration, id = this.id): Promise<WorkerRegistration> {
    const { client, onAdvice } = this.options;
    const request = this.request(declaration);
    let reply: WorkerRegistration;
    try {
      reply = await client.registeredWorkers.register(id, request, { signal });
    } catch (error) {
      if (!(request.profile && hasCode(error, "INVALID_FIELD") && error.problem.field === "profile")) throw error;
      this.profile = undefined;
      return this.send(signal, this.version ? declaration : this.options.declaration, id);
    }
    if (reply.registered && !reply.has_profile) this.profile = undefined;
    if (reply.registered) this.interval = reply.expires_in_ms / 4;
    for (const change of reply.changes ?? []) this.registry.logger.info(describeChange(change));
    for (const { detail } of reply.problems ?? []) this.registry.warnOnce(detail);
    onAdvice(reply.tasks ?? []);
    return reply;
  }

  private request(declaration?: Declaration): RegisterWorkerRequest {
    const { status, apply } = this.options;
    const request = { ...status(), ...(declaration && { declaration, apply }) };
    if (!this.profile) return request;
    const tasks = declaration ? request.tasks : request.tasks.filter(({ running }) => running);
    // The server keeps separate profiles for workers that apply their declaration and those that do not.
    return { ...request, tasks, profile: this.profile, apply };
  }
}

async function profileHash(declaration: Declaration, tasks: RegisterWorkerRequest["tasks"]): Promise<string> {
  const text = stringify([declaration, tasks.map(({ task }) => task).sort()]);
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text)));
  return Array.from(hash, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
