"""The logs of attempts, and the calls for the records of jobs."""

import asyncio
import copy
import io
import logging
import logging.handlers
import re
import subprocess
import sys
import threading
from collections.abc import Sequence
from queue import Queue
from typing import Any

import httpx
import pytest
from relay import Forward, Relay, Seen

from willow_client import AsyncClient, AsyncItem, Client, Item, Release, testing

shop = logging.getLogger("shop")


def add(client: Client, data: object = None, **keys: Any) -> str:
    return client.queue("jobs").enqueue(key_values=keys or {"a": 1}, data=data, max_attempts=1)["item"]


def logs_of(client: Client, item: str) -> str:
    [attempt] = client.queue("jobs").jobs.logs(item)["attempts"]
    return re.sub(r"(?m)^\d{4}-\S+Z ", "", attempt.get("logs", ""))


def log_and_end(item: Item) -> None:
    shop.warning("page %s", item.data)
    if item.data == "bad":
        raise KeyError


@pytest.mark.parametrize(("keep", "kept"), [(None, ["bad"]), ("all", ["bad", "good"]), ("none", [])])
def test_keep_logs_chooses_the_attempts(direct: Client, keep: Any, kept: list[str]) -> None:
    items = {data: add(direct, data) for data in ("bad", "good")}
    options: dict[str, Any] = {"keep_logs": keep} if keep else {}
    direct.worker("jobs", **options)(log_and_end).run(until_empty=True)
    for data, item in items.items():
        assert logs_of(direct, item) == (f"WARNING shop: page {data}\n" if data in kept else "")
    assert direct.queue("jobs").jobs.get(items["bad"])["error"] == "KeyError"


def test_an_unknown_choice_is_refused(direct: Client) -> None:
    with pytest.raises(ValueError, match='give "failed", "all" or "none"'):
        direct.worker("jobs", keep_logs=True)(log_and_end)  # type: ignore[arg-type]


def test_concurrent_threads_have_their_own_logs(direct: Client) -> None:
    items, barrier = [add(direct, number, n=number) for number in range(3)], threading.Barrier(3)

    @direct.worker("jobs", concurrency=3, keep_logs="all")
    def work(item: Item) -> None:
        for _ in range(2):
            barrier.wait()
            shop.warning("%s", item.data)

    work.run(until_empty=True)
    assert [logs_of(direct, item) for item in items] == [f"WARNING shop: {number}\n" * 2 for number in range(3)]


def test_logs_follow_async_tasks_into_threads(direct: Client, server: testing.Server) -> None:
    items, barrier = [add(direct, number, n=number) for number in range(3)], asyncio.Barrier(3)

    async def work(item: AsyncItem) -> None:
        await barrier.wait()
        await asyncio.create_task(asyncio.to_thread(shop.warning, "%s", item.data))

    async def main() -> None:
        async with AsyncClient(server.url) as client:
            worker = client.space(direct._core.space).worker("jobs", concurrency=3, keep_logs="all")
            await worker(work).run(until_empty=True)

    asyncio.run(main())
    assert [logs_of(direct, item) for item in items] == [f"WARNING shop: {number}\n" for number in range(3)]


def test_handlers_and_levels_keep_working(direct: Client, server: testing.Server) -> None:
    """In a new process, because pytest has handlers on the root logger."""
    program = f"""if True:
        import logging, willow_client
        def redact(record):
            record.msg = record.msg.replace("secret", "***")
            return True
        def work(item):
            logging.getLogger("shop").warning("last resort")
            logging.basicConfig(format="<%(message)s>")
            logging.root.handlers[0].addFilter(redact)
            logging.info("below the level")
            logging.error("a secret")
        client = willow_client.Client({server.url!r}).space({direct._core.space!r})
        client.worker("jobs", keep_logs="all")(work).run(until_empty=True)
    """
    item = add(direct)
    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stderr
    assert printed == "last resort\n<a ***>\n"
    assert logs_of(direct, item) == "WARNING shop: last resort\nERROR root: a ***\n"


def test_the_handler_of_the_command_adds_nothing(direct: Client, server: testing.Server) -> None:
    program = f"""if True:
        import copy, io, logging, sys, willow_client
        from willow_client.tasks._command import set_up_logging
        def logger(name, filter=lambda _: True, level=0, format=None):
            handler = logging.StreamHandler(io.StringIO())
            handler.addFilter(filter), handler.setLevel(level), handler.setFormatter(logging.Formatter(format))
            logging.getLogger(name).addHandler(handler)
            return logging.getLogger(name)
        def redacted(record):
            record = copy.copy(record) if sys.version_info >= (3, 12) else record
            record.msg = "password ***"
            return record
        def work(item):
            logger("drops", lambda _: False).info("secret")
            logger("level", level="ERROR").info("secret")
            logger("copies", copy.copy), logger("copies", redacted).info("password secret")
            logger("formats", format="hidden %(name)s").info("secret")
            logger("accepts").info("one")
            logging.getLogger("bare").info("two")
        set_up_logging(None)
        logger("outside", lambda _: False).info("secret")
        client = willow_client.Client({server.url!r}).space({direct._core.space!r})
        client.worker("jobs", keep_logs="all")(work).run(until_empty=True)
    """
    item = add(direct)
    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stderr
    lines = ["copies: password ***", "formats: hidden", "accepts: one", "bare: two"]
    assert "secret" not in printed and all(printed.count(f"INFO {line}") == 1 for line in lines)
    kept = "INFO copies: password ***\nINFO formats: hidden formats\nINFO accepts: one\nINFO bare: two\n"
    assert logs_of(direct, item) == kept


