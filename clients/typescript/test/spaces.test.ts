// The list of spaces.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Willow } from "../src/index.js";
import { Server } from "../src/testing.js";

test("spaces have pages", async (context) => {
  const server = await Server.start();
  context.after(() => server.stop());
  const { spaces } = new Willow(server.url);
  await spaces.create({ name: "a" });
  const first = await spaces.list({ limit: 1 });
  const second = await spaces.list({ limit: 1, pageToken: first.next_page_token! });
  const names = [first, second].map((page) => page.spaces.map((space) => space.name));
  assert.deepEqual(names, [["a"], ["default"]]);
  assert.equal(second.next_page_token, undefined);
});
