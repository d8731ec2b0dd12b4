// What the LLM provider publishes: its SDK. `provider.py` has its limits.

import type { Duration } from "willow-client/tasks";

/** After a 429, the provider has charged nothing. */
export type Reply = { tokens: number; summary: string } | { tokens: 0; retryAfter: Duration };

export async function complete(
  page: { tenant: string; text: string },
  { attempt, signal }: { attempt: number; signal: AbortSignal },
): Promise<Reply> {
  const url = `${process.env.LLM_URL}/summaries`;
  const response = await fetch(url, { method: "POST", body: JSON.stringify({ ...page, attempt }), signal });
  const body = await response.text();
  if (response.status === 429) return { tokens: 0, retryAfter: `${Number(response.headers.get("Retry-After"))}s` };
  if (!response.ok) throw new Error(`${url} answered ${response.status}; check that it is the address of mock_llm.py`);
  return JSON.parse(body);
}
