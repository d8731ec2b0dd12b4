import os

from willow_client.tasks import App, Concurrency, Handle, Job, Rate

import provider

app = App()
tokens = Rate(provider.TENANT_TOKENS, "10.3s", per="tenant", unit="tokens", cost=lambda text, tenant: 2 * len(text))
calls = [Concurrency(provider.ACCOUNT_CONCURRENCY - 1), Concurrency(provider.TENANT_CONCURRENCY - 1, per="tenant")]


@app.task(fair="tenant", limits=[tokens, *calls], timeout="2s", retries=19, backoff="100ms", max_backoff="5s")
async def summarize(job: Job, text: str, tenant: str) -> str:
    try:
        reply = await provider.summarize(os.environ["LLM_URL"], tenant=tenant, text=text, attempt=job.attempt)
    except provider.RateLimitError as error:
        job.used(0)
        job.snooze(f"{error.retry_after}s", pause="tenant")
    job.used(reply.tokens)
    return reply.summary


@app.task(fair="tenant", retries=19)
async def merge(summaries: list[str]) -> list[str]:
    return summaries


async def submit(tenant: str, document: str, pages: list[str]) -> Handle[list[str]]:
    return await summarize.map(pages, tenant).then(merge).aenqueue(id=f"{tenant}/{document}")
