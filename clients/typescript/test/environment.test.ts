// Certificates, tokens and the variables of the command line.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { TLSSocket } from "node:tls";

import { NoAnswerError, ServerError, Willow } from "../src/index.js";

const folder = mkdtempSync(join(tmpdir(), "willow-tls-"));
const [caFile, certs] = [join(folder, "tls-ca.pem"), (name: string) => join(folder, name)];
const certificate = { certFile: certs("worker/client.pem"), keyFile: certs("worker/client.key") };
const names = ["SERVER", "SPACE", "CA_FILE", "TOKEN", "TOKEN_FILE", "CLIENT_CERT", "CLIENT_KEY"];

let server: Server;
let url: string;
/** Path, token and name of the last client. */
let seen: unknown[];
let traceparent: unknown;
before(async () => {
  const willow = process.env.WILLOW_BIN || "willow";
  execFileSync(willow, ["tls", "server", folder, "--host", "127.0.0.1"], { stdio: "ignore" });
  execFileSync(willow, ["tls", "client", folder, "worker"], { stdio: "ignore" });
  const options = {
    ca: readFileSync(caFile),
    cert: readFileSync(certs("server/server.pem")),
    key: readFileSync(certs("server/server.key")),
    requestCert: true,
    rejectUnauthorized: false,
  };
  server = createServer(options, (request, response) => {
    const name = (request.socket as TLSSocket).getPeerCertificate().subject?.CN;
    seen = [request.url, request.headers.authorization, name];
    ({ traceparent } = request.headers);
    if (request.url?.endsWith("slow")) response.write("{");
    else response.end("{}");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
after(() => {
  for (const name of names) delete process.env[`WILLOW_${name}`];
  server.closeAllConnections();
  server.close();
  rmSync(folder, { recursive: true });
});

/** Sets these variables, and no others. */
function setVariables(variables: Record<string, string>): void {
  for (const name of names) process.env[`WILLOW_${name}`] = variables[name] ?? "";
}

test("a client knows the CA of its servers, and can have a certificate", async () => {
  await new Willow(url, { caFile, token: "secret" }).queue("a").get();
  assert.deepEqual(seen, ["/v1/queues/a", "Bearer secret", undefined]);
  await new Willow(url, { caFile, ...certificate }).queue("a").get();
  assert.deepEqual(seen, ["/v1/queues/a", undefined, "worker"]);
  const retry = { attempts: 1 };
  await assert.rejects(new Willow(url, { retry }).queue("a").get(), /certificate.*; set caFile/);
  await assert.rejects(new Willow(url, { caFile, timeout: 100 }).queue("slow").get(), NoAnswerError);
  server.closeAllConnections();
  await assert.rejects(new Willow("https://127.0.0.1:1", { caFile, retry }).queue("a").get(), ServerError);
});

test("a request with a CA file has the active trace of OpenTelemetry", async (context) => {
  const [api, active] = [Symbol.for("opentelemetry.js.api.1"), new AsyncLocalStorage<string>()];
  const inject = (trace: string, headers: unknown, setter: any) => setter.set(headers, "traceparent", trace);
  Reflect.set(globalThis, api, { context: { active: () => active.getStore() }, propagation: { inject } });
  context.after(() => Reflect.deleteProperty(globalThis, api));
  await active.run("00-1-2-01", () => new Willow(url, { caFile }).queue("a").enqueue({ key_values: { a: 1 } }));
  assert.equal(traceparent, "00-1-2-01");
});

test("the environment is that of the command line", async () => {
  setVariables({});
  assert.equal(Willow.fromEnvironment()["core"]["servers"].urls[0], "http://127.0.0.1:7070");
  const files = { CA_FILE: caFile, CLIENT_CERT: certificate.certFile, CLIENT_KEY: certificate.keyFile };
  setVariables({ SERVER: url, SPACE: "team-a", TOKEN: "text", ...files });
  await Willow.fromEnvironment().queue("a").get();
  assert.deepEqual(seen, ["/v1/spaces/team-a/v1/queues/a", "Bearer text", "worker"]);
  writeFileSync(certs("token"), "\uFEFFfile\n");
  process.env.WILLOW_TOKEN_FILE = certs("token");
  await Willow.fromEnvironment().queue("a").get();
  assert.equal(seen[1], "Bearer file");
  await Willow.fromEnvironment({ token: "option" }).queue("a").get();
  assert.equal(seen[1], "Bearer option");
});

test("wrong files are named at once", () => {
  writeFileSync(certs("bad"), "no PEM");
  const cases: [Record<string, string>, RegExp][] = [
    [{ CA_FILE: certs("bad") }, /bad has no certificate/],
    [{ CA_FILE: certs("missing") }, /cannot read the CA file .*missing/],
    [{ TOKEN_FILE: certs("missing") }, /cannot read the token file .*missing/],
    [{ CLIENT_CERT: certificate.certFile }, /belong together/],
    [{ CLIENT_CERT: certs("bad"), CLIENT_KEY: certificate.keyFile }, /cannot be used for TLS: .*bad/],
  ];
  for (const [variables, message] of cases) {
    setVariables({ SERVER: url, ...variables });
    assert.throws(() => Willow.fromEnvironment(), message);
  }
  assert.throws(() => new Willow(url, { caFile, fetch }), /fetch of your own/);
});
