// The default transport must behave as `fetch` does.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { test, type TestContext } from "node:test";

import { getGlobalDispatcher, MockAgent, ProxyAgent, setGlobalDispatcher, type Dispatcher } from "undici";

import { defaultTransport } from "../../src/transport/dispatcher.js";
import { Cancellation } from "../../src/transport/http.js";
import { ServerError, Willow } from "../../src/index.js";

async function serve(t: TestContext, listener?: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

function use(t: TestContext, dispatcher: Dispatcher): void {
  const previous = getGlobalDispatcher();
  setGlobalDispatcher(dispatcher);
  t.after(() => dispatcher.close().then(() => setGlobalDispatcher(previous)));
}

const get = (url: string, signal?: AbortSignal) =>
  new Willow(url, { retry: { attempts: 1 } }).queue("a/é").get({ signal });

test("it bypasses fetch, keeps the path of the address, and joins the parts of a response", async (t) => {
  const { url } = await serve(t, ({ url, headers }, response) => {
    for (const byte of Buffer.from(JSON.stringify(["é", url, "sec-fetch-mode" in headers])))
      response.write(Buffer.of(byte));
    response.end();
  });
  assert.deepEqual(await get(`${url}/willow/`), ["é", "/willow/v1/queues/a%2F%C3%A9", false]);
});

test("it allows no compression, because it cannot read any", async (t) => {
  const { url } = await serve(t, ({ headers }, response) => response.end(JSON.stringify([headers["accept-encoding"]])));
  assert.deepEqual(await get(url), ["identity"]);
});

test("it uses the proxy of fetch", async (t) => {
  const [target, proxy] = [await serve(t, (_, response) => response.end("1")), await serve(t)];
  const tunnels: string[] = [];
  proxy.server.on("connect", (request, socket) => {
    tunnels.push(`http://${request.url}`);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    const upstream = connect(Number(new URL(target.url).port), "127.0.0.1").on("error", () => {});
    socket
      .on("error", () => {})
      .pipe(upstream)
      .pipe(socket);
  });
  use(t, new ProxyAgent(proxy.url));
  assert.deepEqual([await get(target.url), tunnels], [1, [target.url]]);
});

test("a mock of fetch gets the calls", async (t) => {
  const [{ url }, mock] = [await serve(t, (_, response) => response.end("1")), new MockAgent()];
  mock
    .get(url)
    .intercept({ path: /queues/ })
    .reply(200, "2")
    .persist();
  use(t, mock);
  // The fetch of Node.js 26 ignores the mocks of this undici.
  assert.equal(await get(url), await (await fetch(`${url}/queues`)).json());
});

test("it reads Retry-After, follows no redirect, and notices a cut response", async (t) => {
  const { url } = await serve(t, ({ url }, response) => {
    if (url === "/busy") response.writeHead(503, { "Retry-After": "7" }).end();
    else if (url!.startsWith("/moved")) response.writeHead(307, { Location: "/busy" }).end();
    else response.write("1", () => response.destroy());
  });
  const request = { method: "GET", server: url, space: "", path: "/busy", headers: {} };
  assert.equal((await defaultTransport([url])(request, new Cancellation())).retryAfter, "7");
  await assert.rejects(get(`${url}/moved`), /unexpected redirect/);
  await assert.rejects(get(url), ServerError);
});

test("an aborted call closes its connection", async (t) => {
  const [{ server, url }, stop] = [await serve(t), new AbortController()];
  const call = get(url, stop.signal);
  const [, response] = await once(server, "request");
  stop.abort("enough");
  await Promise.all([assert.rejects(call, /enough/), once(response, "close")]);
});
