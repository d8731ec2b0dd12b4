// Prints the baseline for the built package in the given folder. The README says when and how to run it.
//
// Each line has an old declaration, and an assertion that the compiler checks. A reference to a published name means the current
// declaration, as it does in a user's program. So a break is reported once, on the line of the declaration that has changed.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";

import ts from "typescript";

/** Stand-ins for unpublished classes, which users can only get from the client and pass back to it. */
const opaque: Record<string, string> = {
  Core: "unknown",
  Instant: "never",
  Lease: "(index.Held | index.Item)",
  // The earlier name of `Instant`.
  Moment: "never",
};

const [folder, version] = process.argv.slice(2);
if (!folder || !version) throw new Error("usage: node record.js FOLDER VERSION");

const { name: packageName, exports } = JSON.parse(readFileSync(resolve(folder, "package.json"), "utf8"));
const entries = Object.keys(exports)
  .filter((path) => exports[path].default)
  .map((path) => ({
    alias: path.slice(2).replace("/", "_") || "index",
    specifier: packageName + path.slice(1),
    file: resolve(folder, exports[path].default.types),
  }));
const options = { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2022 };
const program = ts.createProgram(entries.map(({ file }) => file), options);
const checker = program.getTypeChecker();

/** Every export, with its name in the baseline, such as `tasks.App`. `export type` publishes no value. */
const published = entries.flatMap(({ alias, file }) => {
  const module = checker.getSymbolAtLocation(program.getSourceFile(file)!)!;
  return checker.getExportsOfModule(module).map((exported) => ({
    name: `${alias}.${exported.name}`,
    symbol: target(exported),
    isValue: !!checker.getPropertyOfType(checker.getTypeOfSymbol(module), exported.name),
  }));
});

/** The declarations to print, with their names. Printing one adds the unpublished ones that it refers to. */
const copies = new Map<ts.Symbol, string>();

console.log(`// What ${packageName} declared at ${version}. Made by record.ts. Do not change it by hand.\n`);
for (const { alias, specifier } of entries) console.log(`import * as ${alias} from "${specifier}";`);
console.log(`
declare function provides<Current extends Old, Old>(value?: Current): void;
declare function accepts<Current, Old extends Current>(): void;
declare function equals<Current extends Old, Old extends Same, Same = Current>(): void;
`);
for (const { symbol } of published) copyOf(symbol);
for (const [symbol, name] of copies) {
  const exported = published.filter((one) => one.symbol === symbol);
  const declaration = print(symbol.declarations![0]!, name, exported.some(({ isValue }) => isValue) || lendsConstructor(symbol));
  console.log([declaration, ...exported.flatMap(assertions)].join(" "));
}

