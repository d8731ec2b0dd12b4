"""Maps the arguments of a Django task to the input of its job: an object of JSON values, by parameter name.

`*args` and `**kwargs` are one field each. Annotations are ignored, as in all of Django's backends.
"""

import inspect
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Annotated, Any, NotRequired, cast

from pydantic import AfterValidator, JsonValue
from typing_extensions import TypedDict

from .._calls.core import log
from ..tasks._fields import keywords_of
from ..tasks._functions import Passed, accepts, as_passed, keywords_in, signature_of, wrapper_signature
from ..tasks._signature import PackedCall

Parameter = inspect.Parameter

ARGS, KWARGS = "*", "**"
"""The fields of a call that fits only the decorator of a task: all positional arguments, and the unknown keywords."""


class Parameters:
    def __init__(self, function: Callable[..., Any], *, takes_context: bool, keys: Collection[str]) -> None:
        self._name, self._context = function.__name__, [None] * takes_context
        parameters = list(signature_of(function).parameters.values())
        if takes_context and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
            del parameters[0]
        self._signature, self._wrapper = inspect.Signature(parameters), wrapper_signature(function)
        self._rest = next((each.name for each in parameters if each.kind is each.VAR_KEYWORD), None)
        self._named = [each.name for each in parameters if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)]
        self.annotations = [each.annotation for each in parameters]
        self.input_type = self._input_type({each.name: field_type(each) for each in parameters})
        self._key_defaults = {
            each.name: each.default for each in parameters if each.name in keys and each.default is not each.empty
        }
        """A key needs a value, also if the caller has left its argument out."""
        self._keys, self._has_warned = keys, False

    def _input_type(self, fields: dict[str, Any]) -> Any:
        exact = cast(Any, TypedDict)("Arguments", fields)
        if not self._wrapper:
            return exact

        def check_required(data: dict[str, Any]) -> dict[str, Any]:
            if ARGS not in data and (missing := exact.__required_keys__ - data.keys()):
                raise ValueError(f"the argument {min(missing)} is missing")
            return data

        # The name makes the schema change with the required parameters.
        check_required.__name__ = f"requires {sorted(exact.__required_keys__)}"
        fields = fields | {ARGS: list[JsonValue], KWARGS: dict[str, JsonValue]}
        return Annotated[cast(Any, TypedDict)("Arguments", fields, total=False), AfterValidator(check_required)]

    def _fits_wrapper(self, args: Sequence[object], kwargs: Mapping[str, object]) -> bool:
        return self._wrapper is not None and accepts(self._wrapper, [*self._context, *args], kwargs)

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object]) -> PackedCall:
        try:
            bound = self._signature.bind(*args, **kwargs).arguments
            # Only `*args` is a tuple, because Django has normalized the values.
            passed = {name: list(value) if isinstance(value, tuple) else value for name, value in bound.items()}
            defaults = self._key_defaults
            if self._wrapper and args and not self._has_warned:
                self._warn_of_guessed_keys(self._wrapper, args, kwargs, bound)
        except TypeError as error:
            if not self._fits_wrapper(args, kwargs):
                raise TypeError(f"invalid arguments of the task {self._name}: {error}") from None
            passed = {name: value for name, value in kwargs.items() if name in self._named}
            passed |= {ARGS: list(args), KWARGS: {name: kwargs[name] for name in kwargs if name not in passed}}
            # Only the decorator knows whether a positional argument is a key.
            defaults = {
                name: value
                for name, value in self._key_defaults.items()
                if not args or self._signature.parameters[name].kind is Parameter.KEYWORD_ONLY
            }
        call = PackedCall(defaults | passed)
        call.keywords, call.defaults = keywords_in(self._signature, kwargs), list(defaults.keys() - passed.keys())
        return call

    def _warn_of_guessed_keys(
        self, wrapper: inspect.Signature, args: Sequence[object], kwargs: Mapping[str, object], bound: Mapping[str, Any]
    ) -> None:
        """Warns if a key has another value in case the decorator supplies the first argument. Only it knows that."""
        declared = list(wrapper.parameters)[len(self._context) :]
        if declared[: len(args)] == list(self._signature.parameters)[: len(args)]:
            return
        if not accepts(self._signature, [None, *args], kwargs):
            return
        shifted = self._signature.bind(None, *args, **kwargs).arguments
        if guessed := sorted(key for key in self._keys if shifted.get(key) != bound.get(key)):
            self._has_warned = True
            log.warning(
                "the task %s has a decorator, so its key %r is guessed from the position of the arguments; if the "
                "decorator supplies one, the job escapes its limits, so pass the key by keyword",
                *(self._name, guessed[0]),
            )

    def decode(self, data: Mapping[str, Any], listed: Sequence[str] | None = None) -> Passed:
        """Returns the arguments as they were passed, as far as the job's list of fields tells."""
        values = self._values(data)
        for name, default in self._key_defaults.items():
            if listed is not None and name not in listed and name in values and values[name] == default:
                del values[name]
        if ARGS in data:
            return list(data[ARGS]), values | data.get(KWARGS, {})
        return as_passed(self._signature, values, [*keywords_of(listed), *(values.keys() - data.keys())])

    def for_function(self, data: Mapping[str, Any], listed: Sequence[str] | None) -> Passed:
        """Like `decode`, unless a wrapper has other names than its function, or lacks its defaults."""
        passed = self.decode(data, listed)
        return passed if not self._wrapper or self._fits_wrapper(*passed) else self.with_defaults(data)

    def with_defaults(self, data: Mapping[str, Any]) -> Passed:
        if ARGS in data:
            return self.decode(data)
        bound = self._signature.bind_partial()
        bound.arguments.update(self._values(data))
        bound.apply_defaults()
        return list(bound.args), bound.kwargs

    def _values(self, data: Mapping[str, Any]) -> dict[str, Any]:
        values = {name: data[name] for name in self._signature.parameters if name in data}
        if self._rest and self._rest in data:
            # An earlier version may have taken as a further keyword what is a parameter now.
            rest = values[self._rest] = dict(data[self._rest])
            values |= {name: rest.pop(name) for name in self._named if name in rest}
        return values


def field_type(parameter: Parameter) -> Any:
    if parameter.kind is Parameter.VAR_POSITIONAL:
        return NotRequired[list[JsonValue]]
    if parameter.kind is Parameter.VAR_KEYWORD:
        return NotRequired[dict[str, JsonValue]]
    return JsonValue if parameter.default is Parameter.empty else NotRequired[JsonValue]
