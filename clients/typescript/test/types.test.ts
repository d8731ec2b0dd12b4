// The types and the API document must agree. The compiler checks that the examples have their types.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Willow } from "../src/index.js";
import { parse, stringify } from "../src/common/json.js";
import * as examples from "./examples.js";

test("examples are sent and received without loss", async () => {
  assert(Object.keys(examples).length > 100);
  const willow = new Willow("http://a", {
    // Texts of queries stay as they are, too.
    fetch: async (url, { body }: any) =>
      String(url).endsWith("/query/parse") ? Response.json({ query: JSON.parse(body).text }) : new Response(body),
  });
  for (const [name, example] of Object.entries(examples)) {
    assert.deepEqual(await willow.locks.acquire(example as object), example, name);
  }
});

test("numbers stay exact", () => {
  const text =
    '{"key_values":{"id":{"u64":18446744073709551615},"n":9007199254740993,"share":{"f64":2}},"data":[9007199254740993,"1.0"]}';
  assert.equal(stringify(parse(text)), text);
  assert.deepEqual(parse('{"key_values": {"a": 2.0, "b": 2, "c": {"f32": 2.0}}, "factor": 2.0}'), {
    key_values: { a: { f64: 2 }, b: 2, c: { f32: 2 } },
    factor: 2,
  });
  assert.deepEqual(parse('{"data": {"key_values": {"a": 2.0}}, "n": -9007199254740993}'), {
    data: { key_values: { a: 2 } },
    n: -9007199254740993n,
  });
  assert.deepEqual(parse('["1234567890123456789", "\\"1234567890123456789", 1e3]'), [
    "1234567890123456789",
    '"1234567890123456789',
    1000,
  ]);
});
