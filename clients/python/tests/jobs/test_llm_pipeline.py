"""Runs a small version of examples/llm-pipeline, and shows that its mock and its checker can fail."""

import re
import subprocess
import sys

import check
import figures
import provider
from figures import Document
from mock_llm import Call, Limits


def test_no_result_is_missing() -> None:
    command = [sys.executable, check.__file__, "--pages=120", "--tenants=5", "--results-only"]
    run = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    assert run.returncode == 0 and "results: 0 of" in run.stdout, run.stdout
    assert re.search(r"overloads \(429\): [1-9]\d*, hung calls: [1-9]", run.stdout)


def call(arrived: float, tokens: int = 1, tenant: str = "a", attempt: int = 1) -> Call:
    return Call(arrived, tenant, "page", attempt, tokens, "answered")


def test_the_mock_enforces_its_limits() -> None:
    limits = Limits()
    limits.begin(call(0, provider.TENANT_TOKENS))
    assert limits.refusal(call(provider.WINDOW - 2)) == ("over_tokens", 2)
    rest = provider.ACCOUNT_CONCURRENCY - provider.TENANT_CONCURRENCY
    for tenant, free in [("a", provider.TENANT_CONCURRENCY - 1), ("b", rest)]:
        next = call(provider.WINDOW, tenant=tenant)
        for _ in range(free):
            assert limits.refusal(next) is None
            limits.begin(next)
        assert limits.refusal(next) == ("over_concurrency", 1)


def test_each_figure_can_be_missed() -> None:
    assert figures.limits([Call(0, "a", "page", 1, 1, "overloaded")]).is_met
    assert not figures.limits([Call(0, "a", "page", 1, 1, "over_tokens")]).is_met
    for pace, is_met in [(1.1, True), (1.12, False)]:
        calls = [call(number * pace * provider.WINDOW, provider.TENANT_TOKENS) for number in range(5)]
        assert figures.budget(calls, "a").is_met == is_met
    documents = [Document(0, expected=["page"], report=[])]
    assert figures.waits([call(0.9), call(5)], documents, kills=[]).is_met
    assert not figures.waits([call(1.1)], documents, kills=[0.5]).is_met
    assert not figures.waits([call(1.1, attempt=2)], documents, kills=[]).is_met
    assert not figures.results(documents).is_met
