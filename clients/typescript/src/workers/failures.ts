// Describes what the function of a worker has thrown, or has returned by mistake.

import { byteLength } from "../common/json.js";

/** How many bytes of JSON a stack trace can have. It takes space from the results in the history of the queue. */
const maxStack = 4096;

/** The same for the traceback that stays with the item. */
export const maxTraceback = 16 * 1024;

/** How many errors of a chain of causes are described. A chain can be a cycle. */
const maxErrors = 10;

/** Returns the type and message of whatever a function has thrown. The server groups failures by this type. */
export function reasonOf(thrown: unknown, hasType = true): string {
  try {
    if (!(thrown instanceof Error)) return String(thrown);
    if (!hasType) return thrown.message;
    return [typeOf(thrown), thrown.message].filter(Boolean).join(": ");
  } catch {
    return "a value that cannot be converted to a string";
  }
}

export function typeOf(error: Error): string {
  // Most subclasses do not set a name.
  return (error.name === "Error" ? error.constructor.name : error.name) || "Error";
}

/** Returns the error for a result which shows that the work has failed or has not run. */
export function resultError(result: unknown): TypeError | undefined {
  if (result === undefined) return undefined;
  // Unlike `instanceof`, the tag also works for values of another realm, as under Jest.
  const tag = tagOf(result);
  if (result instanceof Error || tag === "Error")
    return new TypeError(`the function returned an error; throw it instead: ${reasonOf(result)}`, { cause: result });
  if (typeof result === "function" && (result === Error || result.prototype instanceof Error))
    return new TypeError(`the function returned the class ${result.name}; write \`throw new ${result.name}(…)\``);
  if (tag === "Generator" || tag === "AsyncGenerator")
    return new TypeError("the function returned a generator, which a worker does not run; remove the *, or consume it");
  return undefined;
}

/** Returns whether a call of this function only creates a generator. */
export function isGeneratorFunction(work: unknown): boolean {
  return tagOf(work).endsWith("GeneratorFunction");
}

export function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Returns the stack traces of an error and its causes. Other values have none. */
export function stackOf(thrown: unknown, maxBytes = maxStack): string | undefined {
  try {
    if (!(thrown instanceof Error)) return undefined;
    const errors: unknown[] = [thrown];
    for (const error of errors) {
      const inner = error instanceof AggregateError ? error.errors.slice(0, maxErrors) : [];
      for (const cause of [(error as Error).cause, ...inner])
        if (cause != null && !errors.includes(cause) && errors.length < maxErrors) errors.push(cause);
    }
    return truncateMiddle(errors.map(traceOf).join("\nCaused by: "), maxBytes);
  } catch {
    return undefined;
  }
}

function traceOf(error: unknown): string {
  if (!(error instanceof Error) || typeof error.stack !== "string") return reasonOf(error);
  // Only V8 begins a stack trace with the message, and does not follow later changes of it.
  return error.stack.includes(error.message) ? error.stack : `${reasonOf(error)}\n${error.stack}`;
}

/** Leaves out the middle of a long text. */
function truncateMiddle(text: string, maxBytes: number): string {
  let [short, kept] = [text, Math.min(text.length, maxBytes) / 2];
  while (byteLength(JSON.stringify(short)) > maxBytes) {
    kept = Math.floor(kept * 0.9);
    short = `${text.slice(0, kept)}\n… ${text.length - 2 * kept} characters omitted …\n${text.slice(-kept)}`;
  }
  // Half of a surrogate pair would be refused.
  return short.replace(/\p{Surrogate}/gu, "?");
}
