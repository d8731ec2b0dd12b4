// What only Node.js has: files, environment variables, and connections with certificates of their own. The modules of
// Node.js are loaded only when they are needed, so that browsers can do without them.

import { type Transport, uncompressed } from "./http.js";
import { traceHeaders } from "./observers.js";
import type { Options } from "./options.js";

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

/** Returns a transport that uses these files. `plain` serves addresses without TLS. */
export function tlsTransport({ caFile, certFile, keyFile }: Files, plain: Transport): Transport {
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
  let secureContext;
  try {
    secureContext = builtin("node:tls").createSecureContext(files);
  } catch (error) {
    const names = [caFile, certFile, keyFile].filter((name) => name).join(", ");
    throw new TypeError(`these files cannot be used for TLS: ${names}: ${(error as Error).message}`, { cause: error });
  }
  // With the files instead of a context, the agent would build the name of its pool from them for each request.
  // Bun ignores a context.
  const agent = new https.Agent({ ...(process.versions.bun ? files : { secureContext }), keepAlive: true });
  return (httpRequest, cancellation) => {
    const { method, server, space, path, body, isStream } = httpRequest;
    if (!server.startsWith("https:")) return plain(httpRequest, cancellation);
    const headers = { ...traceHeaders(), ...uncompressed, ...httpRequest.headers };
    return new Promise((resolve, reject) => {
      const request = https.request(server + space + path, { agent, method, headers }, (message) => {
        const { statusCode: status = 0, headers } = message;
        const cluster = headers["willow-cluster"] as string | undefined;
        if (isStream && status < 300)
          return resolve({ status, text: "", stream: Readable.toWeb(message) as ReadableStream, cluster });
        let text = "";
        message.setEncoding("utf8").on("data", (part) => (text += part));
        message.on("error", reject).on("end", () => resolve({ status, text, retryAfter: headers["retry-after"], cluster }));
      });
      cancellation.onCancel(() => request.destroy(new Error("the request was cancelled")));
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
