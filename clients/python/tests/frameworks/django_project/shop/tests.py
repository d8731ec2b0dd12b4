import contextlib
import os
import subprocess
import sys
import uuid
from datetime import timedelta

import postgres
from asgiref.sync import async_to_sync
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase, override_settings
from django.utils import timezone

from willow_client import Client, NotDoneError
from willow_client.django import configure
from willow_client.django._framework import InvalidTask, TaskResultDoesNotExist, signals, task_backends
from willow_client.django._results import known_times
from willow_client.tasks import testing
from willow_client.testing import wait_until

from . import tasks
from .models import Note


def with_options(**options):
    default = settings.TASKS["default"]
    return override_settings(TASKS={"default": {**default, "OPTIONS": {**default["OPTIONS"], **options}}})


def drain(**options):
    return testing.drain(task_backends["default"].app, **options)


def notes():
    return list(Note.objects.order_by("id").values_list("text", flat=True))


def refreshed(result):
    result.refresh()
    return result


def times(result):
    return result.enqueued_at, result.started_at, result.last_attempted_at, result.finished_at


@contextlib.contextmanager
def rolled_back(using=None):
    with transaction.atomic(using):
        yield
        transaction.set_rollback(True, using)


class WillowTestCase(TransactionTestCase):
    def setUp(self):
        server, space = os.environ["WILLOW_SERVER"], f"test-{uuid.uuid4().hex}"
        with Client(server) as admin:
            admin.spaces.create(name=space)
        os.environ["WILLOW_SPACE"] = space
        self.willow = self.enterContext(testing.connect(server, space=space))

    def record(self, signal):
        seen = []

        def receive(task_result, **_):
            # A receiver may use the ORM, also for an async task.
            Note.objects.count()
            seen.append((task_result.id, task_result.status))

        signal.connect(receive, weak=False)
        self.addCleanup(signal.disconnect, receive)
        return seen


