"""Maps the arguments of a Django task to the input of its job: an object of JSON values, by parameter name.

`*args` and `**kwargs` are one field each. Annotations are ignored, as in all of Django's backends.
"""

import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NotRequired, cast

from pydantic import JsonValue
from typing_extensions import TypedDict

Parameter = inspect.Parameter


class Parameters:
    def __init__(self, function: Callable[..., Any], *, takes_context: bool, keys: Iterable[str]) -> None:
        self._name = function.__name__
        parameters = list(inspect.signature(function).parameters.values())[takes_context:]
        self._signature = inspect.Signature(parameters)
        self._rest = next((each.name for each in parameters if each.kind is each.VAR_KEYWORD), None)
        self.names = [each.name for each in parameters]
        self.input_type = cast(Any, TypedDict)("Arguments", {each.name: field_type(each) for each in parameters})
        self.key_defaults = {
            each.name: each.default for each in parameters if each.name in keys and each.default is not each.empty
        }
        """A key needs a value, also if the caller has left its argument out."""

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object]) -> dict[str, Any]:
        try:
            passed = self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise TypeError(f"invalid arguments of the task {self._name}: {error}") from None
        # Only `*args` is a tuple, because Django has normalized the values.
        return self.key_defaults | {
            name: list(value) if isinstance(value, tuple) else value for name, value in passed.items()
        }

    def decode(self, data: Mapping[str, Any], *, with_defaults: bool) -> tuple[list[Any], dict[str, Any]]:
        """Returns positional and keyword arguments."""
        bound = self._signature.bind_partial()
        bound.arguments.update({name: data[name] for name in self.names if name in data})
        if self._rest and self._rest in data:
            # An earlier version may have taken as a further keyword what is a parameter now.
            rest = bound.arguments[self._rest] = dict(data[self._rest])
            for name, parameter in self._signature.parameters.items():
                if name in rest and parameter.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY):
                    bound.arguments[name] = rest.pop(name)
        if with_defaults:
            bound.apply_defaults()
        return list(bound.args), bound.kwargs


def field_type(parameter: Parameter) -> Any:
    if parameter.kind is Parameter.VAR_POSITIONAL:
        return NotRequired[list[JsonValue]]
    if parameter.kind is Parameter.VAR_KEYWORD:
        return NotRequired[dict[str, JsonValue]]
    return JsonValue if parameter.default is Parameter.empty else NotRequired[JsonValue]
