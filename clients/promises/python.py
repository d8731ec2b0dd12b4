"""Prints what the Python client offers, as `api/promises/python.txt` lists it.

The fields of the types in `willow_client.types` are those of the REST API, which has a list of its own.
"""

import inspect
import re
import typing
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import willow_client
from willow_client import _client, errors, tasks, testing, types
from willow_client._calls import api
from willow_client.tasks import _settings
from willow_client.tasks import testing as task_testing

PROTOCOLS = ["__aenter__", "__aiter__", "__await__", "__call__", "__enter__", "__iter__", "__next__"]

INTERNAL = {"core", "part", "app", "task", "map", "attempt"}
"""A constructor with one of these parameters is not for users."""


def main() -> None:
    named = {name: getattr(willow_client, name) for name in willow_client.__all__}
    # The calls of the API are parts of a client, such as `client.locks`. Users never construct them.
    named |= public(api) | {"Queue": _client.Queue} | public(errors)
    named |= {f"types.{name}": value for name, value in public(types).items()}
    named |= {f"testing.{name}": value for name, value in public(testing).items()}
    named |= {f"tasks.{name}": getattr(tasks, name) for name in tasks.__all__}
    named |= {f"tasks.testing.{name}": getattr(task_testing, name) for name in task_testing.__all__}
    for name, value in sorted(named.items()):
        describe(name, typing.get_origin(value) if inspect.isclass(typing.get_origin(value)) else value)


def public(module: ModuleType) -> dict[str, Any]:
    """What a module itself defines."""
    defined = {**vars(module), **dict.fromkeys(re.findall(r"^(\w+): TypeAlias", inspect.getsource(module), re.M))}
    return {
        name: getattr(module, name)
        for name in defined
        if not name.startswith("_")
        and (getattr(vars(module)[name], "__module__", None) == module.__name__ or defined[name] is None)
    }


def describe(name: str, value: Any) -> None:
    print(name)
    if inspect.isclass(value) and not typing.is_typeddict(value):
        show(f"has {attribute}" for attribute in attributes(value))
        # Only the client makes what belongs to it.
        if inspect.isfunction(value.__init__):
            names = inspect.signature(value.__init__).parameters
            show(parameters(value.__init__) if INTERNAL.isdisjoint(names) else iter(()))
        for method_name, method in methods(value):
            print(f"{name}.{method_name}")
            show(parameters(method))
    elif inspect.isfunction(value):
        show(parameters(value))


def show(parts: Iterator[str]) -> None:
    for part in sorted(set(parts)):
        print(f"    {part}")


def ours(value: type) -> list[type]:
    return [part for part in value.__mro__ if part.__module__.startswith("willow_client")]


def attributes(value: type) -> Iterator[str]:
    """Properties and fields, also those that only a method sets."""
    for part in ours(value):
        yield from re.findall(r"^ +self\.([a-z]\w*)(?:: .+)? = ", inspect.getsource(part), re.M)
        yield from (name for name in vars(part).get("__annotations__", {}) if not name.startswith("_"))
        yield from (name for name, member in vars(part).items() if name[0] != "_" and not unwrapped(member))


def methods(value: type) -> Iterator[tuple[str, Any]]:
    found: dict[str, Any] = {}
    for part in reversed(ours(value)):
        found |= {name: unwrapped(member) for name, member in vars(part).items() if unwrapped(member)}
    return ((name, method) for name, method in sorted(found.items()) if name[0] != "_" or name in PROTOCOLS)


def unwrapped(member: Any) -> Any:
    """The function behind a method, if it is one."""
    member = inspect.unwrap(getattr(member, "__func__", member))
    return member if inspect.isfunction(member) else None


def parameters(function: Any) -> Iterator[str]:
    kinds = inspect.Parameter
    for index, parameter in enumerate(inspect.signature(function).parameters.values()):
        if index == 0 and parameter.name in ("self", "cls"):
            continue
        verb = "needs" if parameter.default is kinds.empty else "takes"
        if parameter.kind == kinds.VAR_POSITIONAL:
            yield "takes any number of arguments"
        elif parameter.kind == kinds.VAR_KEYWORD:
            yield from fields(parameter.annotation)
        else:
            if parameter.kind != kinds.KEYWORD_ONLY:
                yield f"{verb} argument {index}"
            if parameter.kind != kinds.POSITIONAL_ONLY:
                yield f"{verb} {parameter.name}="


def fields(annotation: str) -> Iterator[str]:
    """The parameters in `**request: Unpack[t.AcquireRequest]`."""
    name = re.fullmatch(r"Unpack\[(?:t\.)?(\w+)\]", str(annotation))
    record = name and (vars(_settings) | vars(_client) | vars(types)).get(name[1])
    if record:
        for field, kind in record.__annotations__.items():
            is_optional = not record.__total__ or "NotRequired[" in str(kind)
            yield f"{'takes' if is_optional else 'needs'} {field}="
    else:
        yield "takes any fields"


if __name__ == "__main__":
    main()
