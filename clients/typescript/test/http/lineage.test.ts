// A client that has seen a restored cluster names it in its requests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";

import { Willow } from "../../src/index.js";

const [first, second, stranger] = ["bbbbbbbb-bbbb-1000", "bbbbbbbb-bbbb-2000", "aaaaaaaa-aaaa-0000"].map(
  (start) => `${start}-0000-000000000000`,
);

for (const [name, options] of Object.entries({ "the default transport": {}, fetch: { fetch } }))
  test(`${name} sends the newest restored cluster back`, async (t) => {
    const responses = [first, second, first, undefined, "z", stranger, undefined];
    const sent: unknown[] = [];
    const server = createServer(({ headers }, response) => {
      const cluster = responses[sent.push(headers["willow-cluster"]) - 1];
      response.writeHead(200, cluster ? { "Willow-Cluster": cluster } : {}).end("{}");
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close().closeAllConnections());
    const willow = new Willow(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, options);
    while (sent.length < responses.length) await willow.queue("a").get();
    assert.deepEqual(sent, [undefined, first, second, second, second, second, stranger]);
  });
