"""Registers a worker under a lease, and keeps what the server says about other versions of its tasks."""

from __future__ import annotations

import contextlib
import hashlib
import json
import threading
import uuid
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from .._calls.core import Core, log
from .._transport.event import Event
from .._transport.runtime import run
from ..errors import RefusedError, WillowError
from ..types import Declaration, WorkerRegistration
from ._connection import needing_new_server
from ._declaration import describe_change

if TYPE_CHECKING:
    from ._app import App
    from ._task import Task

HEARTBEATS_PER_LEASE = 4

UNREGISTER_TIMEOUT = 2.0
"""In seconds. If this fails, the lease ends the registration."""


class Registration:
    def __init__(self, app: App, tasks: list[Task[..., Any]], name: str, declaration: Declaration) -> None:
        self._app, self._tasks = app, {task.name: task for task in tasks}
        self._id, self._name, self._declaration = str(uuid.uuid4()), name, declaration
        self._profile: str | None = hashlib.sha256(json.dumps([declaration, sorted(self._tasks)]).encode()).hexdigest()
        """Stands for the declaration and the tasks in requests. `None` once a server has not accepted it."""
        self.slots = 0
        self.version = ""
        self.routes = {(task.queue, name): task for task in tasks for name in task._names}
        """The task that runs the jobs of each queue and name. It is replaced, never changed, and loses no task."""
        self.other_fields: dict[str, list[str]] = {}
        """The fields that only other versions of each task know."""
        self._running = dict.fromkeys(self._tasks, 0)
        self._lock = threading.Lock()
        self._problems: set[str] = set()
        self._lease = 0.0
        """In seconds."""
        self._ended = Event()
        self._is_unregistered = False

    @contextlib.contextmanager
    def running(self, task: str) -> Iterator[None]:
        """Counts a busy slot."""
        with self._lock:
            self._running[task] += 1
        try:
            yield
        finally:
            with self._lock:
                self._running[task] -= 1

    async def start(self, core: Core) -> None:
        with needing_new_server():
            reply = await self._send(core.untraced(), with_declaration=False)
            if not reply["registered"]:
                await self._send(core.untraced(), with_declaration=True)
        # A thread, because a job may block the event loop.
        threading.Thread(target=lambda: run(self._keep_renewing()), name="willow registration", daemon=True).start()

    def stop_renewing(self) -> None:
        self._ended.set()

    async def end(self, core: Core) -> None:
        self.stop_renewing()
        self._is_unregistered = True
        try:
            await (
                core.untraced().changed(timeout=UNREGISTER_TIMEOUT).repeatable("DELETE /v1/workers/{worker}", self._id)
            )
        except WillowError as error:
            log.debug("could not unregister the worker; its lease will expire: %s", error)

    async def renew(self, core: Core, *, with_declaration: bool = False) -> WorkerRegistration:
        # One server that hangs must leave time to ask the next.
        core = core.untraced().changed(attempt_timeout=self._lease / 4)
        reply = await self._send(core.changed(timeout=self._lease), with_declaration=with_declaration)
        if reply["registered"] and self._is_unregistered:
            # A renewal with a known profile registers the worker again if it arrives after the end.
            await self.end(core)
        if reply["registered"] or self._ended.is_set():
            return reply
        return await self._send(core, with_declaration=True)

    async def current_other_fields(self, core: Core, task: str) -> list[str] | None:
        """Asks the server, because a version may have come since the last renewal. `None` means no answer."""
        try:
            reply = await self.renew(core)
        except WillowError as error:
            log.warning("cannot ask which fields other versions of the task %s know: %s", task, error)
            return None
        fields = [
            path for advice in reply["tasks"] if advice["task"] == task for path in advice.get("other_fields", ())
        ]
        return fields if reply["registered"] else None

    async def _keep_renewing(self) -> None:
        runtime, is_failing = self._app.client._core.runtime, False
        while not await runtime.wait(self._ended, self._lease / HEARTBEATS_PER_LEASE):
            try:
                await self.renew(self._app.client._core)
                is_failing = False
            except Exception as error:
                if not (is_failing or self._ended.is_set()):
                    log.warning("the worker cannot renew its registration; it keeps working, and retries: %s", error)
                is_failing = True

    async def _send(self, core: Core, *, with_declaration: bool) -> WorkerRegistration:
        profile = self._profile
        tasks = [
            {"queue": task.queue, "task": name, "running": self._running[name]}
            for name, task in self._tasks.items()
            if with_declaration or not profile or self._running[name]
        ]
        body = {"name": self._name, "slots": self.slots, "tasks": tasks}
        if with_declaration:
            body["declaration"] = self._declaration
        if profile:
            body["profile"] = profile
        try:
            reply: WorkerRegistration = await core.repeatable("PUT /v1/workers/{worker}", self._id, body=body)
        except RefusedError as error:
            if not (profile and error.code == "INVALID_FIELD" and error.problem.get("field") == "profile"):
                raise
            self._profile = None
            return await self._send(core, with_declaration=with_declaration or not self.version)
        if reply["registered"] and not reply.get("has_profile"):
            self._profile = None
        if reply["registered"] or with_declaration:
            with self._lock:
                self._note(reply)
        return reply

    def _note(self, reply: WorkerRegistration) -> None:
        self.version = reply["version"]
        self._lease = max(reply["expires_in_ms"], 1000) / 1000
        for change in reply["changes"]:
            log.info("applied: %s", describe_change(change))
        for detail in (problem["detail"] for problem in reply["problems"]):
            if detail not in self._problems:
                self._problems.add(detail)
                log.warning("%s", detail)
        advised = [(self._tasks[advice["task"]], advice) for advice in reply["tasks"] if advice["task"] in self._tasks]
        self.other_fields = {task.name: advice.get("other_fields", []) for task, advice in advised}
        for task, advice in advised:
            for other in advice.get("also_run", ()):
                if (route := (other["queue"], other["task"])) not in self.routes:
                    log.info("the task %s also runs the jobs of %s in the queue %s", task.name, route[1], route[0])
                    self.routes = self.routes | {route: task}
