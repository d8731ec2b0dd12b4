"""Applies the queues, limits and schedules of the code at the start of a worker, and keeps what operators changed.

The name of a rule and the key `schedule` record what the code has declared. If the rule or schedule differs from that
record, an operator has changed it.
"""

from __future__ import annotations

import json
import random
import shlex
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeAlias

from .._calls.core import log
from .._calls.ensure import TRIES
from .._client import AsyncClient
from ..errors import RefusedError
from ..types import NewItem, Query, Rule, Schedule, SetScheduleRequest
from ._codec import InvalidInputError
from ._connection import either
from ._limits import DEFAULT, DeclaredRule
from ._producer import in_queue

if TYPE_CHECKING:
    from ._task import Task

Tasks: TypeAlias = "list[Task[..., Any]]"

RACES = ("ALREADY_EXISTS", "REVISION_MISMATCH", "RULE_NOT_FOUND", "SCHEDULE_NOT_FOUND")
"""What a worker gets if another one starts at the same time."""

RACE_PAUSE = 0.2
"""The longest random pause that lets one of two workers go first, in seconds."""


async def reconcile(client: AsyncClient, tasks: Tasks, *, with_schedules: bool) -> None:
    client = client._with(is_traced=False)
    for queue in sorted({task.queue for task in tasks}):
        own = [task for task in tasks if task.queue == queue]
        await step(apply_queue, client, own, is_needed=False)
        await step(apply_rules, client, own, is_needed=any(task._rules for task in own))
        if with_schedules:
            await step(apply_schedules, client, own, is_needed=any("schedule" in task._settings for task in own))


async def step(
    apply: Callable[[AsyncClient, Tasks], Awaitable[None]], client: AsyncClient, tasks: Tasks, *, is_needed: bool
) -> None:
    for tries_left in reversed(range(TRIES)):
        try:
            return await apply(client, tasks)
        except RefusedError as error:
            # A worker that declares nothing needs only the permission to consume.
            if error.problem.get("status") == 403 and not is_needed:
                log.debug("skipped a check of the queue %s: %s", tasks[0].queue, error)
                return
            if error.code not in RACES or not tries_left:
                raise


async def apply_queue(client: AsyncClient, tasks: Tasks) -> None:
    name, declared = tasks[0].queue, tasks[0].app._keep_results_ms
    present = (await in_queue(client, tasks[0], client.queue(name).get)).get("keep_results_ms", 0)
    if declared not in (None, present):
        remedy = f"willow queue update {shlex.quote(name)} --keep-results {declared}ms"
        log.warning(
            "the queue %s keeps results for %d ms, but the code declares %d ms; to apply that, run: %s",
            *(name, present, declared, remedy),
        )


async def apply_rules(client: AsyncClient, tasks: Tasks) -> None:
    query: Query = {"where": {"_willow_queue_name": {"eq": tasks[0].queue}}}
    present = [rule async for rule in client.rules.find(query)._all()]
    for declared in {rule.stem: rule for task in tasks for rule in task._rules}.values():
        rule = next((rule for rule in present if declared.matches(rule["name"])), None)
        await apply_rule(client, declared, rule or await create_rule(client, declared))
    own, all_declared = [task.name for task in tasks], tasks[0].app._rules.values()
    shared = tuple(f"{task.queue}.{limit._name}." for task in tasks for limit in task._limits if limit._name)
    for rule in present:
        name, owner = rule["name"], rule["key_values"].get("task")
        if DEFAULT in name and isinstance(owner, str):
            note_unknown(tasks, owner, "rule", f"willow rule delete {shlex.quote(name)}")
        is_own = name.startswith(shared) if owner is None else owner in own
        if DEFAULT in name and is_own and not any(declared.matches(name) for declared in all_declared):
            remedy = f"willow rule delete {shlex.quote(name)}"
            log.warning(
                "the code no longer declares the rule %s, which still applies; to remove it, run: %s", name, remedy
            )


def note_unknown(tasks: Tasks, owner: str, kind: str, remedy: str) -> None:
    """This is no warning, because several apps can share a queue."""
    task = tasks[0].app.tasks.get(owner)
    if task is None or task.queue != tasks[0].queue:
        log.info(
            "the task %s has a %s, but is unknown here; if it was renamed or removed, run: %s", owner, kind, remedy
        )


async def create_rule(client: AsyncClient, declared: DeclaredRule) -> Rule:
    """Returns the new rule, or the equal one that exists."""
    try:
        rule = await either(client.rules.create(**declared.request()))
    except RefusedError as error:
        if error.code != "ALREADY_EXISTS":
            error.add_note(f"The worker needs the rule {declared.name} for a limit in its code.")
            raise
        return await either(client.rules.get(error.problem["existing"]))
    log.info("created the rule %s", declared.name)
    return rule


