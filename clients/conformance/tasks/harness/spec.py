"""The app that a driver declares. It gets this as JSON in the variable `CONFORMANCE_APP`."""

from typing import Any, Literal, NotRequired, TypedDict

Json = dict[str, Any]

OptionalField = Literal["dry_run", "page.lang"]
OPTIONAL_FIELDS: tuple[OptionalField, ...] = ("dry_run", "page.lang")


class Limit(TypedDict):
    limit: int
    per_ms: NotRequired[int]
    """Makes it a rate limit."""
    per: NotRequired[str]
    name: NotRequired[str]
    adaptive: NotRequired[bool]
    pace: NotRequired[bool]
    burst: NotRequired[int]
    cost: NotRequired[bool]
    """The limit counts the input's `n`, in the unit `tokens`."""


class Task(TypedDict, total=False):
    name: str
    kind: Literal["job", "batch", "merge", "page_merge", "handler", "cron", "values", "laps", "purge"]
    """The function and its types: see README.md. The default is `job`."""
    knows: list[OptionalField]
    """The optional fields of a `job` or `page_merge` in this version."""
    n_is_text: bool
    """In this version, the field `n` is a string."""
    parameters: bool
    """In Python, the fields are parameters, instead of one model."""
    keep_days: int
    """The default of that field of a `purge`."""
    remote: bool
    queue: str
    aliases: list[str]
    ignore_fields: list[str]
    retries: int
    backoff_ms: int
    timeout_ms: int
    lease_ms: int
    on_failure: str
    """A `handler` that stands earlier in the list."""
    limits: list[Limit]
    schedule: str
    if_overlapping: Literal["skip"]


class App(TypedDict):
    tasks: list[Task]
    name: NotRequired[str]
    version: NotRequired[str]


def job(n: int | str = 1, does: str = "", tenant: str = "acme", **more: object) -> Json:
    """Returns an input for a task of the kind `job`."""
    return {"tenant": tenant, "n": n, "does": does, "page": {"text": "one"}, **more}


def without_defaults(data: Json) -> Json:
    """Removes the optional fields that have their default, so that inputs of all versions can be compared."""
    page = {key: value for key, value in data["page"].items() if (key, value) != ("lang", "")}
    return {key: value for key, value in data.items() if (key, value) != ("dry_run", False)} | {"page": page}
