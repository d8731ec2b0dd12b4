"""Declarations, validation and the wire format. None of this needs a server."""

import json
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, NamedTuple
from uuid import UUID

import pytest
from pydantic import Base64Bytes, BaseModel, ConfigDict, Field, PlainSerializer, RootModel, SecretStr
from typing_extensions import TypedDict

from willow_client import Snooze
from willow_client.tasks import App, Concurrency, InvalidInputError, Job, NewJob, Rate, testing
from willow_client.tasks._codec import Codec
from willow_client.tasks._job import Attempt
from willow_client.tasks.testing import Captured

VECTORS = json.loads((Path(__file__).parents[3] / "conformance/tasks/vectors.json").read_text("utf-8"))
RAW, BASE64 = b"\xfb\xff\x00\xfe", "+/8A/g=="


class File(BaseModel):
    model_config = ConfigDict(strict=True)
    type: str = "file"
    metadata: Annotated[bytes, Field(max_length=4)]
    day: date = Field(default=date(2026, 3, 1), alias="Day")
    parts: list["File"] = []


FILE = {"metadata": BASE64}


@dataclass
class Page:
    tenant: str
    number: int


class Row(TypedDict):
    blob: bytes


class Encoded(BaseModel):
    blob: Base64Bytes


class WithInit(BaseModel):
    blob: bytes

    def __init__(self, **fields: Any) -> None:
        super().__init__(**fields)


@dataclass
class Chapter:
    tenant: str
    number: int


class WriteOnly(BaseModel, serialize_by_alias=True):
    page_size: int = Field(default=0, serialization_alias="pageSize")


class Normalized(BaseModel, str_to_lower=True):
    name: str = "ALL"
    share: Annotated[float, PlainSerializer(lambda share: round(share, 1))] = 0.123
    anything: Any = (date(2026, 3, 1), Page("a", 1))


class Swapped(BaseModel):
    id: int = Field(alias="_id")
    shop_id: int = Field(alias="id")


class Order(BaseModel, serialize_by_alias=True):
    id: int = Field(default=0, alias="_id")
    shop_id: int = Field(alias="id")


class Blob(NamedTuple):
    content: bytes
    size: int


class Timer(BaseModel):
    waits: dict[str, timedelta | int]
    tags: frozenset[frozenset[str]]


class OwnSeconds(BaseModel):
    wait: Annotated[timedelta | None, PlainSerializer(lambda wait: wait.total_seconds())]


def echo(hint: object) -> Callable[..., None]:
    def function(value: object) -> None:
        print(value)

    function.__annotations__["value"] = hint
    return function


@pytest.mark.parametrize(
    ("hint", "value", "data"),
    [
        (File, File(metadata=RAW, parts=[File(metadata=RAW)]), FILE | {"parts": [FILE]}),
        (Page, Page("a", 1), {"tenant": "a", "number": 1}),
        (Row, {"blob": RAW}, {"blob": BASE64}),
        (Encoded, Encoded(blob=BASE64.encode()), {"blob": BASE64}),
        (list[File], [File(metadata=RAW)], {"value": [FILE]}),
        (Sequence[bytes | int | None], [RAW, 1, None], {"value": [BASE64, 1, None]}),
        (dict[int, tuple[bytes, set[str]]], {1: (RAW, {"a"})}, {"value": {"1": [BASE64, ["a"]]}}),
        (datetime, datetime(2026, 3, 1, tzinfo=UTC), {"value": "2026-03-01T00:00:00Z"}),
        (Order, Order(_id=1, id=2), {"_id": 1, "id": 2}),
        (Order, Order(id=2), {"_id": 0, "id": 2}),
        (Blob, Blob(RAW, 4), {"value": [BASE64, 4]}),
        (OwnSeconds, OwnSeconds(wait=timedelta(seconds=30)), {"wait": 30}),
        (
            Timer,
            Timer(waits={"a": timedelta(400, 0.5), "b": 7}, tags=frozenset(map(frozenset, ["zyx", "cba"]))),
            {"waits": {"a": "P400DT0.5S", "b": 7}, "tags": [["a", "b", "c"], ["x", "y", "z"]]},
        ),
    ],
)
def test_values_are_plain_json(willow_jobs: Captured, hint: object, value: object, data: object) -> None:
    App().task(echo(hint)).enqueue(value)
    assert (willow_jobs[0].item["data"], willow_jobs[0].arguments) == (data, {"value": value})


