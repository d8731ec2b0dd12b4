"""Says in the words of this client why a server has refused a call: who has what, and what to do."""

from __future__ import annotations

import contextlib
import json
import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ._names import METHODS, OTHERS
from .types import Blocking, KeyValues, Problem

MAX_NAMES = 3
"""How many holders or limits a text names. The error has all of them."""

WAITING_ITEMS = "_willow_queue_waiting"
"""A limit for this key counts items that wait."""


@dataclass(frozen=True)
class Asked:
    """What the text of an error can say about its call. It has no secrets. Pickled errors refer to it by name."""

    operation: str = ""
    """Method and path, as in the OpenAPI document."""
    names: Mapping[str, str] = field(default_factory=dict)
    """What the call is about, such as the name of the queue."""
    locks: Sequence[KeyValues] = ()
    """The locks that the call wants."""
    has_waited: bool = False
    has_own_id: bool = False
    """Whether the caller has chosen the request id."""


def explain(problem: Problem, arguments: Mapping[str, str], asked: Asked) -> str:
    """Says what has happened and what to do, with the names of methods and arguments."""

    def named(name: str) -> str:
        if name == "POST /v1/queues" and "queue" in asked.names:
            return f"client.queues.create(name={json.dumps(asked.names['queue'], ensure_ascii=False)})"
        known = METHODS.get(name) or OTHERS.get(name)
        return known or (f"{arguments.get(name, name)}=…" if name.replace(".", "").isidentifier() else name)

    if "circle" in problem:
        # To wait longer would not help, and the server names every party to the deadlock.
        return shown(problem.get("detail", ""))
    wait = f"wait {'longer ' if asked.has_waited else ''}with {named('wait_ms')}"
    # A newer server may leave out some facts.
    with contextlib.suppress(KeyError, TypeError, ValueError):
        if problem["code"] == "LOCK_HELD" and problem["holders"]:
            return f"{held(problem, asked)}; {wait}"
        if problem["code"] in ("LIMIT_REACHED", "BACKLOG_FULL") and problem["denied_by"]:
            return reached(problem, wait if asked.operation.endswith("/increment") else "")
    name, bounds = problem.get("field"), problem.get("bounds")
    if name and bounds:
        return f"{named(name)} is out of bounds: {bounds_of(name, bounds, is_own=name in arguments)}"
    detail = re.sub(r" at line \d+ column \d+$", "", problem.get("detail", ""))
    if name and detail != problem.get("detail"):
        return f"{named(name)}: {detail}"
    reason, advice = problem.get("reason", detail), problem.get("advice", "")
    reason = re.sub(r"^no such (\w+)$", lambda kind: missing(kind[1], asked), reason)
    if problem["code"] == "OUTCOME_UNKNOWN" and not asked.has_own_id:
        # The client has already retried it with the same id, which no other client knows.
        return f"{reason}; check whether the change was applied before you retry"
    return f"{reason}; {re.sub('`(.*?)`', lambda name: named(name[1]), advice)}" if advice else reason


def held(problem: Problem, asked: Asked) -> str:
    """Says who holds a lock."""
    locks = [pairs(key_values) for key_values in asked.locks]
    lock = f"one of the locks {listed(locks, 'others')}" if len(locks) > 1 else " ".join(["the lock", *locks])
    owners = [shown(holder.get("owner") or "an unnamed owner") for holder in problem["holders"]]
    return f"{lock} is held by {listed(owners, 'others')}{free(problem.get('retry_after_ms'))}"


def reached(problem: Problem, wait: str) -> str:
    """Says which limits have no capacity."""
    limits = problem["denied_by"]
    text = listed([full(limit) for limit in limits], "other limits")
    if any(limit["requested"] > limit["limit"] for limit in limits):
        return f"{text}; waiting helps only if somebody raises the limit"
    is_certain = all("per_ms" in limit for limit in limits)
    return text + free(problem.get("retry_after_ms"), is_certain=is_certain) + (f"; {wait}" if wait else "")


