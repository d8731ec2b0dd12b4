// Locates the `willow` program. It is in a package of its own for each platform.

"use strict";

/** Returns the absolute path of the program. */
exports.program = function program() {
  const name = `willow-server-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/willow`);
  } catch (cause) {
    throw new Error(
      `the package ${name}, which contains the willow program, is not installed. On macOS, and on Linux with ` +
        "glibc (x64 or arm64), install it beside willow-server, without --omit=optional. Elsewhere, build Willow from source",
      { cause },
    );
  }
};
