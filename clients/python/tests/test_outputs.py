"""The usual types of Python arrive as JSON. The producer gets an error for all others."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from enum import Enum
from pathlib import PurePosixPath
from typing import Any
from uuid import UUID

import httpx
import pydantic
import pytest
from relay import Relay

from willow_client import Client, OutputError

ID = "0190163d-8694-739b-aea5-966c26f8ad99"


class Size(Enum):
    LARGE = "large"


class Summary(pydantic.BaseModel):
    day: date
    key: pydantic.SecretStr


@dataclass
class Report:
    size: Size
    parts: tuple[Summary, ...]


def result_of(client: Client, output: object) -> Any:
    added = client.queue("jobs").enqueue(key_values={"a": 1})
    client.worker("jobs")(lambda _: output).run(until_empty=True)
    return added.result(timeout=60)


def test_the_usual_types_are_encoded(direct: Client) -> None:
    report = Report(Size.LARGE, (Summary(day=date(2026, 12, 24), key=pydantic.SecretStr("secret")),))
    cases: list[tuple[object, object]] = [
        (report, {"size": "large", "parts": [{"day": "2026-12-24", "key": "**********"}]}),
        (datetime(2026, 12, 24, 8, tzinfo=UTC), "2026-12-24T08:00:00+00:00"),
        ([time(8, 30), PurePosixPath("/a/b")], ["08:30:00", "/a/b"]),
        ({UUID(ID): Decimal("1.10"), Size.LARGE: None}, {ID: "1.10", "large": None}),
        ([{10, 9}, frozenset({1, "a"})], [[9, 10], ["a", 1]]),
    ]
    assert result_of(direct, [output for output, _ in cases]) == [wanted for _, wanted in cases]


def test_other_values_are_errors(direct: Client) -> None:
    cycle: list[object] = []
    cycle.append(cycle)
    cases: list[tuple[object, str]] = [
        ({"file": b"\0"}, "base64"),
        (object(), "type object"),
        (Report, "type type"),
        ({UUID(ID): 1, ID: 2}, "two keys"),
        (cycle, "recursion"),
    ]
    for output, reason in cases:
        with pytest.raises(OutputError, match=reason):
            result_of(direct, output)


def test_work_counts_if_a_proxy_rejects_its_large_output(direct: Client, relay: Relay) -> None:
    relay.rules["settle"] = lambda seen, forward: httpx.Response(413) if len(str(seen.body)) > 65_536 else forward()
    with Client(relay.url) as client, pytest.raises(OutputError, match="413"):
        result_of(client.space(direct._core.space), "x" * 100_000)
