#!/bin/sh
":" //; program=$(WILLOW_LAUNCHER=locate node "$0") && exec "$program" "$@"; exit 1

// The command `willow`, as both a shell script and JavaScript. The shell replaces itself with the program, which
// Node.js 20 cannot do, so each signal reaches the program exactly once.

const { spawn } = require("node:child_process");
const { constants } = require("node:os");

const { program } = require("./index.cjs");

/** @param {unknown} error */
function fail(error) {
  console.error(`error: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 1;
}

/** For package managers that run every command with Node.js, as Yarn does. */
function runAsChild() {
  const child = spawn(program(), process.argv.slice(2), { stdio: "inherit" });
  for (const signal of /** @type {const} */ (["SIGHUP", "SIGINT", "SIGTERM"])) {
    process.on(signal, () => child.kill(signal));
  }
  child.on("error", fail);
  child.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
}

try {
  if (process.env.WILLOW_LAUNCHER === "locate") console.log(program());
  else runAsChild();
} catch (error) {
  fail(error);
}
