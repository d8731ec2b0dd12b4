"""Creates something, or changes it if it exists already."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, cast

from ..errors import RefusedError
from ..types import CreateQueueRequest, CreateRuleRequest, ErrorCode, KeyValues, QueueInfo, Rule
from .core import Core, log

TRIES = 10
"""How often to begin again if others delete or change it at the same time."""

RACE_ERRORS: tuple[ErrorCode, ...] = ("QUEUE_NOT_FOUND", "RULE_NOT_FOUND", "REVISION_MISMATCH")

TYPES = {bool: "bool", int: "i64", float: "f64", str: "string"}
"""The types of key values that do not name theirs. A bool is also an int, so it comes first."""


async def ensure_queue(core: Core, request: CreateQueueRequest) -> QueueInfo:
    async def change(exists: RefusedError) -> Any:
        present = await core.read("GET /v1/queues/{queue}", request["name"])
        settings = changes(exists, present, request, never=("name",))
        if not settings:
            return present
        return await core.change("PATCH /v1/queues/{queue}", request["name"], body=settings)

    core = core.changed(is_stale=False)
    return cast(QueueInfo, await ensure(lambda: core.change("POST /v1/queues", body=request), change))


async def ensure_rule(core: Core, request: CreateRuleRequest) -> Rule:
    """Finds the rule by its name, otherwise by its key values, unit and window, and then renames it with a warning.

    Without `mode`, a shadow rule stays one. With `mode="shadow"` and a new name, a shadow rule is added beside an
    enforced one. The unit and the anchor date of a rule cannot change.
    """

    async def change(exists: RefusedError) -> Any:
        rule = exists.problem["existing"]
        present = await core.read("GET /v1/limiter/rules/{rule}", rule)
        if present.get("unit") != request.get("unit"):
            # Its limit would mean something else than the caller thinks.
            counted = present.get("unit", "weights")
            exists.add_note(f"That rule counts {counted}, and a unit cannot change. Use another name, or delete it.")
            raise exists
        # The server leaves out these defaults. On a rule without pacing, even a burst of 1 is a change.
        defaults = {"adaptive": False, "pace": False, "burst": 1 if present.get("pace") else None}
        settings = changes(exists, defaults | present, request)
        if not settings:
            return present
        # This call replaces both.
        body = {"limit": present["limit"], "mode": present["mode"]} | settings
        if "time_zone" in settings:
            # The server accepts a time zone only together with its period.
            body["each"] = request.get("each")
        changed = await core.change("PUT /v1/limiter/rules/{rule}", rule, body=body, if_revision=present["revision"])
        warn_of_rename(present, changed, request)
        return changed

    core = core.changed(is_stale=False)
    return cast(Rule, await ensure(lambda: core.change("POST /v1/limiter/rules", body=request), change))


def warn_of_rename(old: Rule, new: Rule, request: CreateRuleRequest) -> None:
    """Warns if the name has changed, because the caller may have meant to add a second rule."""
    if old["name"] == new["name"]:
        return
    text = f'ensure renamed the rule "{old["name"]}" to "{new["name"]}", because it has the same key values and window'
    if old["limit"] != new["limit"]:
        text += f"; its limit changed from {old['limit']} to {new['limit']}"
    if request.get("mode") is None and new["mode"] == "shadow":
        text += '; it stays a shadow rule and enforces nothing: pass mode="enforce" to change this'
    log.warning("%s", text)


async def ensure(create: Callable[[], Awaitable[Any]], change: Callable[[RefusedError], Awaitable[Any]]) -> Any:
    tries = 0
    while True:
        tries += 1
        try:
            return await create()
        except RefusedError as error:
            if error.code != "ALREADY_EXISTS":
                raise
            exists = error
        try:
            return await change(exists)
        except RefusedError as error:
            if error.code not in RACE_ERRORS or tries == TRIES:
                raise


def changes(
    exists: RefusedError, present: Mapping[str, Any], request: Mapping[str, Any], never: tuple[str, ...] = ()
) -> dict[str, Any]:
    """Returns the settings that have to change. A start that changes nothing should not count as a change."""
    if "key_values" in request and typed(request["key_values"]) != typed(present.get("key_values", {})):
        raise exists
    fixed = ("key_values", "request_id", "beside", *never)
    return {
        name: value
        for name, value in request.items()
        if name not in fixed and value is not None and not matches(present.get(name), value)
    }


def matches(present: Any, wanted: Any) -> bool:
    """Returns whether a setting has this value. Parts that are not given can have any."""
    if isinstance(wanted, Mapping):
        return isinstance(present, Mapping) and all(matches(present.get(name), part) for name, part in wanted.items())
    return bool(present == wanted) or (present is None and wanted == "unlimited")


def typed(key_values: KeyValues) -> dict[str, tuple[str, Any]]:
    """Writes each value with its type."""
    return {key: of_type(value) for key, value in key_values.items()}


def of_type(value: Any) -> tuple[str, Any]:
    if isinstance(value, Mapping):
        return cast(tuple[str, Any], next(iter(value.items())))
    return next(name for kind, name in TYPES.items() if isinstance(value, kind)), value