class Results(WillowTestCase):
    def test_a_result_follows_its_job(self):
        before = timezone.now() - timedelta(seconds=5)
        result = tasks.echo.enqueue(1, "b", None, [4], flag=True, other={"a": 1.5})
        self.assertEqual((refreshed(result).status, result.attempts, result.started_at), ("READY", 0, None))
        drain()
        result = tasks.echo.get_result(result.id)
        self.assertEqual(result.return_value, [1, "b", [None, [4]], True, {"other": {"a": 1.5}}])
        self.assertEqual((result.args, result.kwargs), ([1, "b", None, [4]], {"flag": True, "other": {"a": 1.5}}))
        self.assertEqual((result.attempts, result.errors), (1, []))
        self.assertTrue(before < result.enqueued_at <= result.started_at <= result.finished_at)

    def test_a_signal_has_the_timestamps_of_the_result(self) -> None:
        seen = []

        def note_times(task_result, **others):
            seen.append((task_result.enqueued_at, task_result.started_at))

        signals.task_started.connect(note_times)
        self.addCleanup(signals.task_started.disconnect, note_times)
        result = tasks.note.enqueue("text")
        drain()
        self.assertEqual(seen, [(result.enqueued_at, refreshed(result).started_at)])

    def test_a_refresh_keeps_the_timestamps(self) -> None:
        results = tasks.note.enqueue("text"), tasks.fail.enqueue("tea")
        drain(allow_dead=True)
        for result in results:
            self.assertEqual(result.enqueued_at, refreshed(result).enqueued_at)
            for name in ("started_at", "last_attempted_at", "finished_at"):
                self.assertEqual(getattr(result, name), getattr(refreshed(result), name))

    def test_the_worker_and_a_read_agree_on_the_timestamps(self) -> None:
        seen = {}

        def note_times(task_result, **others):
            seen[task_result.id] = times(task_result)

        signals.task_finished.connect(note_times)
        self.addCleanup(signals.task_finished.disconnect, note_times)
        results = tasks.note.enqueue("text"), tasks.introspect.enqueue(), tasks.fail.enqueue("tea")
        drain(allow_dead=True)
        for result in results:
            self.assertEqual(times(refreshed(result)), seen[result.id])

    def test_the_only_attempt_is_the_first_and_the_last(self) -> None:
        result = tasks.note.enqueue("text")
        drain()
        self.assertEqual(refreshed(result).started_at, result.last_attempted_at)
        # As in another process.
        known_times.cache_clear()
        self.assertEqual(refreshed(result).started_at, result.last_attempted_at)

    def test_an_attempt_keeps_its_time_when_it_ends(self) -> None:
        result, queue = tasks.note.enqueue("text"), self.willow.queue("default")
        [item] = queue.dequeue(lease_ms=600_000)["items"]
        running = times(refreshed(result))
        queue.nack(item["item"], lease_token=item["lease_token"], delay_ms=600_000)
        self.assertEqual((times(refreshed(result)), result.status), (running, "READY"))
        queue.cancel_item(item["item"])
        self.assertEqual((times(refreshed(result))[:3], result.status), (running[:3], "FAILED"))

    def test_a_later_attempt_of_the_same_number_has_its_own_time(self) -> None:
        result = tasks.note.enqueue("text")
        drain()
        # As if this process had seen the job an hour ago, before a snooze.
        earlier = known_times(result.id)[1] = timezone.now() - timedelta(hours=1)
        self.assertGreater(refreshed(result).last_attempted_at, earlier)

    def test_an_exit_finishes_the_task(self) -> None:
        finished, result = self.record(signals.task_finished), tasks.leave.enqueue()
        drain(allow_dead=True)
        self.assertEqual(finished, [(result.id, "FAILED")])

    def test_a_decorator_sees_the_call(self) -> None:
        calls = [
            (tasks.bill, [1], {}),
            (tasks.bill, [1, "acme"], {}),
            (tasks.bill, [1], {"tenant": "public"}),
            (tasks.bill, [1], {"tenant": "acme", "trace": True}),
            (tasks.bill, [], {"amount": 1, "trace": True}),
            (tasks.refund, [1], {}),
            (tasks.refund, [], {"amount": 1}),
        ]
        results = [task.enqueue(*args, **kwargs) for task, args, kwargs in calls]
        drain()
        self.assertEqual([refreshed(result).return_value for result in results], [list(call[1:]) for call in calls])
        with self.assertRaisesRegex(ValueError, "has the key 'tenant'"):
            tasks.bill.enqueue(1, "acme", trace=True)

    def test_a_key_that_a_decorator_may_shift_is_reported_once(self):
        with self.assertNoLogs("willow", "WARNING"):
            tasks.remind.enqueue(tenant="acme", text="x")
        with self.assertLogs("willow", "WARNING") as logs:
            tasks.remind.enqueue("acme", "x")
            tasks.remind.enqueue("acme", "y")
        self.assertEqual(["its key 'tenant' is guessed" in line for line in logs.output], [True])
        drain()

    def test_deeply_nested_arguments(self):
        deep = 1
        for _ in range(40):
            deep = [deep]
        result = tasks.remind.enqueue(tenant="acme", text=deep)
        drain(allow_dead=True)
        self.assertEqual(refreshed(result).kwargs, {"tenant": "acme", "text": deep})

    def test_only_passed_arguments_are_sent(self):
        result = tasks.echo.enqueue(1)
        self.assertEqual(self.willow.queue("default").jobs.get(result.id)["data"], {"first": 1})

    def test_a_failure_has_the_error_of_each_attempt_and_calls_the_handler(self):
        finished = self.record(signals.task_finished)
        with transaction.atomic():
            result = tasks.fail.enqueue("tea")
        drain(allow_dead=True)
        self.assertEqual((refreshed(result).status, result.attempts), ("FAILED", 2))
        self.assertEqual([error.exception_class for error in result.errors], [tasks.OutOfStock] * 2)
        self.assertIn("raise OutOfStock(item)", result.errors[0].traceback)
        self.assertEqual([status for id, status in finished if id == result.id], ["FAILED"])
        self.assertEqual(notes(), ["shop.tasks.fail failed with {'item': 'tea'}"])

    def test_failures_without_an_exception(self):
        cancelled, invalid = tasks.note.enqueue("never"), tasks.return_model.enqueue()
        self.willow.queue("default").cancel_item(cancelled.id)
        drain(allow_dead=True)
        for result, attempts, reason in [(cancelled, 0, "cancelled"), (invalid, 1, "return value is not JSON")]:
            [error] = refreshed(result).errors
            self.assertEqual(
                (result.status, result.attempts, error.exception_class), ("FAILED", attempts, NotDoneError)
            )
            self.assertIn(reason, error.traceback)

    def test_unknown_and_expired_ids(self):
        expired = tasks.note.enqueue("text")
        drain()
        self.willow.queue("default").update(keep_results_ms=0)
        for id in ["", "../x", uuid.uuid4().hex, str(uuid.uuid4()), expired.id]:
            with self.subTest(id), self.assertRaises(TaskResultDoesNotExist):
                tasks.note.get_result(id)

    def test_async_tasks_and_signals(self):
        seen = [self.record(each) for each in (signals.task_enqueued, signals.task_started, signals.task_finished)]
        result = async_to_sync(tasks.anote.aenqueue)("text")
        drain()
        self.assertEqual(async_to_sync(tasks.anote.aget_result)(result.id).return_value, "text")
        self.assertEqual(seen, [[(result.id, status)] for status in ("READY", "RUNNING", "SUCCESSFUL")])


