"""Describes an app to the server, which creates and updates its queues, rules and schedules."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, cast

from .._calls.core import log
from .._client import AsyncClient
from ..types import ApplyReply, Declaration, DeclarationChange, DeclaredSchedule, DeclaredTask
from ._codec import InvalidInputError
from ._connection import needing_new_server

if TYPE_CHECKING:
    from ._app import App
    from ._task import Task


def declaration_of(app: App) -> Declaration:
    """The order is stable, because the default version is a hash of the declaration."""
    tasks = [task for _, task in sorted(app.tasks.items()) if not task._settings.get("remote")]
    declaration: Declaration = {"tasks": [declared_task(task) for task in tasks]}
    if app.name:
        declaration["app"] = app.name
    if app.version:
        declaration["version"] = app.version
    if app.pool:
        declaration["pool"] = app.pool
    if (keep_ms := app._keep_results_ms) is not None:
        queues = sorted({task.queue for task in tasks})
        declaration["queues"] = [{"name": queue, "keep_results_ms": keep_ms} for queue in queues]
    if schedules := [declared_schedule(task) for task in tasks if "schedule" in task._settings]:
        declaration["schedules"] = schedules
    return declaration


def declared_task(task: Task[..., Any]) -> DeclaredTask:
    signature = task._signature
    declared: dict[str, Any] = {"name": task.name, "queue": task.queue, "schema": signature.schema, **task._defaults}
    if task._aliases:
        declared["aliases"] = task._aliases
    if signature.fields.declared is not None and not signature.is_handler:
        declared["fields"] = signature.fields.declared
    if task._limits:
        declared["limits"] = [json.loads(text) for text in sorted({json.dumps(it._declared()) for it in task._limits})]
    return cast(DeclaredTask, declared)


def declared_schedule(task: Task[..., Any]) -> DeclaredSchedule:
    try:
        item = task._new_job((), {}).item
    except InvalidInputError as error:
        raise InvalidInputError(f"{error}; a schedule passes no arguments, so give each parameter a default") from None
    if not task._signature.is_stub:
        # A default can differ between processes, which must still declare the same.
        item["declared"].pop("defaults", None)
    schedule: DeclaredSchedule = {"queue": task.queue, "item": item, "cron": [task._settings["schedule"]]}
    if zone := task._settings.get("time_zone"):
        schedule["time_zone"] = zone
    if "if_overlapping" in task._settings:
        schedule["if_overlapping"] = task._settings["if_overlapping"]
    return schedule


async def apply(client: AsyncClient, app: App, dry_run: bool) -> ApplyReply:
    declaration = declaration_of(app)
    if not declaration["tasks"]:
        raise ValueError("the app has no tasks to declare; import the modules that declare them")
    with needing_new_server():
        body = {"declaration": declaration, "dry_run": dry_run}
        reply: ApplyReply = await client._core.change("POST /v1/apps/apply", body=body)
    for problem in reply["problems"]:
        log.warning("%s", problem["detail"])
    return reply


def describe_change(change: DeclarationChange) -> str:
    values = " -> ".join(value for value in (change.get("before"), change.get("after")) if value)
    return f"{change['action']} {change['kind']} {change['name']}" + (f": {values}" if values else "")