def full(limit: Blocking) -> str:
    bucket = dict(limit.get("bucket", {}))
    what = "items wait" if bucket.pop(WAITING_ITEMS, None) else f"{limit.get('unit', '')} used".lstrip()
    current = limit.get("adaptive", limit)["limit"]
    text = f"{shown(limit['rule_name'])}: {limit['used']} of {current} {what}"
    text += f" within {duration(limit['per_ms'])}" if "per_ms" in limit else ""
    text += f" for {pairs(bucket)}" if bucket else ""
    return text + throttled(limit) + (f", and you ask for {limit['requested']}" if limit["requested"] > 1 else "")


def throttled(limit: Blocking) -> str:
    """Says why a limit refuses below its ceiling."""
    notes = ["the next paced start is not due"] if limit.get("paced") else []
    if adaptive := limit.get("adaptive"):
        if adaptive["breaker"] != "closed":
            notes.append(f"the circuit breaker is {adaptive['breaker']}")
        elif adaptive["limit"] < limit["limit"]:
            notes.append(f"lowered from {limit['limit']}")
        if "resumes_in_ms" in adaptive:
            notes.append(f"it resumes in {duration(adaptive['resumes_in_ms'])}")
    return f" ({', '.join(notes)})" if notes else ""


def free(after_ms: int | None, *, is_certain: bool = False) -> str:
    if after_ms is None:
        return ""
    return f", free in {duration(after_ms)}" + ("" if is_certain else " at the latest, unless it is renewed")


def missing(kind: str, asked: Asked) -> str:
    return f"there is no {kind} {shown(asked.names[kind])}" if kind in asked.names else f"no such {kind}"


def bounds_of(name: str, bounds: str, *, is_own: bool) -> str:
    """The arguments of this client are in seconds, and those of the API in milliseconds."""
    if not name.endswith("_ms"):
        return bounds.replace("max_permits", "the number of all permits")
    numbers = bounds.removesuffix(" ms")
    return re.sub(r"\d+", lambda ms: f"{int(ms[0]) / 1000:.15g}", numbers) + " s" if is_own else f"{numbers} ms"


def listed(names: Sequence[str], others: str) -> str:
    if len(names) > MAX_NAMES:
        names = [*names[:MAX_NAMES], f"{len(names) - MAX_NAMES} {others}"]
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def pairs(key_values: KeyValues) -> str:
    """Writes key values as on the command line, such as `os=linux, cores=4`."""
    values = {key: next(iter(v.values())) if isinstance(v, dict) else v for key, v in key_values.items()}
    return ", ".join(f"{shown(key)}={shown(v) if isinstance(v, str) else json.dumps(v)}" for key, v in values.items())


def shown(text: str) -> str:
    """Others choose such texts, so they could contain a line that looks like one of a log."""
    return text if text.isprintable() and text else json.dumps(text)


def query_warnings(reply: Mapping[str, Any]) -> list[str]:
    """Says what may be wrong with a query that finds nothing: a misspelt key, or a value of another type."""
    texts = [f"nothing has the key {json.dumps(key, ensure_ascii=False)}" for key in reply.get("unknown_keys", [])]
    for key, value in reply.get("other_values", {}).items():
        plain = next(iter(value.values())) if isinstance(value, dict) else value
        text = plain if isinstance(plain, str) else json.dumps(plain)
        forms = [f"{shown(key)}={json.dumps(text, ensure_ascii=False)}", f"{shown(key)}={shown(text)}"]
        found, wanted = forms if isinstance(plain, str) else reversed(forms)
        texts.append(f"something has {found}, which is not the same value as {wanted}")
    return texts


def duration(ms: int) -> str:
    """Rounds up, such as 29,986 ms to 30 s."""
    for unit, length in (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000)):
        if ms >= 2 * length:
            return f"{math.ceil(ms / length)} {unit}"
    return f"{math.ceil(ms / 1000)} s"
