"""The driver of the Python task layer. It also runs with the released client, so it passes only the given settings."""

import contextlib
import dataclasses
import inspect
import json
import logging
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any
from wsgiref.simple_server import make_server

from pydantic import BaseModel, create_model
from values import Values, describe, from_description
from willow_client import tasks
from willow_client.tasks import App, Concurrency, GiveUp, Job, Rate

Json = dict[str, Any]

SPEC = json.loads(os.environ["CONFORMANCE_APP"])
app = App(**{key: SPEC[key] for key in ("name", "version") if key in SPEC})

repaired = threading.Event()
declared: dict[str, Any] = {}
encoders: dict[str, Callable[[Json], Json]] = {}
"""For each task, converts the input of a command to keyword arguments."""
output = threading.Lock()


def send(message: Json) -> None:
    with output:
        sys.stdout.write(f"@driver {json.dumps(message)}\n")
        sys.stdout.flush()


def report(job: Job, input: object, **more: object) -> None:
    is_last = getattr(job, "is_last_attempt", None)
    send({"run": {"id": job.id, "attempt": job.attempt, "is_last": is_last, "input": input, **more}})


def act(job: Job, input: Json) -> str:
    report(job, input)
    match "" if repaired.is_set() else input["does"]:
        case "work":
            time.sleep(0.05)
        case "hang":
            repaired.wait()
        case "fail":
            logging.getLogger("driver").warning("about to fail")
            raise RuntimeError("the provider is down")
        case "return too much":
            return "x" * 1_100_000
        case "snooze too long":
            job.snooze("4000d")
        case "swallow snooze":
            with contextlib.suppress(BaseException):
                job.snooze("1h")
        case "snooze in group":
            try:
                job.snooze("1h")
            except BaseException as error:
                raise BaseExceptionGroup("several calls", [error]) from None
        case "give up in group":
            raise BaseExceptionGroup("several calls", [GiveUp("it is hopeless")])
        case "overloaded":
            job.overloaded("1h")
        case "swallow overloaded":
            with contextlib.suppress(BaseException):
                job.overloaded("1h")
        case "down":
            job.down("1h", limit="partner api")
        case "use":
            job.used(tokens=2000)
    return str(input["n"])


def input_model(spec: Json) -> type[BaseModel]:
    knows = spec.get("knows", [])
    lang: Json = {"lang": (str, "")} if "page.lang" in knows else {}
    dry_run: Json = {"dry_run": (bool, False)} if "dry_run" in knows else {}
    page = create_model("Page", text=str, **lang)
    return create_model("Input", tenant=str, n=str if spec.get("n_is_text") else int, does=str, page=page, **dry_run)


def job_function(spec: Json) -> Callable[..., str]:
    model = input_model(spec)
    if spec.get("parameters"):
        return function_with_parameters(spec, model)

    def run(job: Job, input: BaseModel) -> str:
        return act(job, input.model_dump())

    run.__annotations__["input"] = model
    encoders[spec["name"]] = lambda input: {"input": model(**input)}
    return run


def function_with_parameters(spec: Json, model: type[BaseModel]) -> Callable[..., str]:
    def run(*args: Any, **kwargs: Any) -> str:
        arguments = signature.bind(*args, **kwargs)
        arguments.apply_defaults()
        return act(arguments.arguments.pop("job"), model(**arguments.arguments).model_dump())

    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    fields = [parameter.replace(kind=kind) for parameter in inspect.signature(model).parameters.values()]
    signature = inspect.Signature([inspect.Parameter("job", kind, annotation=Job), *fields], return_annotation=str)
    run.__dict__["__signature__"] = signature
    run.__annotations__ = {name: parameter.annotation for name, parameter in signature.parameters.items()}
    run.__annotations__["return"] = str
    encoders[spec["name"]] = lambda input: {name: value for name, value in model(**input) if name in input}
    return run


def batch_function(spec: Json) -> Callable[..., list[str | Exception]]:
    def run(inputs: list[Any]) -> list[str | Exception]:
        return [RuntimeError("the provider is down") if one.does else f"{one.n} of {len(inputs)}" for one in inputs]

    model = input_model(spec)
    run.__annotations__["inputs"] = list[model]  # type: ignore[valid-type]
    encoders[spec["name"]] = lambda input: {"input": model(**input)}
    return run


def merge_function(spec: Json) -> Callable[..., str]:
    def run(job: Job, results: list[str], separator: str) -> str:
        report(job, {"results": results, "separator": separator})
        return separator.join(results)

    return run


def page_merge_function(spec: Json) -> Callable[..., None]:
    def run(job: Job, results: list[BaseModel]) -> None:
        report(job, [page.model_dump() for page in results])

    page = input_model(spec).model_fields["page"].annotation
    run.__annotations__["results"] = list[page]  # type: ignore[valid-type]
    return run


