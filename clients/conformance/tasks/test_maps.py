"""A map with its merge is one thing. Each test controls it by its id, from a second language."""

import pytest

from harness.drivers import CommandError, Driver, Fleet
from harness.programs import LANGUAGES, Language
from harness.space import Space
from harness.spec import App, Json, job
from harness.waiting import wait_until_equal

APP: App = {"tasks": [{"name": "count", "retries": 0}, {"name": "total", "kind": "merge"}]}


def after(language: Language) -> Language:
    return LANGUAGES[(LANGUAGES.index(language) + 1) % len(LANGUAGES)]


def enqueue_map(producer: Driver, inputs: list[Json]) -> str:
    return str(producer.call("map", task="count", inputs=inputs, merge="total", separator="+", id="report"))


def progress(producer: Driver, id: str) -> dict[str, int]:
    counts = producer.call("progress", task="total", id=id)
    return {name: counts[name] for name in ("total", "done", "failed", "cancelled") if counts[name]}


def test_a_merge_gets_the_results_in_order_and_its_arguments(fleet: Fleet, space: Space, language: Language) -> None:
    producer, inputs = fleet.producer(language, APP), [job(1, "hang"), job(2), job(3)]
    id = enqueue_map(producer, inputs)
    worker = fleet.worker(after(language), APP)
    wait_until_equal(lambda: progress(worker, id), {"total": 3, "done": 2})
    worker.call("repair")
    assert producer.call("result", task="total", id=id) == "1+2+3"
    # A repeat, as after a crash, adds nothing.
    assert enqueue_map(producer, inputs) == id
    assert (len(space.jobs("count")), len(space.jobs("total"))) == (3, 1)


def test_cancelling_a_merge_cancels_its_members(fleet: Fleet, space: Space, language: Language) -> None:
    id = enqueue_map(fleet.producer(language, APP), [job(n) for n in range(5)])
    other = fleet.producer(after(language), APP)
    other.call("cancel", task="total", id=id)
    wait_until_equal(lambda: progress(other, id), {"total": 5, "cancelled": 5})
    assert [one["state"] for one in space.jobs("count") + space.jobs("total")] == ["cancelled"] * 6


def test_a_lost_result_is_a_failure_and_a_retry_revives_the_merge(
    fleet: Fleet, space: Space, language: Language
) -> None:
    worker, other = fleet.worker(language, APP), fleet.producer(after(language), APP)
    id = enqueue_map(worker, [job(1), job(2, "fail"), job(3, "return too much")])
    wait_until_equal(lambda: progress(other, id), {"total": 3, "done": 1, "failed": 2})
    with pytest.raises(CommandError, match="the provider is down"):
        other.call("result", task="total", id=id)

    worker.call("repair")
    other.call("retry", task="total", id=id)
    assert space.wait_for_state(id, "done")["output"] == "1+2+3"
    worker.wait_for_run(id)
    assert sorted(run["input"]["n"] for run in worker.runs if run["id"] != id) == [1, 2, 2, 3, 3]
