"""Deploys and rolls back random changes under load. No job is lost, failed or altered, and the limits converge."""

import itertools
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from random import Random

from harness.drivers import Driver, Fleet
from harness.programs import LANGUAGES, Language, Programs
from harness.space import Space
from harness.spec import OPTIONAL_FIELDS, Json, Limit, job, without_defaults
from harness.versions import CHANGES, Version
from harness.waiting import pause, wait_for, wait_until_equal

Record = Callable[[str, float], None]

OVERLAP_JOBS = 10
"""How many jobs are enqueued while two versions run."""

RELEASED_SHARED_RULE = "tasks.provider.rate-1000ms.provider.default-1000"


@dataclass(frozen=True)
class Sent:
    queue: str
    input: Json
    fields: frozenset[str]
    """The optional fields that the producer has passed."""


class Deployment:
    """The workers of one app. They are also its producers, as when one task calls another."""

    def __init__(self, fleet: Fleet, space: Space, languages: Sequence[Language], seed: int, record: Record) -> None:
        self._fleet, self._space, self._languages, self._record = fleet, space, languages, record
        # The load depends on timing, so it must not draw from the generator of the plan.
        self._plan, self._load = Random(f"{seed} {languages}"), Random(seed)
        self._changes = itertools.cycle(self._plan.sample(["name", "queue", "schedule"], 3))
        self._numbers = itertools.count(1)
        self._parameters = self._plan.random() < 0.5
        self._history = [Version()]
        self._live: dict[Driver, Version] = {}
        self._released: Driver | None = None
        self._sent: dict[str, Sent] = {}
        self._began = time.monotonic()

    def run(self, released: Programs | None = None) -> None:
        steps = [self._deploy, self._roll_back, self._abort, self._deploy_with_restart]
        self._plan.shuffle(steps)
        killing = self._plan.randrange(len(steps))
        if released:
            self._start_released(released)
        self._replace(self._history[0], is_killing=False)
        # With the same name and queue, a released worker competes for the jobs that have the new field.
        self._history.append(self._next_version({"parameters", "limits"}))
        self._replace(self._history[-1], is_killing=False)
        for index, step in enumerate(steps):
            self._note(step.__name__)
            if released and index == len(steps) // 2:
                self._start_released(released)
            step(is_killing=index == killing)
        self._stop_released()
        # Jobs with a field that was rolled back or removed have waited for this.
        self._replace(replace(self._next_version(), knows=frozenset(OPTIONAL_FIELDS)), is_killing=False)
        self._check_jobs()
        self._check_limit_applies()

    def _note(self, text: str) -> None:
        print(f"{time.monotonic() - self._began:5.1f} s: {text}")

    def _deploy(self, is_killing: bool) -> None:
        self._history.append(self._next_version())
        self._replace(self._history[-1], is_killing)

    def _roll_back(self, is_killing: bool) -> None:
        self._history.pop()
        self._replace(self._history[-1], is_killing)

    def _abort(self, is_killing: bool) -> None:
        """Rolls back before any old worker has stopped, so nothing starts afterwards."""
        self._converge([self._start(self._next_version())], is_killing)

    def _deploy_with_restart(self, is_killing: bool) -> None:
        """An old worker starts during the rollout, after the new one."""
        old = list(self._live)
        self._history.append(self._next_version())
        self._start(self._history[-1])
        self._converge([*old, self._start(self._history[-2])], is_killing)

    def _next_version(self, changes: set[str] | None = None) -> Version:
        version, number = self._history[-1], next(self._numbers)
        for change in sorted(changes or {next(self._changes), *self._plan.sample(CHANGES, 2)}):
            version = version.changed(change, number, self._plan)
        return version

    def _replace(self, version: Version, is_killing: bool) -> None:
        old = list(self._live.keys() - {self._released})
        self._start(version)
        self._converge(old, is_killing)

    def _start(self, version: Version) -> Driver:
        language = self._plan.choice(self._languages)
        worker = self._fleet.worker(language, version.app(self._parameters), meanwhile=self._produce)
        self._note(f"{worker.name} runs {version}")
        self._live[worker] = version
        for _ in range(OVERLAP_JOBS):
            self._produce()
        return worker

    def _start_released(self, released: Programs) -> None:
        """It runs the first version, and creates its rules and its schedule at each start."""
        self._stop_released()
        first, [language] = self._history[0], self._languages
        self._released = self._fleet.command(language, {"tasks": first.tasks(self._parameters)}, programs=released)
        self._note(f"{self._released.name} runs the released client")
        wait_for(self._released_has_run, "the released worker to run a job", self._produce)

    def _released_has_run(self) -> bool:
        assert self._released
        self._enqueue(self._released, self._history[0])
        return bool(self._released.runs)

    def _stop_released(self) -> None:
        if self._released:
            self._released.stop()
            self._released = None

    def _converge(self, leaving: list[Driver], is_killing: bool) -> None:
        """Stops workers, and waits until the remaining version is in force and has run all jobs that it can."""
        began, earlier = time.monotonic(), dict(self._sent)
        for worker in leaving:
            self._note(f"{'killing' if is_killing else 'stopping'} {worker.name}")
            del self._live[worker]
            (worker.kill if is_killing else worker.terminate)()
        [(survivor, version)] = self._live.items()
        expected = ({survivor.name}, version.limits(), version.schedules())
        wait_until_equal(lambda: self._in_force(version), expected, self._produce)
        if leaving:
            self._record(f"convergence after {'SIGKILL' if is_killing else 'SIGTERM'}", time.monotonic() - began)
        assert is_killing or [worker.wait() for worker in leaving] == [0] * len(leaving)
        self._note("converged")
        runnable = {id for id, sent in earlier.items() if sent.fields <= version.knows}
        wait_until_equal(lambda: self._never_run(runnable), [], self._produce)

    def _in_force(self, version: Version) -> tuple[set[str], list[Limit], list[tuple[str, Json, list[str]]]]:
        # A released worker has a rule of its own for a shared limit, which must follow the declared value. If no
        # version declares that limit, no app can adopt the rule, so it stays.
        rules = self._space.rules()
        if not version.shared_rate:
            rules.pop(RELEASED_SHARED_RULE, None)
        distinct = {str(limit): limit for limit in map(limit_of, rules.values())}
        limits = sorted(distinct.values(), key=lambda limit: limit["limit"])
        return set(self._space.workers()), limits, self._space.schedules()

    def _never_run(self, ids: set[str]) -> list[tuple[str, Sent]]:
        run = {run["id"] for driver in self._fleet.drivers for run in driver.runs}
        return [(id, self._sent[id]) for id in ids - run]

    def _produce(self) -> None:
        producers = [*self._live.items(), *([(self._released, self._history[0])] if self._released else [])]
        if producers:
            self._enqueue(*self._load.choice(producers))
        pause()

    def _enqueue(self, producer: Driver, version: Version) -> None:
        fields = frozenset(field for field in sorted(version.knows) if self._load.random() < 0.4)
        input = job(len(self._sent), "work", self._load.choice(["acme", "globex"]))
        if "dry_run" in fields:
            input["dry_run"] = True
        if "page.lang" in fields:
            input["page"]["lang"] = "de"
        self._sent[producer.enqueue(version.name, input)] = Sent(version.queue, input, fields)

    def _check_jobs(self) -> None:
        def jobs() -> dict[str, Json]:
            found = (job for queue in self._space.queues() for job in self._space.query(f"queues/{queue}/jobs/query"))
            return {job["id"]: job for job in found if job["key_values"]["task"] != "report"}

        wait_until_equal(lambda: [job for job in jobs().values() if job["state"] != "done"], [])
        ended = jobs()
        assert ended.keys() == self._sent.keys()
        for id, sent in self._sent.items():
            # The lease of a killed worker expires, and so can any other on a machine that stalls.
            assert {attempt["reason"] for attempt in ended[id].get("failed_attempts", [])} <= {"the lease expired"}
            assert self._space.job(id, sent.queue)["output"] == str(sent.input["n"])
        for driver in self._fleet.drivers:
            for run in (run for run in driver.runs if run["input"] is not None):
                assert without_defaults(run["input"]) == self._sent[run["id"]].input, driver.name
        self._record("jobs during deployments", len(self._sent))

    def _check_limit_applies(self) -> None:
        """The rule must also match the task, after all its changes of name and queue."""
        [(worker, version)] = self._live.items()
        ids = [worker.enqueue(version.name, job(n, "hang")) for n in range(version.concurrency + 1)]
        for id in ids[:-1]:
            worker.wait_for_run(id)
        report = self._space.call("POST", f"queues/{version.queue}/items", {"key_values": {"task": "report"}})
        self._space.wait_for_state(report["item"], "done", version.queue)
        assert sum(self._space.job(id, version.queue)["state"] == "in_flight" for id in ids) <= version.concurrency


def limit_of(rule: Json) -> Limit:
    limit: Limit = {"limit": rule["limit"]}
    if "tenant" in rule["key_values"]:
        limit["per"] = "tenant"
    if "per_ms" in rule:
        limit |= {"limit": rule["limit"], "per_ms": rule["per_ms"], "name": rule["unit"]}
    return limit


def test_deployments(fleet: Fleet, space: Space, language: Language, seed: int, record_property: Record) -> None:
    Deployment(fleet, space, [language], seed, record_property).run()


def test_deployments_beside_a_released_worker(
    fleet: Fleet, space: Space, released: Programs, language: Language, seed: int, record_property: Record
) -> None:
    Deployment(fleet, space, [language], seed, record_property).run(released)


def test_deployments_that_change_the_language(fleet: Fleet, space: Space, seed: int, record_property: Record) -> None:
    Deployment(fleet, space, LANGUAGES, seed, record_property).run()
