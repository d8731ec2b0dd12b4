"""A decorator sees the arguments of a job as its caller has passed them."""

import functools
from collections.abc import Callable
from typing import Any

import pytest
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
