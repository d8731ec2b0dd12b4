"""Producers and workers of each released client run beside those of this checkout."""

import pytest

from harness.drivers import CommandError, Driver, Fleet
from harness.programs import LANGUAGES, Language, Programs
from harness.space import Space
from harness.spec import App, Json, job

LOCAL: App = {"tasks": [{"name": "purge", "kind": "purge"}]}
REMOTE: App = {"tasks": [{"name": "purge", "kind": "purge", "remote": True}]}

DEFAULTS = {"tenant": "acme", "dry_run": True, "keep_days": 30}
ZEROS = {"tenant": "acme", "dry_run": False, "keep_days": 0}

UNSTABLE: dict[Language, Json] = {"python": {"tenant": "acme"}, "typescript": ZEROS, "go": ZEROS | {"pause": 10**9}}
"""For each language, an input that its releases encode differently, if there is one."""


def purge(producer: Driver, key: str, input: Json) -> str:
    return str(producer.call("purge", task="purge", id=key, input=input))


def purge_all(producer: Driver, id: str, input: Json) -> str:
    return str(producer.call("purge_all", task="purge", id=id, inputs=[input, input | {"tenant": "globex"}]))


def check_zeros_arrive(producers: list[Driver], worker: Driver) -> None:
    """Go does not list a field that is zero, but a worker must not take it for one that was not passed."""
    for producer in producers:
        assert worker.wait_for_run(purge(producer, producer.name, ZEROS))["input"] == ZEROS


def with_default(keep_days: int) -> App:
    return {"tasks": [{"name": "purge", "kind": "purge", "keep_days": keep_days}]}


def check_omitted(fleet: Fleet, worker: Driver, expected: Json) -> None:
    python = [fleet.producer("python", app) for app in (LOCAL, REMOTE)]
    for producer in [*python, fleet.producer("typescript", with_default(30))]:
        assert worker.wait_for_run(purge(producer, producer.name, {"tenant": "acme"}))["input"] == expected
        assert worker.wait_for_run(purge(producer, f"{producer.name}-passed", DEFAULTS))["input"] == DEFAULTS


@pytest.mark.parametrize("layer", ["typescript", "go"])
def test_a_worker_without_defaults_gets_those_of_the_producer(fleet: Fleet, layer: Language) -> None:
    check_omitted(fleet, fleet.worker(layer, LOCAL), DEFAULTS)


@pytest.mark.parametrize("layer", ["python", "typescript"])
def test_the_default_of_a_worker_wins(fleet: Fleet, layer: Language) -> None:
    check_omitted(fleet, fleet.worker(layer, with_default(7)), DEFAULTS | {"keep_days": 7})


def test_a_released_worker_runs_current_jobs(fleet: Fleet, release: Programs, language: Language) -> None:
    worker = fleet.command(language, LOCAL, programs=release)
    producers = {each: fleet.producer(each, REMOTE) for each in LANGUAGES}
    assert worker.wait_for_run(purge(producers["python"], "a", {"tenant": "acme"}))["input"] == DEFAULTS
    check_zeros_arrive(list(producers.values()), worker)


def test_a_current_worker_runs_released_jobs(fleet: Fleet, release: Programs, language: Language) -> None:
    check_zeros_arrive([fleet.producer(each, REMOTE, release) for each in LANGUAGES], fleet.worker(language, LOCAL))


def test_a_released_worker_ignores_a_default_that_it_does_not_know(
    fleet: Fleet, release: Programs, language: Language
) -> None:
    """The Python worker takes a model. With parameters, that of the first release refuses any unknown one."""
    worker = fleet.command(language, {"tasks": [{"name": "send"}]}, programs=release)
    app: App = {"tasks": [{"name": "send", "remote": True, "parameters": True, "knows": ["dry_run", "page.lang"]}]}
    assert worker.wait_for_run(fleet.producer("python", app).enqueue("send", job()))["input"] == job()


@pytest.mark.parametrize(
    ("layer", "app"), [*((each, REMOTE) for each in LANGUAGES), ("python", LOCAL)], ids=[*LANGUAGES, "python-local"]
)
def test_a_repeat_of_a_released_producer_adds_nothing(
    fleet: Fleet, space: Space, release: Programs, layer: Language, app: App
) -> None:
    old, new, input = fleet.producer(layer, app, release), fleet.producer(layer, app), UNSTABLE[layer]
    for enqueue in (purge, purge_all):
        assert enqueue(old, "a", input) == enqueue(new, "a", input)
        with pytest.raises(CommandError, match=r"IDEMPOTENCY_KEY_REUSED|ITEM_GROUP_CONFLICT"):
            enqueue(new, "a", input | {"tenant": "initech"})
        assert enqueue(new, "b", input) == enqueue(old, "b", input)
    with pytest.raises(CommandError, match="IDEMPOTENCY_KEY_REUSED"):
        purge(old, "b", ZEROS | {"keep_days": 1})
    assert (len(space.jobs("purge")), len(space.jobs("join"))) == (6, 2)
