"""Runs examples/llm-pipeline/pipeline_tasks.py, and checks the types of tasks."""

import subprocess
import sys
from pathlib import Path
from typing import assert_type

import mock_llm
import pipeline_tasks
import pytest
from pipeline_tasks import app, merge, submit, summarize
from pydantic import JsonValue
from sample_tasks import resume, wait_for

from willow_client import Client
from willow_client.tasks import Job, testing


@pytest.mark.asyncio
async def test_the_pipeline_survives_a_hung_call_and_a_429(willow: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    documents = {"big": [f"page {number}" for number in range(20)], "small": ["letter"]}
    command = [sys.executable, mock_llm.__file__, "--unlucky-tenant=big", "--fault-every=9"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as llm:
        try:
            assert llm.stdout
            monkeypatch.setenv("LLM_URL", llm.stdout.readline().strip())
            reports = {tenant: await submit(tenant, "7", pages) for tenant, pages in documents.items()}
            await testing.adrain(app, concurrency=6, timeout="3m")
        finally:
            llm.kill()
    for tenant, pages in documents.items():
        assert await reports[tenant].aresult() == [mock_llm.summary_of(page) for page in pages]
    assert list(willow.queue("tasks").history.find('@reason prefix "timed out"'))


def test_the_pipeline_has_at_most_30_lines() -> None:
    assert len(Path(pipeline_tasks.__file__).read_text().splitlines()) <= 30


async def checked_by_mypy(jobs: testing.Captured) -> None:
    """Strict mypy rejects an unused `type: ignore`, so its run fails if it accepts one of the wrong calls."""

    @app.task
    async def loose(job: Job, payload: dict[str, JsonValue]) -> int:
        return len(payload)

    assert_type(loose.enqueue({}).result(), int)
    assert_type(await summarize("text", tenant="a"), str)
    assert_type(wait_for(Path()), None)
    assert_type(summarize.options(delay="1s").enqueue("text", "a").result(), str)
    assert_type(await (await resume.aenqueue(tenant="a")).aresult(), int)
    assert_type(resume.map(["a"]).enqueue().result(), list[int])
    assert_type(summarize.map(["text"], tenant="a").then(merge).enqueue().result(), list[str])

    summarize.enqueue(7, "a")  # type: ignore[arg-type]
    summarize.enqueue("text")  # type: ignore[call-arg]
    await summarize.aenqueue("text", tenant=7)  # type: ignore[arg-type]
    wait_for.enqueue("path")  # type: ignore[arg-type]
    summarize.map([7], "a")  # type: ignore[list-item]
    summarize.map(["text"], 7)  # type: ignore[arg-type]
    resume.map(["a"]).then(merge)  # type: ignore[arg-type]
    summarize.map(["text"], "a").then(merge, 7)  # type: ignore[call-arg]
    summarize.enqueue_many([7], "a")  # type: ignore[list-item]
    summarize.options(delay=30)  # type: ignore[arg-type]
    jobs.assert_enqueued(resume, 7)  # type: ignore[arg-type]
