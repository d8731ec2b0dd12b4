// Locates the `willow` program. It is in a package of its own for each platform.

"use strict";

/** Returns the absolute path of the program. */
exports.program = function program() {
  const name = `willow-server-${process.platform}-${process.arch}`;
  let path;
  try {
    path = require.resolve(`${name}/bin/willow`);
  } catch (cause) {
    throw new Error(
      `the package ${name}, which contains the willow program, is not installed. On macOS, and on Linux with ` +
        "glibc (x64 or arm64), install it beside willow-server. Elsewhere, build Willow from source",
      { cause },
    );
  }
  // Files have no dependencies, so npm does not compare them.
  const [own, found] = [__dirname, name].map((folder) => require(`${folder}/package.json`).version);
  if (own !== found) throw new Error(`willow-server has version ${own}, but ${name} has ${found}; install both from one build`);
  return path;
};