async def apply_rule(client: AsyncClient, declared: DeclaredRule, rule: Rule) -> None:
    name, limit = rule["name"], rule["limit"]
    window = rule.get("each") or rule.get("per_ms")
    is_own = declared.matches(name) and rule["mode"] == "enforce" and window == declared.window_ms
    # Once the code declares the operator's value, the rule is the code's again.
    if not (is_own and (name.endswith(f"{DEFAULT}{limit}") or limit == declared.limit)):
        log.warning(
            "keeping the operator's rule %s with the limit %s (%s), although the code declares %s; declare the same in "
            "the code, or run `willow rule delete %s`, which also removes its overrides, and restart the worker",
            *(name, rate(limit, window), rule["mode"], rate(declared.limit, declared.window_ms), shlex.quote(name)),
        )
    elif not name.endswith(f"{DEFAULT}{declared.limit}"):
        update = client.rules.update
        try:
            await either(update(rule["id"], rule["revision"], name=declared.name, limit=declared.limit, mode="enforce"))
        except RefusedError as error:
            error.add_note(f"The worker must change the rule {name}, because its code declares {declared.limit}.")
            raise
        if limit == declared.limit:
            log.info("renamed the rule %s to %s, because the code now declares its limit", name, declared.name)
        else:
            log.info("updated the rule %s, whose limit was %s", declared.name, limit)


def rate(limit: object, window: str | int | None) -> str:
    return f"{limit} per {window}{' ms' if isinstance(window, int) else ''}" if window else str(limit)


async def apply_schedules(client: AsyncClient, tasks: Tasks) -> None:
    present = await schedules_of(client, tasks[0].queue)
    for owner, schedules in present.items():
        for schedule in schedules:
            note_unknown(tasks, owner, "schedule", delete_command(tasks[0].queue, schedule))
    for task in tasks:
        if "schedule" in task._settings:
            # Two versions that start together can each add a schedule, or delete each other's. So look again.
            for _ in range(TRIES):
                if not await apply_schedule(client, task, present.get(task.name, [])):
                    break
                present = await schedules_of(client, task.queue)
                if len(present.get(task.name, [])) == 1:
                    break
                await client._core.runtime.sleep(random.uniform(0, RACE_PAUSE))
                present = await schedules_of(client, task.queue)
            continue
        for schedule in present.get(task.name, []):
            log.warning(
                "the code no longer declares the schedule of the task %s, which still applies; to remove it, run: %s",
                *(task.name, delete_command(task.queue, schedule)),
            )


async def schedules_of(client: AsyncClient, queue: str) -> dict[str, list[Schedule]]:
    """Returns the schedules that code has declared, by task."""
    found: dict[str, list[Schedule]] = {}
    async for schedule in client.queue(queue).schedules.find()._all():
        if {"task", "schedule"} <= schedule["key_values"].keys():
            found.setdefault(str(schedule["key_values"]["task"]), []).append(schedule)
    return found


async def apply_schedule(client: AsyncClient, task: Task[..., Any], present: list[Schedule]) -> bool:
    """Returns whether it has changed anything."""
    cron, zone = task._settings["schedule"], task._settings.get("time_zone")
    declared = f"{cron} {zone}" if zone else cron
    item, schedules = scheduled_item(task, declared), client.queue(task.queue).schedules
    for schedule in present:
        if not (runs_at(schedule, str(schedule["key_values"]["schedule"])) or runs_at(schedule, declared)):
            log.warning(
                "keeping the operator's schedule %r of the task %s, although the code declares %r; declare the same in "
                "the code, or run `%s` and restart the worker",
                *(times(schedule), task.name, declared, delete_command(task.queue, schedule)),
            )
            return False
    if is_new := not any(schedule["item"] == item for schedule in present):
        request: SetScheduleRequest = {"item": item, "cron": [cron], "time_zone": zone or "UTC"}
        if present:
            request["if_missed"] = present[0]["if_missed"]
        try:
            await either(schedules.set(**request))
        except RefusedError as error:
            error.add_note(f"This is the schedule of the task {task.name}.")
            raise
        log.info("set the schedule of the task %s to %r, with the input and settings of the code", task.name, declared)
    for old in present:
        if old["key_values"] != item["key_values"]:
            if old.get("paused"):
                await either(schedules.pause(key_values=item["key_values"]))
            await either(schedules.delete(key_values=old["key_values"]))
    return is_new or len(present) > 1


def scheduled_item(task: Task[..., Any], declared: str) -> NewItem:
    try:
        item = task._new_job((), {}).item
    except InvalidInputError as error:
        raise InvalidInputError(f"{error}; a schedule passes no arguments, so give each parameter a default") from None
    item["key_values"] = {**item["key_values"], "schedule": declared}
    return item


def times(schedule: Schedule) -> str:
    return f"{', '.join(schedule['cron'])} {schedule['time_zone']}"


def runs_at(schedule: Schedule, declared: str) -> bool:
    return times(schedule).lower().split() in (declared.lower().split(), [*declared.lower().split(), "utc"])


def delete_command(queue: str, schedule: Schedule) -> str:
    keys = [f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in schedule["key_values"].items()]
    return shlex.join(["willow", "schedule", "delete", queue, *keys])
