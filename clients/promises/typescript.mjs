// Prints what the TypeScript client offers, as `api/promises/typescript.txt` lists it. Its argument is the folder of the
// client, with its node_modules.
//
// The fields of the types in `types.ts` are those of the REST API, which has a list of its own.

import { createRequire } from "node:module";
import { basename, resolve } from "node:path";

const folder = resolve(process.argv[2] ?? ".");
const ts = createRequire(`${folder}/package.json`)("typescript");
const modules = ["index", "testing", "tasks/index", "tasks/testing"];
const program = ts.createProgram(modules.map((name) => `${folder}/src/${name}.ts`), {
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2022,
  strict: true,
  types: [],
});
const checker = program.getTypeChecker();
/** @type {Map<string, Set<string>>} */
const offers = new Map();

for (const module of modules) {
  const source = program.getSourceFile(`${folder}/src/${module}.ts`);
  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(source))) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    describe(module === "index" ? exported.name : `${module.replace("/index", "")}.${exported.name}`, symbol);
  }
}
for (const name of [...offers.keys()].sort()) {
  console.log([name, ...[...offers.get(name)].sort()].join("\n    "));
}

function describe(name, symbol) {
  const parts = new Set();
  offers.set(name, parts);
  const declaration = symbol.declarations[0];
  if (basename(declaration.getSourceFile().fileName) === "types.ts") return;
  if (ts.isFunctionDeclaration(declaration)) addParameters(parts, declaration);
  if (!ts.isClassDeclaration(declaration) && !ts.isInterfaceDeclaration(declaration)) return;
  const isOptions = ts.isInterfaceDeclaration(declaration);
  for (const member of checker.getDeclaredTypeOfSymbol(symbol).getProperties()) {
    addMember(name, parts, member, isOptions);
  }
  if (isOptions) return;
  for (const [key, member] of symbol.exports) {
    if (key !== "prototype") addMember(name, parts, member, false);
  }
  // Only the client makes what belongs to it.
  const constructor = declaration.members.find(ts.isConstructorDeclaration);
  const first = constructor?.parameters[0]?.name.getText();
  if (constructor && first !== "core" && !isPrivate(constructor)) addParameters(parts, constructor);
}

function addMember(name, parts, member, isOptions) {
  const declaration = member.declarations?.[0];
  const source = declaration?.getSourceFile().fileName ?? "";
  if (!source.startsWith(folder) || source.includes("node_modules") || isPrivate(declaration)) return;
  // The client has called this before the user gets the object.
  if (member.name === "begin") return;
  if (ts.isMethodDeclaration(declaration)) {
    const own = new Set();
    offers.set(`${name}.${memberName(member)}`, own);
    addParameters(own, declaration);
  } else if (isOptions) {
    parts.add(`${member.flags & ts.SymbolFlags.Optional ? "takes" : "needs"} ${memberName(member)}`);
  } else {
    parts.add(`has ${member.name}`);
  }
}

function isPrivate(declaration) {
  return Boolean(ts.getCombinedModifierFlags(declaration) & (ts.ModifierFlags.Private | ts.ModifierFlags.Protected));
}

function addParameters(parts, declaration) {
  for (const [index, parameter] of declaration.parameters.entries()) {
    const isOptional = parameter.questionToken || parameter.initializer || parameter.dotDotDotToken;

    parts.add(`${isOptional ? "takes" : "needs"} argument ${index + 1}`);
  }
}

/** The compiler's name for a symbol key ends with a number that changes with unrelated code. */
function memberName(member) {
  return member.name.replace(/^__@(\w+?)@\d+$/, "[$1]");
}