class Redacting(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return super().format(record).replace("hunter2", "***")


REDACTED = "INFO bank: password ***\nERROR bank: refused\nValueError: ***\n"


def logs_through(client: Client, *handlers: logging.Handler) -> str:
    item, logger = add(client), logging.Logger("bank")
    logger.handlers += handlers

    @client.worker("jobs", keep_logs="all")
    def work(_: Item) -> None:
        logger.debug("pin 1234")
        logger.info("card 4111")
        logger.info("password %s", "hunter2")
        logger.error("refused", exc_info=ValueError("hunter2"))

    work.run(until_empty=True)
    return logs_of(client, item)


def test_a_handler_drops_and_redacts_records(direct: Client) -> None:
    handler, seen = logging.StreamHandler(io.StringIO()), []

    def has_no_card(record: logging.LogRecord) -> bool:
        seen.append(record)
        return "card" not in record.msg

    handler.setLevel(logging.INFO)
    handler.addFilter(has_no_card)
    handler.setFormatter(Redacting())
    assert logs_through(direct, logging.NullHandler(), handler) == REDACTED
    assert len(seen) == 3
    assert logs_through(direct, logging.handlers.MemoryHandler(9, logging.CRITICAL, handler)) == ""


@pytest.mark.parametrize("calls_base", [False, True])
def test_a_handler_can_override_handle(direct: Client, calls_base: bool) -> None:
    class Own(logging.StreamHandler):  # type: ignore[type-arg]
        def handle(self, record: logging.LogRecord) -> Any:
            if "card" not in self.format(record):
                record = copy.copy(record)
                record.msg = record.msg.replace("1234", "***")
                (super().handle if calls_base else self.emit)(record)

    handler = Own(io.StringIO())
    handler.setFormatter(Redacting())
    assert logs_through(direct, handler) == f"DEBUG bank: pin ***\n{REDACTED}"


def test_a_handler_can_redact_a_copy_in_emit(direct: Client) -> None:
    class Own(logging.StreamHandler):  # type: ignore[type-arg]
        def emit(self, record: logging.LogRecord) -> None:
            record = copy.copy(record)
            record.msg = record.msg.replace("4111", "***")
            super().emit(record)

    logs = logs_through(direct, Own(io.StringIO()))
    assert "INFO bank: card ***\n" in logs and "4111" not in logs


def test_a_formatter_can_remove_a_field(direct: Client) -> None:
    class Popping(logging.Formatter):
        def format(self, record: logging.LogRecord) -> str:
            fields = vars(record)
            return record.getMessage().replace(fields.pop("user"), "***") + str(fields.get("token", ""))

    plain, popping = logging.StreamHandler(io.StringIO()), logging.StreamHandler(io.StringIO())
    plain.setFormatter(logging.Formatter("%(user)s %(message)s"))
    popping.setFormatter(Popping())
    # What a filter removes stays removed.
    popping.addFilter(lambda record: bool(vars(record).pop("token")))
    item, logger = add(direct), logging.Logger("bank")
    logger.handlers += [plain, popping]

    @direct.worker("jobs", keep_logs="all")
    def work(_: Item) -> None:
        for message in ("paid", "ann paid"):
            logger.info(message, extra={"user": "ann", "token": "hunter2"})

    work.run(until_empty=True)
    assert logs_of(direct, item) == "INFO bank: paid\nINFO bank: *** paid\n"


def test_the_level_of_a_handler_behind_a_queue_counts(direct: Client) -> None:
    target = logging.StreamHandler(io.StringIO())
    target.setLevel(logging.ERROR)
    handler: Any = logging.handlers.QueueHandler(Queue())
    handler.listener = logging.handlers.QueueListener(handler.queue, target, respect_handler_level=True)
    assert logs_through(direct, handler) == "ERROR bank: refused\nValueError: hunter2\n"


def test_one_redacting_handler_is_enough(direct: Client) -> None:
    plain, redacting = logging.StreamHandler(io.StringIO()), logging.StreamHandler(io.StringIO())
    redacting.setFormatter(Redacting())
    for handler in (redacting, logging.handlers.MemoryHandler(9, target=redacting)):
        logs = logs_through(direct, plain, handler)
        assert "INFO bank: card" in logs and "hunter2" not in logs


@pytest.mark.skipif(sys.version_info < (3, 12), reason="a filter cannot return a record")
def test_a_filter_can_replace_the_record(direct: Client) -> None:
    handler = logging.StreamHandler(io.StringIO())
    replace: Any = lambda _: logging.makeLogRecord({"msg": "***", "name": "bank", "levelname": "INFO"})  # noqa: E731
    handler.addFilter(replace)
    assert logs_through(direct, handler) == "INFO bank: ***\n" * 4


@pytest.mark.parametrize("padding", ["", "x", "xx"])
def test_long_logs_keep_their_end_as_text(direct: Client, padding: str) -> None:
    item = add(direct)

    @direct.worker("jobs", keep_logs="all")
    def work(_: Item) -> None:
        for _line in range(5):
            shop.warning("€" * 30_000)
        shop.warning("\x00\ud800%s", padding)

    work.run(until_empty=True)
    notice, tail = direct.queue("jobs").jobs.logs(item)["attempts"][0]["logs"].split("\n", 1)
    assert tail.startswith("€") and tail.endswith(f"\x00\\ud800{padding}\n")
    total = 6 * len("2025-01-01T00:00:00.000Z WARNING shop: \n") + 5 * 90_000 + 7 + len(padding)
    assert notice == f"… {total - len(tail.encode())} bytes omitted …"
    assert 65_400 < len(tail.encode()) < 65_536


def test_the_items_of_a_batch_share_its_logs(direct: Client) -> None:
    items = [add(direct, number, n=number) for number in range(4)]

    @direct.work_batches("jobs", size=4)
    def work(batch: Sequence[Item]) -> list[object]:
        shop.warning("x" * 20_000)
        return [OSError() if item.data else None for item in batch]

    work.run(until_empty=True)
    assert [round(len(logs_of(direct, item)) / 1024) for item in items] == [0, 16, 16, 16]


def test_a_release_has_no_logs(direct: Client) -> None:
    item, outcomes = add(direct), [None, Release()]

    @direct.worker("jobs", keep_logs="all", lease=3600)
    def work(_: Item) -> object:
        shop.warning("%s left", len(outcomes))
        return outcomes.pop()

    work.run(until_empty=True)
    assert logs_of(direct, item) == "WARNING shop: 1 left\n"


@pytest.mark.parametrize(
    ("status", "text"),
    [
        (400, '{"code": "INVALID_FIELD", "status": 400, "detail": "", "field": "items[0].logs"}'),
        (413, "a proxy's limit"),
        (403, "a firewall's rule"),
    ],
)
def test_refused_logs_cost_nothing_else(direct: Client, relay: Relay, status: int, text: str) -> None:
    def settle(seen: Seen, forward: Forward) -> httpx.Response:
        return httpx.Response(status, text=text) if any("logs" in end for end in seen.body["items"]) else forward()

    def work(batch: Sequence[Item]) -> list[object]:
        shop.warning("working")
        return [KeyError() if item.data else "kept" for item in batch]

    relay.rules["settle"] = settle
    good, bad = add(direct, False, n=1), add(direct, True, n=2)
    with Client(relay.url) as client:
        client.space(direct._core.space).work_batches("jobs", size=2, keep_logs="all")(work).run(until_empty=True)
    assert direct.queue("jobs").result(good, 0) == "kept"
    [attempt] = direct.queue("jobs").jobs.logs(bad)["attempts"]
    assert "logs" not in attempt and attempt["traceback"] == "KeyError"


def test_jobs_are_found_and_counted(direct: Client) -> None:
    queue, items = direct.queue("jobs"), [add(direct, data, task=data) for data in ("good", "bad", "good")]
    direct.worker("jobs")(log_and_end).run(until_empty=True)
    waiting = add(direct, "later", task="good")
    found = queue.jobs.find('task = "good" limit 1', data=True)
    assert [(job["id"], job["data"]) for job in found if job["state"] == "waiting"] == [(waiting, "later")]
    assert {job["id"] for job in found} == {items[0], items[2], waiting}
    groups = queue.stats(query='task != "other"', group_by=["task"])["groups"]
    assert [(group["totals"]["completed"], group["totals"]["failed"]) for group in groups] == [(2, 0), (0, 1)]


def test_ensure_changes_the_settings_of_records(direct: Client) -> None:
    changed = direct.queues.ensure(name="jobs", keep_records_ms=60_000, max_record_bytes=1 << 24, metric_keys=[])
    assert (changed["keep_records_ms"], changed["max_record_bytes"], changed["metric_keys"]) == (60_000, 1 << 24, [])
