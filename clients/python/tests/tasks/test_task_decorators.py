"""A decorator sees the arguments of a job as its caller has passed them."""

import asyncio
import contextvars
import functools
import inspect
from asyncio import run
from collections.abc import Callable
from typing import Any

import pytest
from asgiref.sync import async_to_sync
from test_task_fields import Page

from willow_client.tasks import App, Job, testing

pytestmark = pytest.mark.usefixtures("willow")


def spy(function: Callable[..., str]) -> Callable[..., str]:
    @functools.wraps(function)
    def wrapper(*args: object, **kwargs: object) -> str:
        function(*args, **kwargs)
        return repr(([each for each in args if not isinstance(each, Job)], kwargs))

    return wrapper


def report(job: Job, n: int, tenant: str = "public", copies: int = 1) -> str:
    return f"{n} {tenant} {copies}"


def render(page: Page) -> str:
    return page.text


def join(parts: list[str], separator: str) -> str:
    return separator.join(parts)


def test_positions_and_keywords_are_kept() -> None:
    app = App()
    tasks: list[Any] = [app.task(spy(function)) for function in (report, render, join)]
    calls: list[tuple[Any, list[object], dict[str, object]]] = [
        (tasks[0], [1], {}),
        (tasks[0], [1, "acme"], {}),
        (tasks[0], [1], {"tenant": "acme"}),
        (tasks[0], [], {"n": 1, "copies": 2}),
        (tasks[1], [Page(text="a")], {}),
        (tasks[1], [], {"page": Page(text="a")}),
    ]
    handles = [task.enqueue(*args, **kwargs) for task, args, kwargs in calls]
    merge = tasks[0].map([1], tenant="acme").then(tasks[2], separator="+").enqueue()
    testing.drain(app)
    assert [handle.result() for handle in handles] == [repr(call[1:]) for call in calls]
    assert merge.result() == repr(([[handles[2].result()]], {"separator": "+"}))


def test_a_wrapper_can_supply_an_argument_or_take_only_positions() -> None:
    inner: Callable[..., str] = report
    supplying = functools.wraps(report)(lambda *args, **kwargs: inner(*args, **kwargs, copies=2))
    positional = functools.wraps(report)(lambda a, b, c, d: report(a, b, c, d))
    app: Any = App()
    tasks = [app.task(name="supplying")(supplying), app.task(name="positional")(positional)]
    handles = [task.enqueue(1, tenant="acme") for task in tasks]
    testing.drain(app)
    assert [handle.result() for handle in handles] == ["1 acme 2", "1 acme 1"]


async def double(job: Job, n: int) -> int:
    await job.asave_checkpoint(n)
    return 2 * n


def complete(coroutine: Any) -> Any:
    return run(coroutine)


def wrapped(wrapper: Callable[..., Any]) -> Any:
    return functools.wraps(double)(wrapper)


@pytest.mark.parametrize("has_loop", [False, True])
def test_a_sync_wrapper_can_run_an_async_function(has_loop: bool) -> None:
    def with_own_loop(*args: Any) -> int:
        loop = asyncio.new_event_loop()
        try:
            return loop.run_until_complete(double(*args))
        finally:
            loop.close()

    wrappers = [
        wrapped(lambda *args: asyncio.run(double(*args))),
        wrapped(lambda *args: complete(double(*args))),
        wrapped(with_own_loop),
        wrapped(lambda *args: async_to_sync(double)(*args)),
    ]
    app: Any = App()
    tasks = [app.task(name=f"t{at}")(wrapper) for at, wrapper in enumerate(wrappers)]
    if has_loop:
        app.task(double)
    handles = [task.enqueue(2) for task in tasks]
    testing.drain(app)
    assert [handle.result() for handle in handles] == [task(2) for task in tasks] == [4] * len(tasks)


def test_a_sync_wrapper_can_pass_an_awaitable_on() -> None:
    wrappers = [
        wrapped(lambda *args: double(*args)),
        wrapped(lambda *args: asyncio.create_task(double(*args))),
        # This only looks like `asyncio.run`.
        wrapped(lambda *args: asyncio.wait_for(contextvars.copy_context().run(double, *args), 120)),
        # As from a cache.
        wrapped(lambda *args: 4),
    ]
    app: Any = App()
    handles = [app.task(name=f"t{at}")(wrapper).enqueue(2) for at, wrapper in enumerate(wrappers)]
    testing.drain(app)
    assert [handle.result() for handle in handles] == [4] * len(wrappers)


def test_each_job_gets_its_own_copy_of_a_mutable_default() -> None:
    calls: dict[object, list[object]] = {}

    def noting(function: Any) -> Any:
        calls[function], function.count = [], 0

        @functools.wraps(function)
        def wrapper(*args: object, **kwargs: object) -> object:
            function.count += 1
            assert inspect.isfunction(function) and "to" in inspect.signature(function).parameters
            calls[function].append((args, kwargs))
            return function(*args, **kwargs)

        return wrapper

    def send(name: str, to: list[str] = [], /, *, seen: dict[str, int] = {}) -> int:  # noqa: B006
        to.append(name)
        seen[name] = 1
        return len(to) + len(seen)

    async def asend(name: str, to: list[str] = []) -> int:  # noqa: B006
        to.append(name)
        return len(to) + 1

    app: Any = App()
    tasks = [app.task(noting(noting(function))) for function in (send, asend)]
    for name in ("ann", "bob"):
        handles = [task.enqueue(name) for task in tasks]
        testing.drain(app)
        assert [handle.result() for handle in handles] == [2, 2]
    assert list(calls.values()) == [[(("ann",), {}), (("bob",), {})]] * 4
    assert vars(send)["count"] == 2
