// The layers of `src`, as the README describes them.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";

import ts from "typescript";

/** The folders and files in `src`, the lowest first. Each may import only from itself and from earlier ones. */
const layers = ["common", "transport", "calls", "leases", "workers", "client", "index", "testing", "tasks", "command"];

/** The imports of each module. A module is a path below `src`, without its extension. */
type Graph = Map<string, string[]>;

const packageFolder = new URL("../../", import.meta.url);
const modules = readdirSync(new URL("src", packageFolder), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".ts"))
  .map((name) => name.replaceAll("\\", "/").slice(0, -".ts".length));

function readGraph(folder: string, extension: string): Graph {
  const importsOf = (module: string): string[] =>
    ts
      .preProcessFile(readFileSync(new URL(`${folder}/${module}${extension}`, packageFolder), "utf8"))
      .importedFiles.filter(({ fileName }) => fileName.startsWith("."))
      .map(({ fileName }) => posix.join(posix.dirname(module), fileName).slice(0, -".js".length));
  return new Map(modules.map((module) => [module, importsOf(module)]));
}

function layerViolations(graph: Graph): string[] {
  const rank = (module: string): number => layers.indexOf(module.split("/")[0]!);
  return [...graph].flatMap(([module, imports]) =>
    rank(module) < 0
      ? [`${module} is in no layer`]
      : imports.filter((other) => rank(other) > rank(module)).map((other) => `${module} imports ${other}`),
  );
}

function cycles(graph: Graph): string[] {
  const [found, visited] = [[] as string[], new Set<string>()];
  const visit = (module: string, path: string[]): void => {
    if (path.includes(module)) found.push([...path.slice(path.indexOf(module)), module].join(" -> "));
    if (visited.has(module)) return;
    visited.add(module);
    for (const other of graph.get(module) ?? []) visit(other, [...path, module]);
  };
  for (const module of graph.keys()) visit(module, []);
  return found;
}

test("no module imports from a higher layer, not even a type", () => {
  const graph = readGraph("src", ".ts");
  assert(graph.get("workers/prefetch")!.includes("workers/item"), "type imports count");
  assert.deepEqual(layerViolations(graph), []);
});

test("the emitted JavaScript has no import cycle", () => {
  const graph = readGraph("dist/src", ".js");
  assert(graph.get("index")!.includes("client"), "re-exports count");
  assert.deepEqual(cycles(graph), []);
});

test("the checks report violations", () => {
  const graph: Graph = new Map([
    ["workers/a", ["calls/b"]],
    ["calls/b", ["calls/c"]],
    ["calls/c", ["calls/b", "leases/d"]],
    ["stray", []],
  ]);
  assert.deepEqual(layerViolations(graph), ["calls/c imports leases/d", "stray is in no layer"]);
  assert.deepEqual(cycles(graph), ["calls/b -> calls/c -> calls/b"]);
});
