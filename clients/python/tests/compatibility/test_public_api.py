"""Compares the public API with that of each release, with griffe: see `api_baseline.py`.

griffe compares names, kinds, bases, parameters and defaults, but not types or the values of constants.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import api_baseline
import griffe
import pytest

INTERNAL = {"core", "part", "app", "task", "map", "attempt"}
"""A constructor with one of these parameters is not for users, as in clients/promises/python.py."""

ANSI_STYLE = re.compile(r"\x1b\[\d+m")


@pytest.mark.parametrize("commit", api_baseline.commits())
def test_the_public_api_has_no_breaking_change(commit: str, tmp_path: Path) -> None:
    api_baseline.unpack(commit, tmp_path)
    assert breaking_changes(tmp_path, api_baseline.SOURCE) == []


def test_breaking_changes_are_found(tmp_path: Path) -> None:
    api_baseline.unpack("4a30eaf4", tmp_path / "old")
    api_baseline.unpack("4a30eaf4", tmp_path / "new")
    planted = [
        ("__init__.py", "import outside, ", "import ", "outside: Public object was removed"),
        ("errors.py", "Error(WillowError, TimeoutError)", "Error(WillowError)", "UnfinishedError: Base class"),
        ("types.py", "class LockTotals(", "class Other(", "LockTotals: Public object was removed"),
        ("_client.py", "shared: bool=False", "shared: bool=True", "lock(shared): Parameter default was changed"),
        ("_client.py", "self.dead_letters =", "self.other =", "Queue.dead_letters: Public object was removed"),
        ("_leases.py", "def token(", "def other(", "Lock.token: Public object was removed"),
        ("_api.py", "def downgrade(", "def other(", "Locks.downgrade: Public object was removed"),
        ("tasks/_handles.py", "def acancel(", "def other(", "Handle.acancel: Public object was removed"),
    ]
    for module, old, new, _ in planted:
        path = tmp_path / "new/willow_client" / module
        assert old in path.read_text("utf-8"), old
        path.write_text(path.read_text("utf-8").replace(old, new), "utf-8")
    found = "\n".join(breaking_changes(tmp_path / "old", tmp_path / "new"))
    assert [message for *_, message in planted if message not in found] == [], found


def breaking_changes(old: Path, new: Path) -> list[str]:
    found = set()
    for before, after in counterparts(load(old), load(new), set()):
        for breakage in griffe.find_breaking_changes(before, after):
            if affects_users(breakage):
                found.add(ANSI_STYLE.sub("", breakage.explain()))
    return sorted(found)


def load(source: Path) -> griffe.Object:
    extensions = griffe.load_extensions(AttributesOfMethods())
    package = griffe.load("willow_client", search_paths=[source], extensions=extensions, allow_inspection=False)
    assert isinstance(package, griffe.Module) and package.filepath == source / "willow_client/__init__.py"
    return package


class AttributesOfMethods(griffe.Extension):
    """Adds attributes such as `client.locks`, which a method other than `__init__` sets."""

    def on_class_members(self, *, node: Any, cls: griffe.Class, **_: Any) -> None:
        for statement in ast.walk(node):
            for name in api_baseline.public_attributes(statement):
                if name not in cls.members and isinstance(statement, ast.Assign | ast.AnnAssign):
                    value = griffe.safe_get_expression(statement.value, parent=cls, parse_strings=False)
                    cls.set_member(name, griffe.Attribute(name, value=value, lineno=statement.lineno))


def counterparts(
    old: griffe.Object, new: griffe.Object, seen: set[tuple[str, str]]
) -> Iterator[tuple[griffe.Object, griffe.Object]]:
    """Pairs the modules and classes that users can reach. griffe alone would miss the classes in private modules
    behind `Lock = Lock[Threads]`, `client.locks` and `client.queue(…)`.
    """
    if (old.path, new.path) in seen:
        return
    seen.add((old.path, new.path))
    yield old, new
    members = new.all_members
    for name, member in old.all_members.items():
        if member.is_public and name in members and (before := target(member)) and (after := target(members[name])):
            yield from counterparts(before, after, seen)


def target(member: griffe.Object | griffe.Alias) -> griffe.Object | None:
    """Returns the module or class of this package that a member is, holds or returns."""
    try:
        found = member.final_target if isinstance(member, griffe.Alias) else member
    except griffe.AliasResolutionError:
        return None
    if isinstance(found, griffe.Function):
        return class_in(found.returns, found)
    if isinstance(found, griffe.Attribute):
        return class_in(found.annotation, found) or class_in(found.value, found)
    return found


def class_in(expression: str | griffe.Expr | None, scope: griffe.Object) -> griffe.Class | None:
    """Returns the class in `Queue`, `Queue[R]` or `Queue[R](core)`, if it belongs to this package."""
    if isinstance(expression, griffe.ExprCall):
        return class_in(expression.function, scope)
    if not isinstance(expression, griffe.Expr) or not expression.canonical_path.startswith("willow_client."):
        return None
    try:
        found = scope.modules_collection[expression.canonical_path]
        found = found.final_target if found.is_alias else found
    except (KeyError, griffe.AliasResolutionError):
        return None
    return found if isinstance(found, griffe.Class) else None


def affects_users(breakage: griffe.Breakage) -> bool:
    changed = breakage.obj
    if isinstance(breakage, griffe.ClassRemovedBaseBreakage):
        # A base in a private module may move or change its name. Its members are compared as inherited ones.
        return not re.match(r"willow_client\._", breakage.old_value[0].canonical_path)
    if isinstance(changed, griffe.Function) and changed.name == "__init__":
        return INTERNAL.isdisjoint(parameter.name for parameter in changed.parameters)
    return True
