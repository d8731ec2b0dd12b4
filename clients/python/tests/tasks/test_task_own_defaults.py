"""A worker finds its own default behind aliases, and for the whole input. No job changes it."""

from dataclasses import dataclass, field
from typing import Any

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel
from test_task_defaults import run_by

from willow_client.tasks import App


class Sent(BaseModel):
    dry_run: bool = True
    keep_days: int = 30


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)
    dry_run: bool
    keep_days: int = 365


class Nullable(Camel):
    dry_run: bool | None  # type: ignore[assignment]


class Chosen(BaseModel):
    dry_run: bool = Field(validation_alias=AliasChoices(AliasPath("flags", 0), "dry"))
    keep_days: int = 365


@pytest.mark.parametrize("model", [Camel, Nullable, Chosen])
def test_an_alias_does_not_hide_which_default_is_missing(model: Any) -> None:
    def whole(rule: Sent) -> str:
        return str(rule)

    def nested(rules: list[Sent], n: int = 0) -> str:
        return str(rules)

    def own_whole(rule: model) -> None: ...

    def own_nested(rules: list[model], n: int = 0) -> None: ...

    [one] = run_by(own_whole, App().task(whole)._new_job([Sent()], {}))
    [other], _ = run_by(own_nested, App().task(nested)._new_job([[Sent()]], {}))
    assert vars(one) == vars(other) == {"dry_run": True, "keep_days": 365}


class Days(BaseModel):
    keep_days: int = 7


@pytest.mark.parametrize("remote", [False, True])
def test_the_default_of_the_whole_input(remote: bool) -> None:
    sent, year = Sent(dry_run=False, keep_days=30), Days(keep_days=365)

    def producer(rule: Sent = sent) -> str:
        return str(rule)

    def own(rule: Days = year) -> None: ...

    def extended(rule: Days = year, n: int = 0) -> None: ...

    def required(rule: Days) -> None: ...

    job = App().task(remote=remote)(producer)._new_job([], {})
    assert job.item["data"] == {"dry_run": False, "keep_days": 30}
    assert [run_by(each, job)[0].keep_days for each in (own, extended, required)] == [365, 365, 30]
    job.item["data"]["keep_days"] = 1
    assert run_by(own, job) == (Days(keep_days=1),)
    assert run_by(own, App().task(required)._new_job([Days()], {})) == (Days(),)


class Frozen(BaseModel, frozen=True):
    cc: list[str] = []


@dataclass(frozen=True)
class FrozenRecord:
    cc: list[str] = field(default_factory=list)


@dataclass(eq=False)
class Identified:
    cc: list[str] = field(default_factory=list)


@pytest.mark.parametrize("kind", [Frozen, FrozenRecord, Identified])
def test_a_hashable_default_can_be_mutable(kind: Any) -> None:
    default = (kind(),)

    def send(options: tuple[kind] = default) -> int:
        return len(options)

    job = App().task(send)._new_job([], {})
    run_by(send, job)[0][0].cc.append("ann")
    assert run_by(send, job)[0][0].cc == []


def test_an_immutable_default_keeps_its_identity() -> None:
    class Marker(BaseModel, frozen=True):
        names: tuple[str, ...] = ("a",)

    marker = Marker()

    def send(n: int, options: Marker = marker) -> int:
        return n

    assert run_by(send, App().task(send)._new_job([1], {}))[1] is marker
