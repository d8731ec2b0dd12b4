// Spans for producers and jobs, if the program has registered OpenTelemetry. Names follow its conventions for messaging.

import { RefusedError } from "../common/errors.js";
import { Decline, Snooze } from "../common/outcomes.js";
import { openTelemetry } from "../transport/observers.js";
import { typeOf } from "../workers/failures.js";
import type { Definition } from "./definition.js";
import type { Attempt } from "./job.js";

/** Values of `SpanKind` and `SpanStatusCode`. */
const [producer, consumer, failed] = [3, 4, 2];

const getter = { keys: Object.keys, get: (headers: Record<string, string>, name: string) => headers[name] };

export function traceSend<T>(task: Definition, work: () => Promise<T>): Promise<T> {
  const api = openTelemetry();
  if (!api?.trace) return work();
  return inSpan(
    `send ${task.name}`,
    { kind: producer, attributes: attributesOf(task, "send") },
    api.context?.active(),
    work,
  );
}

export function traceJob<T>(task: Definition, { delivery }: Attempt, work: () => Promise<T>): Promise<T> {
  const api = openTelemetry();
  if (!api?.trace) return work();
  const { item, attempt, traceparent } = delivery;
  const parent = traceparent && api.context && api.propagation?.extract(api.context.active(), { traceparent }, getter);
  const attributes = { ...attributesOf(task, "process"), "messaging.message.id": item, "willow.attempt": attempt };
  return inSpan(`process ${task.name}`, { kind: consumer, attributes, root: !parent }, parent, work);
}

function attributesOf({ queue, name }: Definition, operation: string): object {
  return {
    "messaging.system": "willow",
    "messaging.destination.name": queue,
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "willow.task": name,
  };
}

/** `_OTHER` is the conventions' value for an error without a type. */
function errorType(error: unknown): string {
  if (error instanceof Decline) return "InvalidDataError";
  return error instanceof RefusedError ? error.code : error instanceof Error ? typeOf(error) : "_OTHER";
}

function inSpan<T>(name: string, options: object, parent: unknown, work: () => Promise<T>): Promise<T> {
  const tracer = openTelemetry()!.trace.getTracer("willow-client");
  return tracer.startActiveSpan(name, options, parent, async (span: any) => {
    try {
      return await work();
    } catch (error) {
      if (error instanceof Snooze) span.addEvent("snoozed");
      else if (error instanceof Decline && !error.inputSchema) span.addEvent("declined");
      else
        span
          .setStatus({ code: failed })
          .setAttribute("error.type", errorType(error))
          .recordException(error ?? "unknown error");
      throw error;
    } finally {
      span.end();
    }
  });
}
