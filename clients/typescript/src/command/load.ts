// Finds the app in the user's module.

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import { type Runner, runnerKey } from "../tasks/runner.js";

/** `target` is a file, perhaps with `:` and the name of an export. An error of the module itself is the `cause`. */
export async function load(target: string): Promise<Runner> {
  const [, path, name] = /^(.*?)(?::([\w$]+))?$/s.exec(target)!;
  const file = resolve(path!);
  if (!existsSync(file)) throw new Error(`there is no file ${file}; give the path of the module, with its extension`);
  if (/\.[cm]?tsx?$/.test(file)) await registerTsx(file);
  const module = await import(pathToFileURL(file).href).catch((cause) => {
    if (cause?.code === "ERR_UNKNOWN_FILE_EXTENSION")
      throw new Error(`${cause.message}; run \`npm install tsx\`, or name the compiled file`);
    throw new Error(`cannot load ${path}`, { cause });
  });
  // The exports of a CommonJS module are in `default`.
  const exports = [module, module.default ?? {}].flatMap((all) => (name ? [all[name]] : Object.values(all)));
  const [runner, other] = new Set<Runner>(exports.flatMap((value) => value?.[runnerKey] ?? []));
  if (!runner) throw new Error(`${path} exports no App; write \`export const ${name ?? "app"} = new App()\``);
  if (other) throw new Error(`${path} exports several apps; name one, as in ${path}:app`);
  return runner;
}

/** Uses tsx if the project has it. Otherwise, Node.js or another loader may be able to read TypeScript. */
async function registerTsx(file: string): Promise<void> {
  let tsx: string;
  try {
    tsx = createRequire(file).resolve("tsx");
  } catch {
    return;
  }
  await import(pathToFileURL(tsx).href);
}
