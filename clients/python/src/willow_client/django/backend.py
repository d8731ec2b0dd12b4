"""A backend for `django.tasks`."""

from __future__ import annotations

import json
import re
import uuid
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections
from django.utils import timezone

from .._transport.runtime import run
from ..errors import RefusedError
from ..tasks import _outbox
from ..tasks._app import App
from ..tasks._producer import NewJob, send, unsent
from ..tasks._settings import JobOptions
from ..tasks._task import Task
from ..tasks._wire import data_of
from ..types import JobInfo, Query
from ._configure import check_settings
from ._discovery import import_tasks
from ._framework import BaseTaskBackend, InvalidTask, TaskResultDoesNotExist, signals
from ._registry import Entry, registry_of
from ._results import RESULT_KEY, describe, new_result, stable, update, variant
from ._transactions import after_commits, open_transactions

__all__ = ["WillowBackend"]

_OPTIONS = ("APP", "DATABASE", "ENQUEUE", "MODULES", "TASK_DEFAULTS")
_MODES = ("on_commit", "outbox", "immediately")

_JOB_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_DEFERRED_ID = re.compile(r"[0-9a-f]{32}")

_FIND_ROW = f"""SELECT queue, key_values ->> 'task', data::text, options ->> 'priority', created_at,
options -> 'declared' ->> 'fields' FROM willow_outbox WHERE key_values ->> '{RESULT_KEY}' = %s"""