def handler_function(spec: Json) -> Callable[..., None]:
    def run(job: Job, failure: tasks.Failure) -> None:
        names = ("id", "task", "queue", "keys", "reason", "death", "attempts", "input")
        report(job, {name: getattr(failure, name) for name in names})

    return run


def cron_function(spec: Json) -> Callable[..., None]:
    def run(job: Job) -> None:
        report(job, None)

    return run


def values_function(spec: Json) -> Callable[..., Values]:
    def run(job: Job, input: Values) -> Values:
        report(job, describe(input))
        return input

    encoders[spec["name"]] = lambda input: {"input": from_description(input)}
    return run


def purge_function(spec: Json) -> Callable[..., str]:
    def run(job: Job, tenant: str, dry_run: bool = True, keep_days: int = spec.get("keep_days", 30)) -> str:
        report(job, {"tenant": tenant, "dry_run": dry_run, "keep_days": keep_days})
        return tenant

    def join(results: list[str]) -> str:
        return "+".join(results)

    declared["join"] = app.task(join)
    return run


FUNCTIONS: dict[str, Callable[[Json], Callable[..., object]]] = {
    "job": job_function,
    "batch": batch_function,
    "merge": merge_function,
    "page_merge": page_merge_function,
    "handler": handler_function,
    "cron": cron_function,
    "purge": purge_function,
    "values": values_function,
}


def limit_of(spec: Json) -> Concurrency | Rate:
    scope: Json = {key: spec[key] for key in ("per", "name", "adaptive", "pace", "burst") if key in spec}
    if spec.get("cost"):
        scope |= {"cost": lambda input: input.n, "unit": "tokens"}
    return (
        Rate(spec["limit"], f"{spec['per_ms']}ms", **scope) if "per_ms" in spec else Concurrency(spec["limit"], **scope)
    )


def declare(spec: Json) -> None:
    same = ("name", "queue", "remote", "aliases", "ignore_fields", "retries", "schedule", "if_overlapping")
    settings = {key: spec[key] for key in same if key in spec}
    settings |= {key: f"{spec[f'{key}_ms']}ms" for key in ("backoff", "timeout", "lease") if f"{key}_ms" in spec}
    settings["limits"] = [limit_of(limit) for limit in spec.get("limits", [])]
    if "on_failure" in spec:
        settings["on_failure"] = declared[spec["on_failure"]]
    kind = spec.get("kind", "job")
    decorator: Any = app.batch_task(size=3, wait="1h", **settings) if kind == "batch" else app.task(**settings)
    declared[spec["name"]] = decorator(FUNCTIONS[kind](spec))


def execute(command: Json) -> object:
    task: Any = declared.get(command.get("task", ""))
    inputs = (encoders[task.name](input)["input"] for input in command.get("inputs", []))
    match command["do"]:
        case "repair":
            repaired.set()
        case "declaration":
            return app.declaration()
        case "apply":
            return app.apply(dry_run=command["dry_run"])
        case "handler":
            server = make_server("127.0.0.1", 0, app.handler(command["secrets"]).wsgi)
            threading.Thread(target=server.serve_forever, daemon=True).start()
            return f"http://127.0.0.1:{server.server_port}"
        case "enqueue":
            return task.enqueue(**encoders[task.name](command["input"])).id
        case "enqueue_many":
            return [handle.id for handle in task.enqueue_many(list(inputs))]
        case "map":
            merge = task.map(list(inputs)).then(declared[command["merge"]], command["separator"])
            return merge.enqueue(id=command["id"]).id
        case "purge":
            return task.options(idempotency_key=command["id"]).enqueue(**command["input"]).id
        case "purge_all":
            tenants = [input["tenant"] for input in command["inputs"]]
            return task.map(tenants).then(declared["join"]).enqueue(id=command["id"]).id
        case "result":
            result = task.handle(command["id"]).result()
            return describe(result) if isinstance(result, Values) else result
        case "progress":
            return dataclasses.asdict(task.handle(command["id"]).progress())
        case "logs":
            return task.handle(command["id"]).logs()
        case "cancel":
            task.handle(command["id"]).cancel()
        case "retry":
            task.handle(command["id"]).retry()
        case unknown:
            raise ValueError(f"there is no command {unknown}")
    return None


def serve() -> None:
    # The interpreter could not close `sys.stdin` at its exit while this thread reads it.
    for line in open(0, closefd=False):
        try:
            send({"reply": execute(json.loads(line))})
        except Exception as error:
            send({"error": f"{type(error).__name__}: {error}"})
    os._exit(1)


for task_spec in SPEC["tasks"]:
    declare(task_spec)

if __name__ == "__main__":
    serve()
else:
    threading.Thread(target=serve, daemon=True).start()