def test_values_agree_with_the_other_languages() -> None:
    types = {"timestamp": datetime, "date": date, "uuid": UUID, "decimal": Decimal, "bytes": bytes}
    for vector in VECTORS["values"]:
        codec = Codec(types[vector["type"]], "value", ValueError)
        value = codec.decode(vector["json"])
        if "unix_ms" in vector:
            assert round(value.timestamp() * 1000) == vector["unix_ms"]
        else:
            assert codec.encode(value) == (vector["json"], value)
        assert "hex" not in vector or value.hex() == vector["hex"]


def test_durations_agree_with_the_other_languages() -> None:
    codec = Codec(Annotated[timedelta, Field(strict=True)], "value", ValueError)
    for vector in VECTORS["durations"]:
        duration = timedelta(milliseconds=vector["ms"])
        data, received = codec.encode(duration)
        assert codec.decode(vector["json"]) == received == duration and "Y" not in data
    for wrong in [*VECTORS["invalid_durations"], 30_000_000_000, 1.5, "P9999999999D"]:
        with pytest.raises(ValueError, match="duration"):
            codec.decode(wrong)


def test_sets_agree_with_the_other_languages() -> None:
    for vector in VECTORS["sets"]:
        for hint in (set[int | str], Any):
            assert Codec(hint, "value", ValueError).encode(set(vector["members"]))[0] == vector["json"]


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (int, "seven"),
        (Page, Page("a", "seven")),  # type: ignore[arg-type]
        (File, File.model_construct(metadata=b"too long")),
        (float, float("nan")),
        (Any, {"share": float("inf")}),
        (Any, object()),
        (Normalized, Normalized(anything=float("nan"))),
        (Any, [SecretStr("key")]),
        (dict, {1: "a", "1": "b"}),
        (str | bytes, "abcd"),
        (dict[str, list[Decimal | str]], {"a": ["1.0", Decimal("1.0")]}),
        (dict[int | str, int], {1: 1}),
        (set[date | str], {date(2026, 3, 1), "2026-03-02"}),
        (list[int] | set[int], {1}),
        (datetime, datetime(1890, 1, 1, tzinfo=timezone(timedelta(minutes=53, seconds=28)))),
        (list[Page | Chapter], [Chapter("a", 1)]),
        (Annotated[bytes, PlainSerializer(lambda value: value.hex())], RAW),
    ],
)
def test_invalid_input_is_not_enqueued(willow_jobs: Captured, hint: object, value: object) -> None:
    with pytest.raises(InvalidInputError, match="invalid input of the task function"):
        App().task(echo(hint)).enqueue(value)
    assert not willow_jobs


def test_a_value_may_be_normalized_once(willow_jobs: Captured) -> None:
    App().task(echo(Normalized)).enqueue(Normalized())
    expected = Normalized(name="all", share=0.1, anything=["2026-03-01", {"tenant": "a", "number": 1}])
    assert willow_jobs[0].arguments == {"value": expected}


def test_null_can_be_the_whole_input() -> None:
    assert App().task(echo(RootModel[int | None]))._signature.receive(Attempt()).args[0].root is None


def test_equal_numbers_are_one_key_value(willow_jobs: Captured) -> None:
    task = App().task(keys="value")(echo(int | float))
    task.map([7, 7.0, 7.5]).enqueue()
    assert [repr(job.item["key_values"]["value"]) for job in willow_jobs] == ["7", "7", "7.5"]
    with pytest.raises(InvalidInputError, match="give a string"):
        task.map([1, 2**63])


def test_a_hook_changes_only_its_job(willow_jobs: Captured) -> None:
    task = App().task(echo(int)).options(backoff="1s")

    @task.app.on_enqueue
    def double(job: NewJob) -> None:
        job.item["backoff"]["initial_ms"] *= 2

    task.map([1, 2]).enqueue()
    assert [job.item["backoff"]["initial_ms"] for job in willow_jobs] == [2000, 2000]


def test_only_tasks_need_a_recent_pydantic(tmp_path: Path) -> None:
    (tmp_path / "pydantic.py").write_text("VERSION = '2.9.2'")
    code = "import sys, willow_client.pytest_plugin; assert 'pydantic' not in sys.modules; import willow_client.tasks"
    ended = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True)
    assert "ImportError: tasks need Pydantic 2.13" in ended.stderr


