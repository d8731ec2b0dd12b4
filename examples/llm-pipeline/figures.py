"""Computes the four figures from the log of the mock and from the reports. No figure uses Willow's own counters."""

import math
import statistics
from collections import Counter
from dataclasses import dataclass
from itertools import zip_longest

import provider
from mock_llm import Call

MIN_BUDGET_USE = 0.9
MAX_WAIT = 1.0


@dataclass
class Document:
    submitted: float
    """When its upload began. All processes of a machine share the monotonic clock."""
    expected: list[str]
    report: list[str]


@dataclass
class Figure:
    is_met: bool
    text: str


def limits(calls: list[Call]) -> Figure:
    outcomes = Counter(call.outcome for call in calls)
    concurrency, tokens = outcomes["over_concurrency"], outcomes["over_tokens"]
    text = f"limits: of {len(calls):,} calls, {concurrency} exceeded a concurrency limit and {tokens} the token limit"
    return Figure(concurrency + tokens == 0, f"{text} (target: 0)")


def budget(calls: list[Call], tenant: str) -> Figure:
    """Measures how long the tenant took for whole budgets, until the first call of the next one.

    The last, incomplete window is left out: its tokens can be spent in a burst, which would flatter the figure.
    """
    answered = [call for call in calls if call.tenant == tenant and call.outcome == "answered"]
    tokens = windows = 0
    seconds = 0.0
    for call in answered:
        tokens += call.tokens
        if tokens > (windows + 1) * provider.TENANT_TOKENS:
            windows, seconds = windows + 1, call.arrived - answered[0].arrived
    if not windows:
        return Figure(False, "token budget: the flood did not fill one window; raise --pages")
    use = windows * provider.WINDOW / seconds
    text = f"token budget: {use:.1%} used over {seconds:.0f} s (target: at least {MIN_BUDGET_USE:.0%})"
    return Figure(use >= MIN_BUDGET_USE, text)


def waits(calls: list[Call], documents: list[Document], kills: list[float]) -> Figure:
    """Measures the time from the start of an upload until each of its pages arrives at the mock."""
    first_calls = {call.summary: call for call in reversed(calls)}
    times: list[float] = []
    killed: list[float] = []
    for document in documents:
        saw_kill = any(0 <= kill - document.submitted < MAX_WAIT for kill in kills)
        for summary in document.expected:
            call = first_calls.get(summary)
            wait = call.arrived - document.submitted if call else math.inf
            # Such a page was delivered in time, but its worker died before it made the call.
            (killed if call and call.attempt > 1 and saw_kill else times).append(wait)
    if not times:
        return Figure(False, "wait of the other tenants: no page was measured; raise --pages")
    text = f"wait of the other tenants: at most {max(times):.3f} s, median {statistics.median(times):.3f} s"
    text += f", for {len(times):,} pages (target: under {MAX_WAIT:.0f} s)"
    if killed:
        text += f"; {len(killed)} more died with a worker before their call, and took up to {max(killed):.1f} s"
    return Figure(max(times) < MAX_WAIT, text)


def results(documents: list[Document]) -> Figure:
    pairs = [pair for document in documents for pair in zip_longest(document.expected, document.report)]
    wrong = sum(expected != reported for expected, reported in pairs)
    text = f"results: {wrong:,} of {len(pairs):,} missing or wrong, in {len(documents):,} reports (target: 0)"
    return Figure(wrong == 0, text)
