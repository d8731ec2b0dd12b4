// The responses from which `willow item work --url` makes settlements.

import { stringify } from "../../common/json.js";
import type { Settlement } from "../../common/types.js";

/** Only an ack has a 2xx status, so that a job is not completed if a proxy removes headers. */
export function responseOf(end: Settlement): Response {
  const headers = new Headers();
  const set = (name: string, value?: string) => value && headers.set(name, value);
  set("Willow-Used", Object.entries(end.used ?? {}).map(([unit, amount]) => `${unit}=${amount}`).join(", "));
  if (end.action === "ack") {
    if (end.output === undefined) return new Response(null, { status: 204, headers });
    set("Content-Type", "application/json");
    return new Response(stringify(end.output), { headers });
  }
  if (end.signal) {
    set("Willow-Signal", end.signal);
    set("Retry-After", seconds(end.retry_after_ms));
    set("Willow-Signal-Rule", percentEncoded(end.signal_rule));
    return textResponse(end.signal === "down" ? 503 : 429, end.signal, headers);
  }
  if (end.action === "snooze" || end.action === "release") {
    set("Willow-Snooze", seconds(end.delay_ms ?? 0));
    set("Willow-Pause-Key", percentEncoded(end.pause_key));
    return textResponse(429, "snoozed", headers);
  }
  // The worker takes the first line as the reason.
  const reason = (end.reason ?? "").replace(/\s*[\r\n]\s*/g, " ");
  if (end.action === "decline" || end.give_up) {
    set(end.give_up ? "Willow-Give-Up" : "Willow-Decline", "true");
    set("Willow-Input-Schema", end.input_schema);
    return textResponse(422, reason, headers);
  }
  set("Retry-After", seconds(end.delay_ms));
  const { traceback = reason } = end;
  return textResponse(500, traceback.split("\n", 1)[0] === reason ? traceback : `${reason}\n${traceback}`, headers);
}

export function textResponse(status: number, text: string, given?: HeadersInit): Response {
  const headers = new Headers(given);
  headers.set("Content-Type", "text/plain; charset=utf-8");
  return new Response(text, { status, headers });
}

function seconds(ms?: number): string | undefined {
  return ms === undefined ? undefined : String(ms / 1000);
}

function percentEncoded(text?: string): string | undefined {
  // Half of a surrogate pair cannot be encoded.
  return text && encodeURIComponent(text.replace(/\p{Surrogate}/gu, "?"));
}
