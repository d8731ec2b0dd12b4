"""The input of a failure handler."""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Failure:
    """A job that has become a dead letter. A task whose only parameter has this type can be an `on_failure`."""

    id: str
    task: str
    queue: str
    keys: dict[str, Any] = field(default_factory=dict)
    reason: str = ""
    death: str = ""
    """The kind of cause, as the dead letter has it."""
    attempts: int = 0
    input: Any = None
    """The input as plain JSON. It is not validated, because that may be what has failed."""
