// Sends small calls that are ready in the same turn of the event loop as one request, `POST /v1/calls`.
//
// This is below the retries: it gets one attempt of a call, and gives back what the server has answered to this call. So each
// call keeps its request id, its time limit and its error.
//
// Only calls about the same queue, or about none, share a request. A request is as slow as its slowest call, and a queue can
// have nodes of its own. If these are down, they must not hold up the calls of other queues, or of locks.

import { ReplyError } from "../common/errors.js";
import { byteLength, parse } from "../common/json.js";
import { batched, batchMaxBytes, batchMaxCallBytes, batchMaxCalls, batchPause } from "../common/policy.js";
import { atEndOfTurn } from "../common/time.js";
import { Cancellation, type HttpRequest, type HttpResponse, type Transport } from "./http.js";

/** With these, a server or a proxy refuses the whole request, and has done none of its calls. */
const refusals = [400, 403, 404, 405, 413];

/** A call that waits for its part of the response. */
interface Member {
  request: HttpRequest;
  attempt: Cancellation;
  resolve: (response?: HttpResponse) => void;
  reject: (error: unknown) => void;
}

/** Calls for the same space of the same server, from the same caller, and about the same queue or none. */
interface Batch {
  first: HttpRequest;
  members: Member[];
  /** The JSON of each member. */
  calls: string[];
  bytes: number;
}

/** Collects the calls of a client. */
export class CallBatcher {
  /** The calls of this turn. */
  private ready: Member[] = [];
  /** Until when calls go alone, for each server that does not know `POST /v1/calls`. */
  private readonly disabledUntil = new Map<string, number>();
  /** The size limit of batches, for each server that has rejected one with 413. */
  private readonly maxBytes = new Map<string, number>();

  /** `isObserved` says whether other code counts, signs, traces or mocks single requests. Then each call stays one. */
  constructor(
    private readonly exchange: Transport,
    private readonly isObserved: () => boolean,
  ) {}

  /** Returns whether calls to this server can go together. */
  isEnabled(server: string): boolean {
    return performance.now() >= (this.disabledUntil.get(server) ?? 0) && !this.isObserved();
  }

  /** Returns whether a call may go with others. */
  accepts(operation: string, { server, path, headers, body }: HttpRequest): boolean {
    const isPlain = !headers.Prefer && !headers["If-Match"] && !path.includes("?");
    const isSmall = body !== undefined && body.length <= batchMaxCallBytes && byteLength(body) <= batchMaxCallBytes;
    return batched.has(operation) && isPlain && isSmall && this.isEnabled(server);
  }

  /** Sends a call with the others of this turn. If there is no response, nothing was done, and the call has to go alone. */
  send(request: HttpRequest, attempt: Cancellation): Promise<HttpResponse | undefined> {
    return new Promise((resolve, reject) => {
      if (this.ready.push({ request, attempt, resolve, reject }) === 1) atEndOfTurn(() => this.flushReady());
    });
  }

  private flushReady(): void {
    const { ready } = this;
    this.ready = [];
    if (ready.length === 1) return ready[0]!.resolve();
    const open = new Map<string, Batch>();
    for (const member of ready) {
      // A call that was given up notices this itself, as soon as it tries to go alone.
      if (member.attempt.isCancelled) member.resolve();
      else this.add(member, open);
    }
    for (const batch of open.values()) void this.flush(batch);
  }

  private add(member: Member, open: Map<string, Batch>): void {
    const { server, space, path, headers, body } = member.request;
    const id = headers["Idempotency-Key"];
    const json = `{"path":${JSON.stringify(path)},"body":${body}${id ? `,"request_id":${JSON.stringify(id)}` : ""}}`;
    const bytes = byteLength(json) + 1;
    const queue = path.startsWith("/v1/queues/") ? path.split("/")[3] : "";
    const key = `${server}\n${space}\n${queue}\n${headers["Willow-Client"] ?? ""}\n${headers.Authorization ?? ""}`;
    let batch = open.get(key);
    const maxBytes = this.maxBytes.get(server) ?? batchMaxBytes;
    if (!batch || batch.members.length === batchMaxCalls || batch.bytes + bytes > maxBytes) {
      if (batch) void this.flush(batch);
      open.set(key, (batch = { first: member.request, members: [], calls: [], bytes: '{"calls":[]}'.length }));
    }
    batch.bytes += bytes;
    batch.members.push(member);
    batch.calls.push(json);
  }

  private async flush(batch: Batch): Promise<void> {
    const { members } = batch;
    if (members.length === 1) return members[0]!.resolve();
    const whole = new Cancellation();
    let waiting = members.length;
    for (const { attempt, reject } of members) {
      attempt.onCancel((reason) => {
        reject(reason);
        if (!--waiting) whole.cancel(reason);
      });
    }
    try {
      const answers = await this.sendBatch(batch, whole);
      members.forEach((member, index) => member.resolve(answers[index]));
    } catch (error) {
      for (const member of members) member.reject(error);
    }
  }

  /** Returns the response for each call, or nothing for those that have to go alone. */
  private async sendBatch({ first, members, calls, bytes }: Batch, attempt: Cancellation): Promise<(HttpResponse | undefined)[]> {
    const { "Idempotency-Key": _, ...headers } = first.headers;
    const body = `{"calls":[${calls.join(",")}]}`;
    const whole = await this.exchange({ ...first, path: "/v1/calls", headers, body }, attempt);
    if (whole.status === 200) return partsOf(whole.text, members.length, first.server);
    if (whole.status < 300) throw unexpected(first.server);
    if (!refusals.includes(whole.status)) return members.map(() => whole);
    if (whole.status === 413 && bytes > batchMaxCallBytes) {
      const half = Math.max(bytes / 2, batchMaxCallBytes);
      this.maxBytes.set(first.server, Math.min(this.maxBytes.get(first.server) ?? half, half));
    } else if (isUnknownCall(whole)) {
      this.disabledUntil.set(first.server, performance.now() + batchPause);
    }
    return [];
  }
}

function partsOf(text: string, count: number, server: string): (HttpResponse | undefined)[] {
  const answers = parseIfJson(text)?.answers;
  const isPart = (part: any) => typeof part?.status === "number";
  if (!Array.isArray(answers) || answers.length !== count || !answers.every(isPart)) throw unexpected(server);
  return answers.map(({ status, body }) => {
    const isNotBatchable = status === 400 && body?.code === "INVALID_FIELD" && body.field === "calls";
    return isNotBatchable ? undefined : { status, text: "", value: body };
  });
}

/** Returns whether the next request would be refused, too: the server is older, or a proxy does not let it through. */
function isUnknownCall({ status, text }: HttpResponse): boolean {
  const code = parseIfJson(text)?.code;
  return !code || code === "ROUTE_NOT_FOUND" || status === 405 || status === 413;
}

function parseIfJson(text: string): any {
  try {
    return parse(text);
  } catch {
    return undefined;
  }
}

function unexpected(server: string): ReplyError {
  return new ReplyError(`${server}: unexpected response; check that this is a Willow server of the same version`);
}