class WillowBackend(BaseTaskBackend):  # type: ignore[misc]
    """Runs Django's tasks as the tasks of an `App`. docs/guides/django-tasks.md describes its options."""

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._mode = self.options.get("ENQUEUE", "on_commit")
        self._database = self.options.get("DATABASE", DEFAULT_DB_ALIAS)
        try:
            self._check_options()
            self.registry = registry_of(alias, self.queues, self.options)
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']: {error}") from error

    def _check_options(self) -> None:
        if unknown := sorted(self.options.keys() - _OPTIONS):
            raise ValueError(f"there is no option {unknown[0]!r}; use one of: {', '.join(_OPTIONS)}")
        if self._mode not in _MODES:
            raise ValueError(f"ENQUEUE cannot be {self._mode!r}; use one of: {', '.join(_MODES)}")
        if self._database not in connections:
            raise ValueError(f"DATABASES has no {self._database!r}; give one of its aliases as DATABASE")
        if isinstance(self.options.get("MODULES"), str):
            raise TypeError("MODULES is a string; give a list of module names")
        check_settings(self.options.get("TASK_DEFAULTS", {}))

    @property
    def app(self) -> App:
        """The app that has the tasks of this backend. Its workers also run typed tasks that you declare on it."""
        return self.registry.app

    def import_tasks(self) -> App:
        """Imports all modules with tasks, as a worker does, and returns `app`."""
        import_tasks(self.options.get("MODULES", ()))
        return self.app

    def check(self, **kwargs: object) -> Iterator[Any]:
        if not apps.is_installed("willow_client.django"):
            hint = "Add it, for the worker command and the handling of database connections."
            yield checks.Error("'willow_client.django' is not in INSTALLED_APPS.", hint, id="willow.E001")
        if self._mode == "outbox" and connections[self._database].vendor != "postgresql":
            hint = "Name a PostgreSQL database as DATABASE, or set ENQUEUE to 'on_commit'."
            yield checks.Error(f"The outbox of TASKS[{self.alias!r}] needs PostgreSQL.", hint, id="willow.E002")

    def validate_task(self, task: Any) -> None:
        """Django calls this for each declaration, and for each copy from `using`."""
        super().validate_task(task)
        entry = self.registry.entry(task)
        if task.queue_name not in entry.tasks:
            if entry.is_handler:
                cure = "a failure handler has only its own queue"
            elif self.queues:
                cure = f"its limits count only in {entry.source.queue_name!r}; give each of them a name="
            else:
                cure = "workers know only the queues in QUEUES; list all of them there"
            raise InvalidTask(f"{task.module_path} cannot go to the queue {task.queue_name!r}: {cure}")

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        """Validates the arguments at once, also if the job is sent after the commit."""
        self.validate_task(task)
        entry, connection = self.registry.entry(task), connections[self._database]
        if entry.is_handler:
            raise InvalidTask(f"{task.module_path} is a failure handler, which the server enqueues; use on_failure=")
        result = new_result(task, uuid.uuid4().hex, args, kwargs)
        transactions = open_transactions(self.options.get("DATABASE"))
        # A row that is written outside the transactions would survive their rollback.
        is_row_deferred = self._mode == "outbox" and bool(transactions) and connection not in transactions
        with unsent(_with_options(entry, task), [entry.parameters.encode(result.args, result.kwargs)], {}) as job:
            if self._mode == "immediately" or (self._mode == "on_commit" and not transactions):
                update(result, id=self._send(job))
                self._announce(result)
                return result
            job.item["key_values"] = {**job.item["key_values"], RESULT_KEY: result.id}
            if is_row_deferred:
                _outbox.row_of(job)
            elif self._mode == "outbox":
                _outbox.insert(connection, job)

        def after_commit() -> None:
            if self._mode == "on_commit":
                self._send(job)
            elif is_row_deferred:
                _outbox.insert(connection, job)
            self._announce(result)

        after_commits(transactions, after_commit)
        return result

    def _send(self, job: NewJob) -> str:
        return run(send(self.app._blocking, job))

    def _announce(self, result: Any) -> None:
        update(result, enqueued_at=stable(result.id, "enqueued", timezone.now()))
        signals.task_enqueued.send(type(self), task_result=result)

    def get_result(self, result_id: str) -> Any:
        id = str(result_id)
        # The table comes first, because the relay deletes a row only after its job exists.
        if self._mode == "outbox" and _DEFERRED_ID.fullmatch(id) and (result := self._result_in_outbox(id)):
            return result
        asked_at = timezone.now()
        for queue, job in self._jobs(id):
            entry = self._entry_of(str(job["key_values"].get("task")))
            # The job of a failure handler has the keys of the failed one.
            if entry is None or (entry.is_handler and job["id"] != id):
                continue
            if "data_error" in job:
                raise TaskResultDoesNotExist(f"the result {id} is no longer kept: {job['data_error']}")
            result = _result_of(entry, id, queue, job["priority"], data_of(job), job.get("fields"))
            is_simple = job["state"] in ("in_flight", "done") and job["attempts"] == 1
            attempts = [] if is_simple else self.app.client.queue(queue).jobs.logs(job["id"])["attempts"]
            describe(result, job, attempts, asked_at)
            return result
        raise TaskResultDoesNotExist(f"the task backend {self.alias!r} has no result {id!r}")

    def _result_in_outbox(self, id: str) -> Any:
        with connections[self._database].cursor() as cursor:
            cursor.execute(_FIND_ROW, [id])
            row = cursor.fetchone()
        if row is None or (entry := self._entry_of(row[1])) is None:
            return None
        queue, _, data, priority, created_at, listed = row
        result = _result_of(entry, id, queue, int(priority or 0), json.loads(data), json.loads(listed or "null"))
        is_naive = timezone.is_naive(timezone.now())
        update(result, enqueued_at=stable(id, "enqueued", timezone.make_naive(created_at) if is_naive else created_at))
        return result

    def _jobs(self, id: str) -> Iterator[tuple[str, JobInfo]]:
        """Yields the jobs that have this id, or this result id, with their queues."""
        for queue in sorted(self.queues or {task.queue for task in self.import_tasks().tasks.values()}):
            try:
                if _JOB_ID.fullmatch(id):
                    yield queue, self.app.client.queue(queue).jobs.get(id)
                elif _DEFERRED_ID.fullmatch(id):
                    yield from ((queue, job) for job in self._find(queue, id))
            except RefusedError as error:
                if error.code not in ("ITEM_NOT_FOUND", "QUEUE_NOT_FOUND"):
                    raise

    def _find(self, queue: str, id: str) -> Iterator[JobInfo]:
        """Reads the pages itself, because a loop over the results warns about each queue that lacks the key."""
        query: Query = {"where": {RESULT_KEY: {"eq": id}}}
        while True:
            page = self.app.client.queue(queue).jobs.find(query, data=True).page()
            yield from page["items"]
            if not (token := page.get("next_page_token")):
                return
            query["page_token"] = token

    def _entry_of(self, name: str) -> Entry | None:
        if name not in self.registry.by_name:
            self.import_tasks()
        return self.registry.by_name.get(name)


def _with_options(entry: Entry, task: Any) -> Task[..., Any]:
    options = JobOptions()
    if task.priority != entry.source.priority:
        options["priority"] = int(task.priority)
    if (at := task.run_after) is not None:
        options["at"] = at if timezone.is_aware(at) else timezone.make_aware(at)
    declared = entry.tasks[task.queue_name]
    return declared.options(**options) if options else declared


def _result_of(entry: Entry, id: str, queue: str, priority: int, data: object, listed: list[str] | None = None) -> Any:
    fields = data if isinstance(data, dict) and not entry.is_handler else {}
    return new_result(variant(entry.source, queue, priority), id, *entry.parameters.decode(fields, listed))