class Options(WillowTestCase):
    def test_priorities_and_run_after(self):
        later = tasks.note.using(run_after=timezone.now() + timedelta(hours=1), priority=100).enqueue("later")
        for priority in (-100, 0, 100):
            tasks.note.using(priority=priority).enqueue(str(priority))
        task_backends["default"].app.run(until_empty=True, concurrency=1)
        self.assertEqual(notes(), ["100", "0", "-100"])
        self.assertEqual(refreshed(later).status, "READY")

    def test_the_context_in_another_queue(self):
        with transaction.atomic():
            result = tasks.introspect.using(queue_name="urgent", priority=0).enqueue()
        self.assertEqual(len(list(self.willow.queue("urgent").jobs.find())), 1)
        drain()
        self.assertEqual(refreshed(result).return_value, [result.id, "RUNNING", "urgent", 0, 2])
        self.assertEqual(tasks.introspect.get_result(result.id).task.queue_name, "urgent")

    def test_limits_get_keys_and_costs_from_the_arguments(self):
        result = tasks.limited.enqueue("four")
        self.assertEqual(self.willow.queue("default").jobs.get(result.id)["costs"], {"cost": 4})
        drain()
        self.assertEqual(refreshed(result).return_value, "acme")
        with self.assertRaisesRegex(InvalidTask, "its limits count only in 'default'"):
            tasks.limited.using(queue_name="urgent")

    def test_a_schedule_is_declared_once(self):
        [schedule] = task_backends["default"].app.declaration()["schedules"]
        item = schedule["item"]
        self.assertEqual((schedule["queue"], item["priority"]), ("default", 5))
        self.assertEqual(item["key_values"], {"task": "shop.tasks.yearly", "tenant": "all"})

    def test_a_job_with_a_newer_parameter_waits(self):
        app, name = task_backends["default"].app, "shop.tasks.note"
        app.apply()
        item = self.willow.queue("default").enqueue(
            data={"text": "new", "draft": True}, key_values={"task": name}, declared={"fields": ["text", "draft"]}
        )
        app.run(until_empty=True)
        self.assertEqual((notes(), tasks.note.get_result(item["item"]).status), ([], "READY"))

    def test_mistakes_are_refused_at_once(self):
        with transaction.atomic():
            with self.assertRaisesRegex(TypeError, "invalid arguments of the task note: missing"):
                tasks.note.enqueue()
            with self.assertRaisesRegex(ValueError, "invalid input"):
                tasks.note.enqueue({1: "a key that JSON would change"})
        with self.assertRaisesRegex(InvalidTask, "is a failure handler"):
            tasks.report.enqueue({})
        with self.assertRaisesRegex(TypeError, "put it below @task"):
            configure(retries=1)(tasks.note)
        for options in [{"ENQUEUE": "later"}, {"QUEUE": "a"}, {"DATABASE": "b"}, {"TASK_DEFAULTS": {"retry": 1}}]:
            with with_options(**options), self.assertRaisesRegex(ImproperlyConfigured, r"TASKS\['default'\]"):
                tasks.note.enqueue("text")

    def test_a_task_of_another_backend_is_refused(self):
        with override_settings(TASKS={**settings.TASKS, "other": settings.TASKS["default"]}):
            with self.assertRaisesRegex(InvalidTask, "is declared for the backend 'default'"):
                tasks.note.using(backend="other")


