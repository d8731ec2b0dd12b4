// Compares the built declarations with those of a release, in `baselines`.

import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

import ts from "typescript";

const baselines = fileURLToPath(new URL("../../../test/compatibility/baselines", import.meta.url));
/** The commits that have a baseline. */
export const commits: string[] = readdirSync(baselines).flatMap((name) => /^(\w+)\.ts$/.exec(name)?.[1] ?? []);

const options: ts.CompilerOptions = {
  strict: true,
  noEmit: true,
  noErrorTruncation: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2022,
  types: ["node"],
  typeRoots: [fileURLToPath(new URL("../../../node_modules/@types", import.meta.url))],
};

/** The libraries of the compiler and of Node.js are parsed only once. */
const libraries = new Map<string, ts.SourceFile | undefined>();

/** Returns each break as `Old_Name: reason`. `edit` changes the text of the package's declarations before they are read. */
export function findBreaks(commit: string, edit: (text: string) => string = (text) => text): string[] {
  const baseline = `${baselines}/${commit}.ts`;
  const host = ts.createCompilerHost(options);
  const { getSourceFile } = host;
  host.getSourceFile = (name, version) => {
    if (name.includes("/dist/src/")) return ts.createSourceFile(name, edit(host.readFile(name)!), version);
    if (!name.includes("/node_modules/")) return getSourceFile(name, version);
    if (!libraries.has(name)) libraries.set(name, getSourceFile(name, version));
    return libraries.get(name);
  };
  const program = ts.createProgram([baseline], options, host);
  const [source, checker] = [program.getSourceFile(baseline)!, program.getTypeChecker()];
  const lines = source.text.split("\n");
  const nameAt = (position: number): string => {
    const line = lines[source.getLineAndCharacterOfPosition(position).line]!;
    return /Old_\w+/.exec(line)?.[0] ?? line;
  };
  const breaks = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)].map(
    ({ start, messageText }) => `${nameAt(start!)}: ${ts.flattenDiagnosticMessageText(messageText, "\n")}`,
  );
  for (const statement of source.statements) {
    if (!ts.isExpressionStatement(statement) || !ts.isCallExpression(statement.expression)) continue;
    const [current, old] = statement.expression.typeArguments!.map(checker.getTypeFromTypeNode);
    breaks.push(...new Losses(checker).between(old!, current!, nameAt(statement.getStart())));
  }
  return breaks;
}

/**
 * Finds the breaks that assignability allows: an optional property, a parameter or a type parameter is gone, a property has
 * become read-only, or a constructor accepts less.
 */
class Losses {
  /** The pairs of types that are being compared. Types can be recursive. */
  private readonly open: [ts.Type, ts.Type][] = [];

  constructor(private readonly checker: ts.TypeChecker) {}

  between(old: ts.Type, current: ts.Type, path: string): string[] {
    // A published name is the same type on both sides, and has an assertion of its own.
    const isAny = current.flags & ts.TypeFlags.Any;
    if (old === current || isAny || this.open.some(([one, other]) => one === old && other === current)) return [];
    this.open.push([old, current]);
    const losses = old.isUnion() || current.isUnion() ? this.inVariants(old, current, path) : this.inObject(old, current, path);
    this.open.pop();
    return losses;
  }

  /** Compares each old variant with the current one that fits it best. */
  private inVariants(old: ts.Type, current: ts.Type, path: string): string[] {
    const objects = (type: ts.Type): ts.Type[] => (type.isUnion() ? type.types : [type]).filter(isObject);
    return objects(old).flatMap((variant) => {
      const assignable = objects(current).filter((other) => this.checker.isTypeAssignableTo(variant, other));
      const candidates = (assignable.length ? assignable : objects(current)).map((other) => this.between(variant, other, path));
      return candidates.sort((one, other) => one.length - other.length)[0] ?? [];
    });
  }

  private inObject(old: ts.Type, current: ts.Type, path: string): string[] {
    if (!isObject(old) || !isObject(current)) return [];
    const { checker } = this;
    const generic = genericOf(old);
    // `Promise<T>` or `T[]`: only the arguments can differ.
    if (generic && generic === genericOf(current)) {
      const [olds, currents] = [old, current].map((type) => checker.getTypeArguments(type as ts.TypeReference));
      return olds!.flatMap((argument, at) => this.between(argument, currents![at]!, path));
    }
    // Assignability suffices for an instance of a published class, because no object literal creates one.
    if (old.symbol?.flags & ts.SymbolFlags.Class && !old.symbol.name.startsWith("Old_")) return [];
    const properties = new Map(current.getProperties().map((property) => [property.escapedName, property]));
    const inProperties = old.getProperties().flatMap((property) => {
      const [other, where] = [properties.get(property.escapedName), `${path}.${property.name}`];
      if (!other) return [`${where}: is gone`];
      if (isReadonly(other) && !isReadonly(property)) return [`${where}: has become read-only`];
      return this.between(checker.getTypeOfSymbol(property), checker.getTypeOfSymbol(other), where);
    });
    const inSignatures = [ts.SignatureKind.Call, ts.SignatureKind.Construct].flatMap((kind) => {
      const [olds, currents] = [old, current].map((type) => checker.getSignaturesOfType(type, kind));
      return olds!.flatMap((signature, at) => (currents![at] ? this.inSignature(signature, currents![at], path) : []));
    });
    return [...inProperties, ...inSignatures];
  }

  private inSignature(old: ts.Signature, current: ts.Signature, path: string): string[] {
    const { checker } = this;
    if ((old.typeParameters?.length ?? 0) > (current.typeParameters?.length ?? 0)) return [`${path}: a type parameter is gone`];
    const isConstructor = old.declaration?.kind === ts.SyntaxKind.Constructor;
    const inParameters = old.parameters.flatMap((parameter, at) => {
      const [other, where] = [current.parameters[at], `${path}(argument ${at + 1})`];
      if (!other) return [`${where}: is gone`];
      const [from, to] = [checker.getTypeOfSymbol(parameter), checker.getTypeOfSymbol(other)];
      if (isConstructor && !checker.isTypeAssignableTo(from, to)) return [`${where}: accepts less`];
      return this.between(from, to, where);
    });
    return [...inParameters, ...this.between(old.getReturnType(), current.getReturnType(), `${path}()`)];
  }
}

function isObject(type: ts.Type): boolean {
  return type.isIntersection() ? type.types.every(isObject) : Boolean(type.flags & ts.TypeFlags.Object);
}

/** Returns the generic class or interface of which a type is an instance. */
function genericOf(type: ts.Type): ts.Type | undefined {
  const isReference = type.flags & ts.TypeFlags.Object && (type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference;
  return isReference ? (type as ts.TypeReference).target : undefined;
}

function isReadonly({ flags, valueDeclaration }: ts.Symbol): boolean {
  if (flags & ts.SymbolFlags.Accessor) return !(flags & ts.SymbolFlags.SetAccessor);
  return !!valueDeclaration && Boolean(ts.getCombinedModifierFlags(valueDeclaration) & ts.ModifierFlags.Readonly);
}
