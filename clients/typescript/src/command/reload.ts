// Restarts the worker when source files change. It polls, which also works on mounted volumes and when editors replace files.

import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";

import { after, sleep } from "../common/time.js";

/** In ms. */
const pollInterval = 300;

/** A worker stops when it is disconnected, and is killed if that takes longer than `stopTimeout` ms. */
export async function reload(fork: () => ChildProcess, stopTimeout: number, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const before = await snapshot(".");
    const worker = fork();
    const exited = once(worker, "exit");
    const report = () => console.warn("the worker has ended; waiting for a change");
    worker.on("exit", report);
    while (!signal.aborted && before === (await snapshot("."))) await sleep(pollInterval, signal);
    if (!signal.aborted) console.info("a source file has changed; restarting");
    worker.off("exit", report);
    if (worker.connected) worker.disconnect();
    await exited.finally(after(stopTimeout, () => worker.kill("SIGKILL")));
  }
}

/** Returns a text that changes with any source file. Files may vanish meanwhile. */
async function snapshot(folder: string): Promise<string> {
  const entries = await readdir(folder, { withFileTypes: true }).catch(() => []);
  const parts = entries.map(async (entry) => {
    const path = join(folder, entry.name);
    if (entry.name.startsWith(".") || entry.name === "node_modules") return "";
    if (entry.isDirectory()) return snapshot(path);
    const file = /\.[cm]?[jt]sx?$/.test(path) && (await stat(path).catch(() => undefined));
    return file ? `${path} ${file.size} ${file.mtimeMs}\n` : "";
  });
  return (await Promise.all(parts)).join("");
}
