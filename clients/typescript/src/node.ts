// What only Node.js has: files, environment variables, and connections with certificates of their own. The modules of
// Node.js are loaded only when they are needed, so that browsers can do without them.

import type { Options } from "./core.js";
import { traceHeaders } from "./observers.js";

/** The files for encrypted connections. */
type Files = Pick<Options, "caFile" | "certFile" | "keyFile">;

/** How long a token is used before its file is read again, in ms. */
const readAgain = 1000;

/** What `fromEnvironment` finds. */
interface Environment {
  servers: string;
  space: string;
  options: Options;
}

/** Reads the variables of the command line. */
export function readEnvironment(): Environment {
  const read = (name: string): string | undefined => globalThis.process?.env?.[`WILLOW_${name}`] || undefined;
  const files = { caFile: read("CA_FILE"), certFile: read("CLIENT_CERT"), keyFile: read("CLIENT_KEY") };
  const tokenFile = read("TOKEN_FILE");
  const options: Options = { ...files, token: tokenFile ? tokenFrom(tokenFile) : read("TOKEN") };
  return { servers: read("SERVER") ?? "http://127.0.0.1:7070", space: read("SPACE") ?? "", options };
}

/** Returns a function that reads a token, also after it was replaced. */
function tokenFrom(path: string): () => string {
  let [token, read] = [readFile("the token file", path), performance.now()];
  return () => {
    if (performance.now() - read < readAgain) return token;
    read = performance.now();
    try {
      token = readFile("the token file", path);
    } catch {
      // Another process may be replacing it.
    }
    return token;
  };
}

/** Returns a `fetch` that uses these files. */
export function fetchWith({ caFile, certFile, keyFile }: Files): typeof fetch {
  if (!certFile !== !keyFile)
    throw new TypeError(
      "certFile and keyFile (or WILLOW_CLIENT_CERT and WILLOW_CLIENT_KEY) belong together; give both",
    );
  const [https, { Readable }] = [builtin("node:https"), builtin("node:stream")];
  const ca = caFile && readFile("the CA file", caFile);
  if (ca && !ca.includes("-----BEGIN CERTIFICATE-----"))
    throw new TypeError(`the CA file ${caFile} has no certificate in PEM format`);
  const [cert, key] = [certFile && readFile("the certificate", certFile), keyFile && readFile("the key", keyFile)];
  const files = { ca: ca || undefined, cert: cert || undefined, key: key || undefined };
  try {
    builtin("node:tls").createSecureContext(files);
  } catch (error) {
    const names = [caFile, certFile, keyFile].filter((name) => name).join(", ");
    throw new TypeError(`these files cannot be used for TLS: ${names}: ${(error as Error).message}`, { cause: error });
  }
  const agent = new https.Agent({ ...files, keepAlive: true });
  return (address, init = {}) => {
    const url = String(address);
    if (!url.startsWith("https:")) return fetch(url, init);
    const { method, body, signal } = init;
    const headers = { ...traceHeaders(), ...Object.fromEntries(new Headers(init.headers)) };
    return new Promise((resolve, reject) => {
      const request = https.request(url, { agent, method, headers, signal: signal ?? undefined }, (message) => {
        const { statusCode: status = 0, headers } = message;
        const retryAfter = headers["retry-after"];
        // Responses with these codes must not have a body.
        const stream = [204, 304].includes(status) ? null : (Readable.toWeb(message) as ReadableStream);
        if (!stream) message.resume();
        resolve(new Response(stream, { status, headers: retryAfter ? { "Retry-After": retryAfter } : {} }));
      });
      request.on("error", reject);
      request.end(body);
    });
  };
}

function readFile(what: string, path: string): string {
  const { readFileSync } = builtin("node:fs");
  try {
    // Editors on Windows begin files with this mark.
    return readFileSync(path, "utf8").replace(/^\uFEFF/, "");
  } catch (error) {
    throw new TypeError(`cannot read ${what} ${path}: ${(error as Error).message}`, { cause: error });
  }
}

/** Loads a module of Node.js. */
const builtin: typeof process.getBuiltinModule = (name: string) => {
  const module = globalThis.process?.getBuiltinModule?.(name);
  if (!module) throw new TypeError("files for TLS and tokens need Node.js 20.16, or 22.3 and newer");
  return module as any;
};
