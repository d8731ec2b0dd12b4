"""The fields of an input as dotted paths, by which two versions of a task find out whether they agree."""

import collections
import functools
import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from ._shapes import Shape

MAX_DEPTH = 4
MAX_FIELDS = 256

CACHED_PATHS = 1024


class Fields:
    """The fields that one version of a task knows. Arrays are transparent: `pages.lang` is a field of each page."""

    def __init__(self, shape: Shape, ignored: Sequence[str]) -> None:
        self._shape, self._ignored = shape.through_arrays(), ignored
        self.own = sorted(itertools.islice(paths(self._shape), max(MAX_FIELDS - len(ignored), 0)))
        is_untyped = self._shape.is_open and not self.own
        self.declared = None if is_untyped else sorted({*self.own, *ignored})
        self.knows = functools.lru_cache(CACHED_PATHS)(self._knows)

    def _knows(self, path: str) -> bool:
        """Whether the task reads this field, or has chosen to ignore it."""
        shape = self._shape
        for name in path.split("."):
            fields = shape.fields()
            if name not in fields:
                return shape.is_open or self.ignores(path)
            shape = fields[name].through_arrays()
        return True

    def knows_all(self, data: object, prefix: str = "") -> bool:
        """Whether the task knows each field of the data that another version could declare."""
        if isinstance(data, list):
            return all(self.knows_all(item, prefix) for item in data)
        return not isinstance(data, dict) or all(
            self.knows_all(part, f"{prefix}{name}.") if prefix + name in self.own else self.knows(prefix + name)
            for name, part in data.items()
        )

    def ignores(self, path: str) -> bool:
        return any(f"{path}.".startswith(f"{ignored}.") for ignored in self._ignored)

    def passed(self, data: object) -> list[str] | None:
        """Returns the fields that occur in the data, unless the task is untyped."""
        return None if self.declared is None else [path for path in self.own if has_path(data, path)]


def with_keywords(listed: list[str], keywords: Sequence[str]) -> list[str]:
    """Lists a field a second time to say that it was passed by keyword.

    Other workers take the list as a set. A path with a suffix would keep the job from those that do not register.
    """
    return [*listed, *(name for name in keywords if name in listed)][:MAX_FIELDS]


def keywords_of(listed: Sequence[str] | None) -> list[str]:
    return [name for name, count in collections.Counter(reversed(listed or ())).items() if count > 1][::-1]


def paths(root: Shape) -> Iterator[str]:
    """Yields the outer fields first, so that a cut loses only the deepest."""
    level = [("", root)]
    for _ in range(MAX_DEPTH):
        parents, level = level, []
        for prefix, shape in parents:
            for name, field in sorted(shape.fields().items()):
                # A path cannot express these names.
                if name and "." not in name and "#" not in name:
                    yield prefix + name
                    level.append((f"{prefix}{name}.", field.through_arrays()))


def has_path(data: object, path: str) -> bool:
    if isinstance(data, list):
        return any(has_path(item, path) for item in data)
    name, _, rest = path.partition(".")
    return isinstance(data, dict) and name in data and (not rest or has_path(data[name], rest))


def without(data: object, is_dropped: Callable[[str, object], bool], prefix: str = "") -> Any:
    """Copies JSON without the fields that `is_dropped` selects by their path and value."""
    if isinstance(data, list):
        return [without(item, is_dropped, prefix) for item in data]
    if not isinstance(data, dict):
        return data
    kept = {name: part for name, part in data.items() if not is_dropped(prefix + name, part)}
    return {name: without(part, is_dropped, f"{prefix}{name}.") for name, part in kept.items()}
