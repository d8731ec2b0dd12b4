import functools
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

import django
from django.db import connection

from willow_client.django import configure
from willow_client.tasks import App, Concurrency, Failure, Rate, current_job

from .models import Note

if django.VERSION < (6,):
    from django_tasks import task
else:
    from django.tasks import task

if TYPE_CHECKING or sys.version_info < (3, 14):
    from decimal import Decimal


class OutOfStock(Exception):
    pass


@task
def note(text):
    return Note.objects.create(text=text).text


@task
async def anote(text):
    return (await Note.objects.acreate(text=text)).text


@task
def echo(first, second=2, *rest, flag=False, **others):
    return first, second, rest, flag, others


@task(takes_context=True, priority=3)
def introspect(context):
    if context.attempt == 1:
        raise OutOfStock
    result = context.task_result
    return [result.id, result.status, result.task.queue_name, result.task.priority, context.attempt]


@task
def report(failure: "Failure") -> Decimal | None:
    Note.objects.create(text=f"{failure.task} failed with {failure.input}")


@task
@configure(on_failure=report)
def fail(item):
    raise OutOfStock(item)


@task
def return_model():
    return Note()


@task
@configure(limits=[Rate(100, "1m", per="tenant", cost=lambda text, tenant: len(text))])
def limited(text, tenant="acme"):
    return current_job().keys["tenant"]


@task(priority=5)
@configure(schedule="0 3 1 1 *", keys="tenant", limits=[Concurrency(1, name="reports")])
def yearly(tenant="all"):
    return tenant


def spy(*first: object, **supplied: object) -> Callable:
    """The wrapper supplies these arguments, consumes the keyword `trace`, and returns what it was called with."""

    def decorate(function: Callable) -> Callable:
        @functools.wraps(function)
        def wrapper(*args: object, **kwargs: object) -> object:
            function(*first, *args, **supplied, **{name: kwargs[name] for name in kwargs if name != "trace"})
            return args, kwargs

        return wrapper

    return decorate


@task
@configure(keys="tenant")
@spy(client="client")
def bill(amount: Decimal, tenant: str = "public", client: str = "") -> None: ...


@task
@spy("client")
def refund(client: str, amount: Decimal) -> None: ...


@task
@configure(keys="tenant")
@spy("client")
def remind(client: str, tenant: str, text: str = "") -> None: ...


@task
def leave() -> None:
    sys.exit(3)


def backend_pid():
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return cursor.fetchone()[0]


app = App(queue="typed")


@app.task(retries=0)
def typed_note(text: str) -> int:
    Note.objects.create(text=text)
    return backend_pid()


@app.task(retries=0)
async def typed_anote(text: str) -> None:
    await Note.objects.acreate(text=text)
