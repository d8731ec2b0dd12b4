// One server for the tests of a file, and a queue for each test.

import { readFileSync } from "node:fs";
import { after } from "node:test";

import { App, type AppOptions } from "../../src/tasks/index.js";
import { Server } from "../../src/testing.js";

export const packageFolder = new URL("../../../", import.meta.url);
export const vectors = JSON.parse(readFileSync(new URL("../conformance/tasks/vectors.json", packageFolder), "utf8"));

export const server = await Server.start();
after(() => server.stop());

let queues = 0;

export function newApp({ queue = `q${++queues}`, ...options }: AppOptions = {}) {
  const [infos, warnings]: [string[], string[]] = [[], []];
  const logger = { info: (line: string) => infos.push(line), warn: (line: string) => warnings.push(line) };
  const app = new App({ name: queue, queue, client: server.url, logger, ...options });
  return { app, infos, warnings, name: queue, queue: app.client.queue(queue) };
}
