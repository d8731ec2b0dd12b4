// The server accepts deeper JSON than it puts into a reply.

import assert from "node:assert/strict";
import { test } from "node:test";

import { drain } from "../../src/tasks/testing.js";
import { newApp } from "./setup.js";

test("deeply nested input arrives, also after a retry", async () => {
  const { app } = newApp();
  let isBroken = true;
  const run = (value: unknown) => (assert(!isBroken), JSON.stringify(value));
  const show = app.task({ name: "show", retries: 0, run });
  const texts = [32, 33, 60].map((depth) => `${"[".repeat(depth)}"ä"${"]".repeat(depth)}`);
  const jobs = await show.enqueueMany(texts.map((text) => JSON.parse(text)));
  await app.work({ untilEmpty: true });
  isBroken = false;
  for (const job of jobs) await job.retry();
  await drain(app);
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), texts);
});
