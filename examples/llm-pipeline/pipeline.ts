import { App } from "willow-client/tasks";
import { z } from "zod";
import { complete } from "./provider.js";

export const app = new App();
const common = { fair: "tenant", retries: 19, backoff: { initial: "100ms", max: "5s" } } as const;
export const summarize = app.task({
  ...common,
  name: "summarize",
  input: z.object({ tenant: z.string(), text: z.string() }),
  timeout: "2s",
  limits: [
    { concurrency: 17 },
    { concurrency: 13, per: "tenant" },
    { rate: 500_000, window: "10.3s", per: "tenant", unit: "tokens", cost: (page) => 2 * page.text.length },
  ],
  async run(page, job) {
    const reply = await complete(page, job);
    job.used(reply.tokens);
    return "summary" in reply ? reply.summary : job.snooze(reply.retryAfter, { pauseKey: "tenant" });
  },
});
const merge = app.task({ ...common, name: "merge", input: z.array(z.string()), run: (summaries) => summaries });

export function submit(tenant: string, document: string, pages: string[]) {
  const summaries = summarize.map(pages.map((text) => ({ tenant, text })));
  return summaries.merge(merge).enqueue({ id: `${tenant}/${document}` });
}
