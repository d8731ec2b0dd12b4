"""A decorator sees the arguments of a job as its caller has passed them."""

import asyncio
import contextvars
import functools
import pickle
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


def wrapped(wrapper: Callable[..., Any]) -> Any:
    return functools.wraps(double)(wrapper)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_wrapper_that_starts_a_loop_is_told_the_cure() -> None:
    wrappers = [
        wrapped(lambda *args: asyncio.run(double(*args))),
        wrapped(lambda *args: asyncio.get_event_loop().run_until_complete(double(*args))),
        wrapped(lambda *args: async_to_sync(double)(*args)),
    ]
    app: Any = App()
    handles = [app.task(name=f"t{at}", retries=0)(wrapper).enqueue(2) for at, wrapper in enumerate(wrappers)]

    def cured(job: Job, n: int) -> Any:
        return wrappers[0](job, n)

    good = app.task(cured).enqueue(2)
    testing.drain(app, allow_dead=True)
    assert all("from a task that is a plain `def`" in handle.status().reason for handle in handles)
    assert good.result() == 4


def test_a_wrapper_that_could_start_a_loop_shares_that_of_the_worker() -> None:
    loops = set()

    async def note(n: int) -> None:
        loops.add(asyncio.get_running_loop())

    @functools.wraps(note)
    def either(n: int) -> Any:
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            return asyncio.run(note(n))
        return note(n)

    app: Any = App()
    task = app.task(either)
    for n in range(3):
        task.enqueue(n)
    testing.drain(app)
    assert len(loops) == 1


def test_a_sync_wrapper_can_pass_an_awaitable_on() -> None:
    wrappers = [
        wrapped(lambda *args: double(*args)),
        wrapped(lambda *args: asyncio.create_task(double(*args))),
        wrapped(lambda *args: contextvars.copy_context().run(asyncio.ensure_future, double(*args))),
        wrapped(lambda *args: asyncio.wait_for(contextvars.copy_context().run(double, *args), 120)),
        # As from a cache.
        wrapped(lambda *args: 4),
    ]
    app: Any = App()
    handles = [app.task(name=f"t{at}")(wrapper).enqueue(2) for at, wrapper in enumerate(wrappers)]
    testing.drain(app)
    assert [handle.result() for handle in handles] == [4] * len(wrappers)


def count(n: int, more: list[int] = []) -> int:  # noqa: B006
    return n + len(more)


def test_a_wrapper_can_pickle_a_function_with_a_mutable_default() -> None:
    def in_pool(function: Any) -> Any:
        return functools.wraps(function)(lambda *args: pickle.loads(pickle.dumps(function))(*args))

    handle = (app := App()).task(in_pool(count)).enqueue(1)
    testing.drain(app)
    assert handle.result() == 1