function target(symbol: ts.Symbol): ts.Symbol {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

/** Whether users call the constructor of this class through a published subclass that has none. */
function lendsConstructor(base: ts.Symbol): boolean {
  const constructors = published.flatMap(({ symbol, isValue }) => (isValue ? checker.getTypeOfSymbol(symbol).getConstructSignatures() : []));
  return constructors.some(({ declaration }) => declaration?.parent === base.declarations![0]);
}

function copyOf(symbol: ts.Symbol): string {
  if (!copies.has(symbol)) {
    let name = `Old_${symbol.name}`;
    while ([...copies.values()].includes(name)) name += "_";
    copies.set(symbol, name);
  }
  return copies.get(symbol)!;
}

function assertions({ name, symbol, isValue }: (typeof published)[number]): string[] {
  const [declaration, old] = [symbol.declarations![0]!, copyOf(symbol)];
  const value = `provides<typeof ${name}, typeof ${old}>(${isValue ? name : ""});`;
  if (!(symbol.flags & ts.SymbolFlags.Type)) return [value];
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  // Users implement interfaces, but not classes. An enumeration of the API may get more values.
  const isEnumeration = type.isStringLiteral() || (type.isUnion() && type.types.every((part) => part.isStringLiteral()));
  const relation = ts.isClassDeclaration(declaration) ? "provides" : isEnumeration ? "accepts" : "equals";
  const checks = typeArguments(declaration).map((list) => `${relation}<${name}${list}, ${old}${list}>();`);
  return isValue ? [...checks, value] : checks;
}

/** Returns sample type arguments: as many as a generic type takes, and as few. */
function typeArguments(declaration: ts.Declaration): string[] {
  const all = ts.getEffectiveTypeParameterDeclarations(declaration as ts.DeclarationWithTypeParameters);
  const lists = [all, all.filter((parameter) => !parameter.default)];
  return [...new Set(lists.map((list) => (list.length ? `<${list.map((_, at) => `{ t${at}: string }`).join(", ")}>` : "")))];
}

/** Returns a declaration under another name, on one line, without comments and without what users cannot reach. */
function print(declaration: ts.Declaration, name: string, isValue: boolean): string {
  const text = (node: ts.Node): string => {
    if (ts.isJSDoc(node) || isHidden(node, isValue)) return "";
    if (node === ts.getNameOfDeclaration(declaration)) return ` ${name}`;
    if (node.kind === ts.SyntaxKind.ExportKeyword) return "";
    const renamed = referenceTo(node);
    if (renamed) return renamed;
    // The compiler compares the parameters of methods bivariantly, and those of function properties strictly.
    if (ts.isMethodDeclaration(node) || ts.isMethodSignature(node)) {
      const head = `${node.modifiers?.map(text).join(" ") ?? ""} ${node.name.getText()}${node.questionToken ? "?" : ""}`;
      const overloads = checker.getSymbolAtLocation(node.name)!.declarations as (typeof node)[];
      if (node !== overloads[0]) return "";
      const types = overloads.map(functionType);
      return ` ${head.trim()}: ${types.length > 1 ? `(${types.join(") & (")})` : types[0]};`;
    }
    const children = node.getChildren();
    return children.length ? children.map(text).join("") : space(node) + node.getText();
  };
  const functionType = (method: ts.MethodDeclaration | ts.MethodSignature): string => {
    const generics = method.typeParameters ? `<${method.typeParameters.map(text).join(", ")}>` : "";
    return `${generics}(${method.parameters.map(text).join(", ")}) => ${text(method.type!)}`;
  };
  const line = text(declaration).replace(/\s+/g, " ").replace(/([(<]) /g, "$1").trim();
  return ts.isVariableDeclaration(declaration) ? `declare const ${line};` : line;
}

function space(node: ts.Node): string {
  return node.getLeadingTriviaWidth() ? " " : "";
}

function isHidden(node: ts.Node, isValue: boolean): boolean {
  if (!ts.isClassElement(node) || !ts.isClassDeclaration(node.parent)) return false;
  if (ts.isConstructorDeclaration(node)) return !isValue;
  const hidden = ts.ModifierFlags.NonPublicAccessibilityModifier | (isValue ? 0 : ts.ModifierFlags.Static);
  return Boolean(ts.getCombinedModifierFlags(node) & hidden);
}

/** Returns the name in the baseline, if the node refers to a declaration of the package. */
function referenceTo(node: ts.Node): string | undefined {
  // This hint of `App.task` is always `never`, but the compiler cannot match it even between identical signatures.
  if (ts.isTypeReferenceNode(node) && node.getText() === "NoInfer<Hint>") return " never";
  const { parent } = node;
  const isBase = ts.isExpressionWithTypeArguments(parent) && parent.expression === node;
  const isReference =
    (ts.isTypeReferenceNode(parent) && parent.typeName === node) || (ts.isTypeQueryNode(parent) && parent.exprName === node);
  if (!isBase && !isReference) return undefined;
  const symbol = target(checker.getSymbolAtLocation(node)!);
  const source = symbol.declarations![0]!.getSourceFile();
  const isOwn = !program.isSourceFileDefaultLibrary(source) && !program.isSourceFileFromExternalLibrary(source);
  if (!isOwn || symbol.flags & ts.SymbolFlags.TypeParameter) return undefined;
  const exported = published.find((one) => one.symbol === symbol);
  // A class can extend only a value.
  if (isBase && symbol.flags & ts.SymbolFlags.Class && !exported?.isValue) return ` ${copyOf(symbol)}`;
  const name = exported?.name ?? opaque[symbol.name];
  return space(node) + (name ?? copyOf(symbol));
}