class Transactions(WillowTestCase):
    def test_a_job_is_sent_on_commit(self):
        enqueued = self.record(signals.task_enqueued)
        with rolled_back():
            tasks.note.enqueue("rolled back")
        with transaction.atomic():
            with rolled_back():
                tasks.note.enqueue("savepoint")
            result = tasks.note.enqueue("committed")
            drain()
            self.assertEqual((notes(), enqueued), ([], []))
        drain()
        self.assertEqual((notes(), enqueued), (["committed"], [(result.id, "READY")]))
        self.assertEqual(refreshed(result).return_value, "committed")

    @with_options(ENQUEUE="immediately")
    def test_a_job_can_be_sent_at_once(self):
        with rolled_back():
            result = tasks.note.enqueue("text")
        self.assertEqual(refreshed(result).status, "READY")

    @with_options(ENQUEUE="outbox")
    def test_the_outbox(self):
        with connection.cursor() as cursor:
            cursor.execute(postgres.outbox_sql())
        with rolled_back():
            lost = tasks.note.enqueue("rolled back")
            tasks.typed_note.enqueue_in_transaction(connection, "rolled back")
        with transaction.atomic():
            result = tasks.note.using(priority=9).enqueue(text="committed")
            tasks.typed_note.enqueue_in_transaction(connection, "typed")
        waiting = tasks.note.get_result(result.id)
        self.assertEqual((waiting.status, waiting.kwargs, waiting.task.priority), ("READY", {"text": "committed"}, 9))
        task_backends["default"].app.apply()
        tasks.app.apply()
        with postgres.relay(os.environ["DATABASE_HOST"], connection.settings_dict["NAME"]), connection.cursor() as rows:
            wait_until(lambda: not rows.execute("SELECT 1 FROM willow_outbox").fetchall(), "the relay")
        drain()
        testing.drain(tasks.app)
        self.assertEqual((notes(), refreshed(result).return_value), (["committed", "typed"], "committed"))
        self.assertRaises(TaskResultDoesNotExist, lost.refresh)


class SeveralDatabases(WillowTestCase):
    databases = "__all__"

    def test_a_job_needs_every_commit(self) -> None:
        for mode in ("on_commit", "outbox"):
            with with_options(ENQUEUE=mode), testing.capture() as jobs:
                with rolled_back("other"):
                    tasks.note.enqueue("rolled back")
                with transaction.atomic("other"):
                    tasks.note.enqueue("committed")
                    self.assertEqual(jobs, [])
                self.assertEqual(len(jobs), 1)
        for outer, inner in [("default", "other"), ("other", "default")]:
            with rolled_back(outer), transaction.atomic(inner):
                tasks.note.enqueue("outer")
            with transaction.atomic(outer), rolled_back(inner):
                tasks.note.enqueue("inner")
            with transaction.atomic(outer), transaction.atomic(inner):
                tasks.note.enqueue("both")
        drain()
        self.assertEqual(notes(), ["both"] * 2)

    @with_options(DATABASE="default")
    def test_only_a_named_database_counts(self) -> None:
        with rolled_back("other"):
            self.assertEqual(refreshed(tasks.note.enqueue("text")).status, "READY")


class InTestTransactions(TestCase):
    databases = "__all__"

    def test_the_hooks_of_the_default_database_send_the_job(self) -> None:
        with testing.capture() as jobs, self.captureOnCommitCallbacks(execute=True):
            tasks.note.enqueue("text")
        self.assertEqual(len(jobs), 1)


class Workers(WillowTestCase):
    def start(self, *arguments):
        environment = os.environ | {"DATABASE_NAME": connection.settings_dict["NAME"]}
        worker = subprocess.Popen([sys.executable, "manage.py", "willow_worker", *arguments], env=environment)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def test_a_backend_in_child_processes(self):
        results = [task.using(queue_name="urgent").enqueue("urgent") for task in (tasks.note, tasks.anote)]
        other = tasks.note.enqueue("default")
        self.assertEqual(self.start("--queue", "urgent", "--processes", "1", "--until-empty").wait(), 0)
        self.assertEqual([refreshed(each).status for each in (*results, other)], ["SUCCESSFUL", "SUCCESSFUL", "READY"])

    def test_jobs_reconnect_after_postgresql_has_dropped_their_connections(self):
        self.start("shop.tasks", "--concurrency", "1")
        for attempt in ("before", "after"):
            tasks.typed_anote.enqueue(attempt).result("1m")
            pid = tasks.typed_note.enqueue(attempt).result("1m")
            with connection.cursor() as cursor:
                cursor.execute(
                    "SELECT pid, pg_terminate_backend(pid, 60000) FROM pg_stat_activity "
                    "WHERE datname = current_database() AND pid <> pg_backend_pid()"
                )
                self.assertIn((pid, True), cursor.fetchall(), "a sync task keeps its persistent connection")
        self.assertEqual(notes(), ["before"] * 2 + ["after"] * 2)