def test_settings_options_and_hooks_shape_the_item(willow_jobs: Captured) -> None:
    app = App()
    limits = [Rate(9, "1m", per="tenant", cost=lambda tenant, size: 2 * size), Concurrency(1, name="api")]

    @app.task(keys="size", retries=2, timeout="1m 0.5s", backoff=timedelta(seconds=2), limits=limits)
    def send(tenant: str, *, size: int = 3) -> None:
        print(tenant)

    @app.on_enqueue
    def prioritize(job: NewJob) -> None:
        job.item["priority"] = job.arguments["size"]

    send.options(delay="1.1s", max_backoff="1h").enqueue("a")
    handle = send.enqueue("b")
    assert willow_jobs.assert_enqueued(send, tenant="a", size=3).item == {
        "key_values": {"task": "send", "tenant": "a", "size": 3},
        "data": {"tenant": "a"},
        "costs": {"cost": 6, "api": 1},
        "backoff": {"initial_ms": 2000, "max_ms": 3_600_000},
        "declared": {
            "backoff": {"initial_ms": 2000},
            "max_attempts": 3,
            "max_runtime_ms": 60_500,
            "fields": ["tenant"],
            "defaults": '{"values":{"size":3}}',
            "schema": send._signature.schema,
        },
        "delay_ms": 1100,
        "priority": 3,
    }
    assert willow_jobs.assert_enqueued(send, "b").item.keys().isdisjoint(["delay_ms", "backoff"])
    with pytest.raises(AssertionError, match="found 0"):
        willow_jobs.assert_enqueued(send, "c")
    with pytest.raises(RuntimeError, match="captured"):
        handle.result()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"timeout": 30}, "has no unit"),
        ({"timeout": "30"}, "not a duration"),
        ({"timeout": "-1s"}, "not a duration"),
        ({"timeout": "5M"}, "not a duration"),
        ({"retries": -1}, "at least 0"),
        ({"max_retries": 1}, "no setting 'max_retries'"),
        ({"keys": "task"}, "reserved"),
        ({"if_overlapping": "skip"}, "without a schedule"),
        ({"if_overlapping": "wait", "schedule": "0 3 * * *"}, 'give "enqueue" or "skip"'),
        ({"ignore_fields": "number"}, "remove it from ignore_fields"),
        ({"on_failure": print}, "is not a task"),
        ({"on_failure": App().task(echo(int))}, "failure: Failure"),
        ({"fair": "tennant"}, "its fields are: tenant, number"),
        ({"limits": [Concurrency(1), Concurrency(2)]}, "same rule"),
        ({"limits": [Concurrency(1, cost=lambda _: 1), Rate(1, "1s", cost=lambda _: 2)]}, "different costs"),
        ({"limits": [Concurrency(1, cost=lambda _: -1)]}, "cost=-1"),
    ],
)
def test_wrong_settings_are_refused(willow_jobs: Captured, settings: Any, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        App().task(**settings)(echo(Page)).enqueue(Page("a", 1))


def test_wrong_declarations_are_refused() -> None:
    def late(page: Page, job: Job) -> None: ...

    app: Any = App()
    app.task(echo(int))
    for function, message in [
        (late, "first parameter"),
        (lambda *rest: None, "name each parameter"),
        (lambda: (yield), "generator"),
        (echo(SecretStr), "asterisks"),
        (echo(WriteOnly), "not read by that name"),
        (echo(WithInit), "undecoded"),
        (echo(list[Swapped]), "shop_id would get the value of the field id"),
        (echo(int), "already"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            app.task(function)


def test_a_task_can_be_called_directly() -> None:
    @App().task(limits=[Rate(9, "1s", unit="tokens", cost=lambda page: 1)])
    def count(job: Job, page: Page) -> int:
        job.used(7)
        job.progress("half")
        job.save_checkpoint((job.checkpoint or 0) + 1)
        if job.attempt > 1:
            job.snooze("1m")
        return page.number

    assert count(Page("a", 3)) == 3
    job = testing.job(attempt=2, checkpoint=4)
    with pytest.raises(Snooze, match="60"):
        count.call(job, Page("a", 3))
    assert (job.usage, job.last_progress, job.checkpoint) == ({"tokens": 7}, "half", 5)
