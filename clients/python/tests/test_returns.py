"""An item is completed only if its work has run, whatever the function of a worker returns."""

import asyncio
import concurrent.futures
import functools
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from typing import Any

import pytest

from willow_client import Again, AsyncClient, Client, GiveUp, NotDoneError, Release, Retry, testing, within_text

Function = Callable[[Any], Any]
Work = Callable[[Function], None]

pytestmark = pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning", "error::RuntimeWarning")


def run_async(server: testing.Server, direct: Client, function: Function) -> None:
    async def main() -> None:
        async with AsyncClient(server.url) as client:
            await client.space(direct._core.space).worker("jobs")(function).run(until_empty=True)

    asyncio.run(main())


@pytest.fixture(params=["blocking", "async"])
def work(request: pytest.FixtureRequest, direct: Client, server: testing.Server) -> Work:
    """Empties the queue with a worker that returns what the given function returns."""

    def run(function: Function) -> None:
        async def forward(item: Any) -> Any:
            return function(item)

        if request.param == "async":
            run_async(server, direct, forward)
        else:
            direct.worker("jobs")(function).run(until_empty=True)

    return run


async def send(item: Any) -> str:
    await asyncio.sleep(0)
    assert within_text() == f"item:{item.id}"
    if item.data == "bad":
        raise GiveUp("no such address")
    return "sent"


@functools.wraps(send)
def decorated(item: Any) -> Any:
    return send(item)


async def forgets_to_await(item: Any) -> Any:
    return send(item)


class Sender:
    async def __call__(self, item: Any) -> str:
        return await send(item)


class Sending:
    def __init__(self, item: Any) -> None:
        self.item = item

    def __await__(self) -> Generator[Any, None, str]:
        return send(self.item).__await__()


def generator(_: object) -> Iterator[None]:
    yield


async def async_generator(_: object) -> AsyncIterator[None]:
    yield


def assert_sends(direct: Client, run: Callable[[], None]) -> None:
    good, bad = (direct.queue("jobs").enqueue(key_values={"a": 1}, data=data) for data in ("good", "bad"))
    run()
    assert good.result(timeout=0) == "sent"
    with pytest.raises(NotDoneError, match="no such address"):
        bad.result(timeout=0)


@pytest.mark.parametrize("function", [decorated, Sender(), Sending, lambda item: forgets_to_await(item)])
def test_an_awaitable_is_awaited(direct: Client, work: Work, function: Function) -> None:
    assert_sends(direct, lambda: work(function))


@pytest.mark.parametrize("function", [decorated, Sender(), functools.partial(decorated), functools.partial(Sender())])
def test_an_async_client_accepts_wrappers(direct: Client, server: testing.Server, function: Function) -> None:
    assert_sends(direct, lambda: run_async(server, direct, function))


def test_the_future_of_an_executor_is_awaited(direct: Client, work: Work) -> None:
    def send_blocking(item: Any) -> object:
        return GiveUp("no such address") if item.data == "bad" else "sent"

    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert_sends(direct, lambda: work(lambda item: pool.submit(send_blocking, item)))


def test_a_returned_retry_counts_as_raised(direct: Client, work: Work) -> None:
    queue = direct.queue("jobs")
    added = queue.enqueue(key_values={"a": 1})
    work(lambda _: Retry(3600, "busy"))
    assert queue.get()["counts"]["delayed"] == 1
    assert [entry["reason"] for entry in queue.history.find({"ids": [added["item"]]})] == ["busy"]


def test_a_returned_give_up_counts_as_raised(direct: Client, work: Work) -> None:
    direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=5)
    work(lambda _: GiveUp("no such image"))
    assert [letter["reason"] for letter in direct.queue("jobs").dead_letters.find()] == ["no such image"]


def test_a_returned_release_counts_as_raised(direct: Client, work: Work) -> None:
    added = direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=1)
    results = iter([Release(), "done"])
    work(lambda _: next(results))
    assert added.result(timeout=0) == "done"


FAILURES: dict[str, tuple[Function, str]] = {
    "generator": (lambda item: generator(item), "a generator.*remove `yield`"),
    "async generator": (lambda item: async_generator(item), "a generator.*remove `yield`"),
    "map": (lambda item: map(print, [item]), "a lazy map.*loop"),
    "list": (lambda item: [send(item), send(item)], "coroutines.*asyncio.gather"),
    "dict": (lambda item: {"mail": send(item)}, "coroutines.*asyncio.gather"),
    "error": (lambda _: ValueError("no mail" + "!" * 300), "an exception; raise it.*ValueError: no mail"),
    "interrupt": (lambda _: KeyboardInterrupt(), "an exception; raise it.*KeyboardInterrupt"),
    "error class": (lambda _: Retry, r"the class Retry; write `raise Retry\("),
    "again class": (lambda _: Again, r"the class Again; write `return Again\("),
}


@pytest.mark.parametrize("case", FAILURES)
def test_other_work_that_is_not_done_fails(direct: Client, work: Work, case: str) -> None:
    function, reason = FAILURES[case]
    added = direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=1)
    work(function)
    with pytest.raises(NotDoneError, match=f"the function returned {reason}"):
        added.result(timeout=0)


def test_an_exhausted_generator_has_done_its_work(direct: Client, work: Work) -> None:
    steps = generator(None)
    direct.queue("jobs").enqueue(key_values={"a": 1}, max_attempts=1)
    work(lambda _: list(steps) and steps)
    assert [entry["result"] for entry in direct.queue("jobs").history.find()] == ["done"]


@pytest.mark.parametrize("function", [generator, async_generator, functools.partial(generator)])
@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_generator_function_is_rejected(server: testing.Server, kind: Any, function: Function) -> None:
    with pytest.raises(TypeError, match="remove `yield`"):
        kind(server.url).worker("jobs")(function)


def test_an_async_client_rejects_a_function_that_may_block(server: testing.Server) -> None:
    with pytest.raises(TypeError, match="`async def`"):
        AsyncClient(server.url).worker("jobs")(lambda _: None)
