"""The application: summarizes each page of a document with an LLM, and merges the summaries into a report.

    submit ──► queue "pages": one item per page, all in one item group ──► summarize ──► LLM
       └─────► queue "reports": one item that waits for the group ───────► merge

Run this file to start a worker. It needs WILLOW_SERVER and LLM_URL.
"""

import asyncio
import os
from collections.abc import Iterable

from willow_client import ANY, AsyncClient, AsyncEnqueued, AsyncItem, AsyncItemGroup, Snooze
from willow_client.types import ItemDefaults, KeyValues, NewItem

import provider

MODEL = "mock-1"

MAX_RUNTIME_MS = int(os.environ.get("MAX_RUNTIME_MS", 2000))
"""After this time, a call to the LLM counts as hung."""

TRANSIT = 0.3
"""Willow counts a call when it delivers the item, and the provider when the request arrives. The window of the rule is
longer by the time that may pass in between, in seconds.
"""

SPARE_CALLS = 1
"""After a timeout, Willow frees a slot at once, but the provider only when it notices the closed connection."""


async def set_up(client: AsyncClient) -> None:
    """Creates the queues and the rules. It is safe to call on every start."""
    retries: ItemDefaults = {"max_attempts": 20, "lease_ms": 5000, "backoff": {"initial_ms": 100, "max_ms": 5000}}
    await client.queues.ensure(name="pages", defaults={**retries, "max_runtime_ms": MAX_RUNTIME_MS})
    await client.queues.ensure(name="reports", defaults=retries)

    account: KeyValues = {"model": MODEL}
    tenant: KeyValues = {"model": MODEL, "tenant": ANY}
    rules = client.rules
    await rules.ensure(name="account-calls", key_values=account, limit=provider.ACCOUNT_CONCURRENCY - SPARE_CALLS)
    await rules.ensure(name="tenant-calls", key_values=tenant, limit=provider.TENANT_CONCURRENCY - SPARE_CALLS)
    await rules.ensure(
        name="tenant-tokens",
        key_values=tenant,
        unit="tokens",
        limit=provider.TENANT_TOKENS,
        per_ms=round((provider.WINDOW + TRANSIT) * 1000),
    )


def pages_of(client: AsyncClient, tenant: str, document: str) -> AsyncItemGroup:
    return client.item_group({"tenant": tenant, "document": document})


async def submit(client: AsyncClient, tenant: str, document: str, pages: Iterable[str]) -> AsyncEnqueued:
    """Enqueues a document. The result of the returned item is its report."""
    group = pages_of(client, tenant, document)
    await group.create()
    total = await group.add("pages", (page_item(tenant, text) for text in pages))
    await group.seal(total)
    return await client.queue("reports").enqueue(key_values=group.key_values, after=[{"group": group.key_values}])


def page_item(tenant: str, text: str) -> NewItem:
    # The true cost is known only afterwards, so reserve an upper bound.
    estimate = 2 * len(text)
    return {"key_values": {"model": MODEL, "tenant": tenant}, "data": text, "costs": {"tokens": estimate}}


async def work(client: AsyncClient, llm_url: str) -> None:
    """Works until SIGTERM. Willow delivers only pages that all rules allow, so nothing here waits for a limit."""

    @client.worker("pages", concurrency=6, order={"fair": "tenant"})
    async def summarize(page: AsyncItem) -> str:
        tenant = str(page.key_values["tenant"])
        try:
            # This needs no timeout: the maximum runtime of the item cancels a call that hangs.
            reply = await provider.summarize(llm_url, tenant=tenant, text=page.data, attempt=page.attempt)
        except provider.RateLimitError as error:
            page.report_usage(tokens=0)
            raise Snooze(error.retry_after, pause_key="tenant") from error
        page.report_usage(tokens=reply.tokens)
        return reply.summary

    @client.worker("reports", concurrency=2, order={"fair": "tenant"})
    async def merge(report: AsyncItem) -> list[str]:
        pages = client.item_group(report.after_groups[0])
        return [page["output"] async for page in pages.results(page_size=1000)]

    await client.workers(summarize, merge).run()


async def main() -> None:
    async with AsyncClient.from_environment() as client:
        await set_up(client)
        print("ready", flush=True)
        await work(client, os.environ["LLM_URL"])


if __name__ == "__main__":
    asyncio.run(main())
