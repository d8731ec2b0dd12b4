// The package, as other programs install and import it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { Server } from "../src/testing.js";

const packageFolder = fileURLToPath(new URL("../../", import.meta.url));
const installed = mkdtempSync(join(tmpdir(), "willow-package-"));

/** It needs the types of all entries. */
const program = `
import { LockHeldError, Willow, type Lock } from "willow-client";
import { App } from "willow-client/tasks";
import { TestJob } from "willow-client/tasks/testing";
import { Server } from "willow-client/testing";

async function main(): Promise<void> {
  const willow = new Willow(process.env.WILLOW_SERVER!);
  const lock: Lock = await willow.lock({ deploy: "web" });
  const error: unknown = await willow.lock({ deploy: "web" }).catch((error) => error);
  await lock.release();
  await new App().task({ name: "double", run: (n: number) => 2 * n })(1, new TestJob());
  console.log(error instanceof LockHeldError, typeof Server.start);
}
void main();
`;

let server: Server;
before(async () => {
  // `npm test` has built it. To build it again would disturb the other tests.
  const packed = execFileSync("npm", ["pack", "--ignore-scripts", "--silent", "--pack-destination", installed], {
    cwd: packageFolder,
    encoding: "utf8",
  });
  writeFileSync(join(installed, "package.json"), "{}");
  const options = ["--offline", "--no-audit", "--no-fund", "--silent"];
  execFileSync("npm", ["install", ...options, join(installed, packed.trim())], { cwd: installed });
  symlinkSync(join(packageFolder, "node_modules/@types"), join(installed, "node_modules/@types"));
  server = await Server.start();
});
after(async () => {
  await server.stop();
  rmSync(installed, { recursive: true });
});

/** Compiles programs with these settings. */
function compile(names: string[], module: string, moduleResolution: string): void {
  const tsc = join(packageFolder, "node_modules/typescript/bin/tsc");
  for (const name of names) writeFileSync(join(installed, name), program);
  const settings = ["--module", module, "--moduleResolution", moduleResolution, "--target", "es2022"];
  execFileSync(process.execPath, [tsc, "--strict", "--skipDefaultLibCheck", "--types", "node", ...settings, ...names], {
    cwd: installed,
    stdio: "inherit",
  });
}

/** Runs a compiled program. */
function run(name: string): string {
  return execFileSync(process.execPath, [name.replace("ts", "js")], {
    cwd: installed,
    encoding: "utf8",
    env: { ...process.env, WILLOW_SERVER: server.url },
  });
}

test("programs with CommonJS and with ES modules can use it", () => {
  compile(["old.ts"], "commonjs", "node10");
  compile(["required.cts", "imported.mts"], "node16", "node16");
  for (const name of ["old.ts", "required.cts", "imported.mts"]) assert.equal(run(name), "true function\n", name);
  const code = 'const { Willow } = require("willow-client"); console.log(typeof Willow)';
  assert.equal(execFileSync(process.execPath, ["-e", code], { cwd: installed, encoding: "utf8" }), "function\n");
});

test("it has the licence, and what it names", () => {
  const folder = join(installed, "node_modules/willow-client");
  assert.match(readFileSync(join(folder, "LICENSE"), "utf8"), /Apache License/);
  const { exports, main, types } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const files = JSON.stringify([exports, main, types]).match(/\.\/[^"]+\.(ts|json|js)/g)!;
  assert(files.length >= 10);
  assert.match(
    execFileSync(join(installed, "node_modules/.bin/willow-worker"), ["--help"], { encoding: "utf8" }),
    /^Usage/,
  );
  for (const file of files) assert(existsSync(join(folder, file)), file);
});

test("npm finds the folder from which links of the README lead", () => {
  const { repository } = JSON.parse(readFileSync(join(packageFolder, "package.json"), "utf8"));
  const root = packageFolder.slice(0, -`${repository.directory}/`.length);
  assert.equal(join(root, repository.directory, "/"), packageFolder);
  assert(existsSync(join(root, "Cargo.toml")));
});

test("browsers need no modules of Node.js", () => {
  const folder = join(installed, "node_modules/willow-client/dist/src");
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" });
  const modules = files.filter((name) => name.endsWith(".js") && !/^(testing|command)\b/.test(name));
  assert(modules.includes("index.js"));
  for (const name of modules)
    assert.doesNotMatch(readFileSync(join(folder, name), "utf8"), /(from|import|require)[ (]*"node:/, name);
});
