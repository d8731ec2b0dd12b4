// Code that compiled against the declarations in `baselines` must still compile.

import assert from "node:assert/strict";
import { test } from "node:test";

import { commits, findBreaks } from "./compare.js";

for (const commit of commits) {
  test(`the declarations are compatible with those of ${commit}`, () => {
    const breaks = findBreaks(commit);
    assert(!breaks.length, `programs would no longer compile:\n${breaks.join("\n")}`);
  });
}

/** What an edit does, the text that it replaces, the new text, and the declaration that it breaks, if any. */
const edits: [what: string, from: string | RegExp, to: string, broken?: string][] = [
  ["an export is gone", "within, withinText }", "within }", "withinText"],
  ["a value is exported only as a type", "export { Again,", "export { type Again,", "Again"],
  ["a method is gone", /runUntilEmpty\(.*/, "", "Worker"],
  ["a parameter accepts less", /(sent with the release.*\s*reportUsage\(used: )Costs/, "$1{ a: 1 }", "Hold"],
  ["a parameter has become required", "page(): ", "page(size: number): ", "Results"],
  ["an optional parameter is gone", "retry(delay: Duration, reason?: string)", "retry(delay: Duration)", "Job"],
  ["a constructor accepts less", "constructor(delay: Duration, reason?", "constructor(delay: number, reason?", "Retry"],
  ["a result may be absent", "get urls(): string;", "get urls(): string | undefined;", "Cluster_"],
  ["a type parameter is gone", /result<T = any>\((options.*)Promise<T>/, "result($1Promise<any>", "Enqueued"],
  ["an option is gone", "firstIndex?: number;", "", "AddOptions"],
  ["an option of an unnamed type is gone", /(seal\(.*\n)\s*total\?: number;/, "$1", "ItemGroupHandle"],
  ["a nested option is gone", "timeZone?: string;", "", "TaskSettings"],
  ["an option of a generic method is gone", "output?: Output;", "", "App"],
  ["an option has become required", "pauseKey?: string;\n}", "pauseKey: string;\n}", "SnoozeOptions"],
  ["an option has become read-only", "untilEmpty?: boolean;", "readonly untilEmpty?: boolean;", "WorkOptions"],
  ["a field has become optional", "patience: Duration;", "patience?: Duration;", "RetryPolicy"],
  ["an enumeration has lost a value", '"held" | "released"', '"held"', "GrantEnd"],
  ["an error has another base class", "MaxRuntimeError extends LeaseLostError", "MaxRuntimeError extends Error", "MaxRuntimeError"],
  ["a new option", "shared?: boolean;\n    /** Makes", "shared?: boolean; fair?: boolean; /** Makes"],
  ["a new method and a new optional parameter", "stale(): Willow;", "stale(age?: number): Willow; fresh(): Willow;"],
  ["a new value of an enumeration", '"added" | "not_added"', '"added" | "new" | "not_added"'],
];

test("the comparison reports each kind of break, and allows additions", () => {
  const unused = new Set(edits.map(([what]) => what));
  const breaks = findBreaks("4a30eaf4", (text) => {
    for (const [what, from, to] of edits) {
      const edited = text.replace(from, to);
      if (edited !== text) unused.delete(what);
      text = edited;
    }
    return text;
  });
  assert.deepEqual([...unused], [], "these edits no longer match the declarations");
  const broken = new Set(breaks.map((text) => /^Old_(\w+)/.exec(text)?.[1]));
  assert.deepEqual(broken, new Set(edits.flatMap(([, , , name]) => name ?? [])));
});
