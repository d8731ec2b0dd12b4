// Runs the jobs that `willow item work --url` posts. That worker has the lease, and settles each job by the response.

import { LeaseLostError, MaxRuntimeError } from "../../common/errors.js";
import { parse } from "../../common/json.js";
import { Decline } from "../../common/outcomes.js";
import { after, onAbort } from "../../common/time.js";
import type { Delivery, Settlement } from "../../common/types.js";
import { Item } from "../../workers/item.js";
import { Settlements } from "../../workers/settlements.js";
import { runAttempt } from "../attempts.js";
import { logLine } from "../job.js";
import { checkInteger, type HandlerOptions, refuseUnknown } from "../options.js";
import type { Registry } from "../registry.js";
import { responseOf, textResponse } from "./response.js";
import { Verifier } from "./signature.js";

/** The body of a request. */
type PushedDelivery = Omit<Delivery, "lease_token"> & { queue: string };

export function newHandler(registry: Registry, options: HandlerOptions): (request: Request) => Promise<Response> {
  const { secrets, unsigned, maxBodyBytes = 32 * 2 ** 20, logJobs = false, ...unknown } = options;
  refuseUnknown("a handler", unknown);
  checkInteger("maxBodyBytes", maxBodyBytes, 1);
  if (unsigned === true && secrets) throw new TypeError("the handler has both secrets and unsigned: true; remove one");
  const verifier = unsigned === true ? undefined : new Verifier(secrets);
  return async (request) => {
    const { method, headers, signal } = request;
    if (method !== "POST") return textResponse(405, "this is a handler of Willow tasks; use POST", { Allow: "POST" });
    const rejection = verifier?.checkHeaders(headers);
    if (rejection) return textResponse(401, rejection);
    if (request.bodyUsed) return textResponse(500, "the body was read before the handler got it; pass request.clone()");
    const body = await readBody(request, maxBodyBytes);
    if (!body) return textResponse(413, `the body has more than ${maxBodyBytes} bytes; raise maxBodyBytes of the handler`);
    if (verifier && !(await verifier.verify(headers, body)))
      return textResponse(401, "no signature matches; check the secrets, and that the handler gets the unchanged body");
    const delivery = deliveryOf(await body.text());
    if (!delivery) return textResponse(400, "the body is not a delivery; send jobs with `willow item work --url`");
    return responseOf(await settlementOf(registry, new PushedItem(registry, delivery), signal, logJobs));
  };
}

/** Returns nothing if the body is too large. */
async function readBody({ body }: Request, maxBytes: number): Promise<Blob | undefined> {
  const [reader, chunks] = [body?.getReader(), [] as BlobPart[]];
  for (let size = 0; size <= maxBytes; ) {
    const chunk = (await reader?.read())?.value;
    if (!chunk) return new Blob(chunks);
    chunks.push(chunk);
    size += chunk.length;
  }
  reader?.cancel().catch(() => {});
  return undefined;
}

function deliveryOf(text: string): PushedDelivery | undefined {
  try {
    const body = parse(text);
    return typeof body.item === "string" && typeof body.queue === "string" && body.key_values ? body : undefined;
  } catch {
    return undefined;
  }
}

/** An item whose lease never begins here. Its progress and logs go nowhere. */
class PushedItem extends Item {
  constructor(
    private readonly registry: Registry,
    readonly pushed: PushedDelivery,
  ) {
    // Only a lease and checkpoints use the client. Making one would read the environment, which Deno may forbid.
    super(undefined as never, pushed.queue, { ...pushed, lease_token: "" });
  }

  override async saveCheckpoint(): Promise<void> {
    const text = "has not saved its checkpoint, because a push handler has no lease; run the task in a worker if it needs that";
    this.registry.warnOnce(logLine(this.pushed.queue, this, text), `${this.keyValues.task} checkpoint`);
  }
}

/** After a timeout or a disconnect, this does not wait for a task that ignores its signal. */
async function settlementOf(registry: Registry, item: PushedItem, request: AbortSignal, logJobs: boolean): Promise<Settlement> {
  const { queue, timeout_in_ms } = item.pushed;
  const settlements = new Settlements(queue, registry.warn);
  const timeOut = () => item.interrupt(new MaxRuntimeError("timed out: the attempt exceeded its maximum runtime"));
  const disconnect = () => item.interrupt(new LeaseLostError("the worker has ended the request, so stop immediately"));
  const undos = [onAbort(request, disconnect)];
  if (timeout_in_ms !== undefined) undos.push(after(timeout_in_ms, timeOut));
  if (request.aborted) disconnect();
  try {
    item.check();
    const result = await new Promise((resolve, reject) => {
      onAbort(item.signal, () => reject(item.signal.reason));
      run(registry, item, logJobs).then(resolve, reject);
    });
    return settlements.conclude(item, result, false);
  } catch (error) {
    return settlements.conclude(item, error, true);
  } finally {
    for (const undo of undos) undo();
  }
}

async function run(registry: Registry, item: PushedItem, logJobs: boolean): Promise<unknown> {
  const [{ queue }, name] = [item.pushed, item.keyValues.task];
  const task = [...registry.tasks.values()].find(({ names, run }) => run && names.includes(name as string));
  if (!task) {
    const reason = name === undefined ? "the item has no key `task`" : `it does not know the task \`${name}\``;
    registry.warnOnce(logLine(queue, item, `left to another version: ${reason}`), reason);
    throw new Decline(reason);
  }
  // Without a registration, the server says nothing about other versions.
  return runAttempt(registry, task, item, { queue, logJobs, otherFields: () => [], async renew() {} });
}
