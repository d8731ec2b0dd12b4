"""Maps the parameters and the return type of a function to the wire format."""

import dataclasses
import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, NotRequired, cast, get_args, get_origin, get_type_hints

from pydantic import BaseModel, RootModel
from typing_extensions import TypedDict, is_typeddict

from ._codec import Codec, InvalidInputError, InvalidResultError
from ._job import Job

Arguments = inspect.BoundArguments


class Signature:
    def __init__(self, task: str, function: Callable[..., object]) -> None:
        self._task = task
        hints = get_type_hints(function, include_extras=True)
        parameters = list(inspect.signature(function).parameters.values())
        self.takes_job = bool(parameters) and hints.get(parameters[0].name) is Job
        parameters = parameters[self.takes_job :]
        fields: dict[str, Any] = {}
        for parameter in parameters:
            hint = hints.get(parameter.name, Any)
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"the task {task} cannot take {parameter}; name each parameter, or take a list or dict")
            if hint is Job:
                raise TypeError(f"the task {task} must take `{parameter.name}: Job` as its first parameter")
            fields[parameter.name] = hint if parameter.default is parameter.empty else NotRequired[hint]
        self._signature = inspect.Signature(parameters)
        self.names = list(fields)
        self._is_record = len(fields) == 1 and is_record(hints.get(self.names[0]))
        """Whether the only argument is the whole input."""
        whole = hints[self.names[0]] if self._is_record else cast(Any, TypedDict)("Arguments", fields)
        is_extended = len(fields) > 1 and all(other.default is not other.empty for other in parameters[1:])
        self._former_fields = field_names(hints.get(self.names[0])) if is_extended else set()
        """The fields of the input before the task got optional parameters after its model."""
        self._is_root = isinstance(whole, type) and issubclass(whole, RootModel)
        """Whether null is a value, instead of an input without fields."""
        self._input = Codec(whole, f"input of the task {task}", InvalidInputError)
        self.result = Codec(hints.get("return", Any), f"result of the task {task}", InvalidResultError)

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object]) -> tuple[Any, Arguments]:
        """Returns the data of the item, and the arguments as the worker will see them."""
        try:
            bound = self._signature.bind(*args, **kwargs)
        except TypeError as error:
            raise self._invalid(str(error)) from None
        bound.apply_defaults()
        data, value = self._input.encode(bound.arguments[self.names[0]] if self._is_record else bound.arguments)
        return data, self._bind(value)

    def decode(self, data: object) -> Arguments:
        if self._is_first_argument(data):
            data = {self.names[0]: data}
        if not self._is_record and isinstance(data, dict) and (unknown := data.keys() - self.names):
            raise self._invalid(
                f"it has no parameter {', '.join(sorted(unknown))}; "
                "deploy new parameters to workers first, and keep old ones while jobs use them"
            )
        return self._bind(self._input.decode({} if data is None and not self._is_root else data))

    def _is_first_argument(self, data: object) -> bool:
        if isinstance(data, dict):
            return not self._former_fields.isdisjoint(data.keys() - self.names) and self.names[0] not in data
        # In other languages, the input of a task can be a bare list or scalar.
        return data is not None and len(self.names) == 1 and not self._is_record

    def decode_outputs(self, outputs: list[object]) -> Arguments:
        """Decodes the input of a merge."""
        self.check_merge()
        return self.decode(outputs if self._is_record else {self.names[0]: outputs})

    def check_merge(self) -> None:
        try:
            self._signature.bind([])
        except TypeError:
            raise self._invalid("a merge gets one argument, the list of results; give the others defaults") from None

    def _bind(self, value: Any) -> Arguments:
        bound = self._signature.bind_partial()
        bound.arguments.update({self.names[0]: value} if self._is_record else value)
        bound.apply_defaults()
        return bound

    def _invalid(self, reason: str) -> InvalidInputError:
        return InvalidInputError(f"invalid input of the task {self._task}: {reason}")


def field_names(hint: Any) -> set[str]:
    """Returns those of a record, with their aliases."""
    if get_origin(hint) is Annotated:
        return field_names(get_args(hint)[0])
    kind = get_origin(hint) or hint
    if isinstance(kind, type) and issubclass(kind, BaseModel):
        return {*kind.model_fields, *(field.alias for field in kind.model_fields.values() if field.alias)}
    if dataclasses.is_dataclass(kind):
        return {field.name for field in dataclasses.fields(kind)}
    return set(kind.__annotations__) if is_typeddict(kind) else set()


def is_record(hint: Any) -> bool:
    if get_origin(hint) is Annotated:
        return is_record(get_args(hint)[0])
    kind = get_origin(hint) or hint
    is_model = isinstance(kind, type) and issubclass(kind, BaseModel)
    return is_model or dataclasses.is_dataclass(kind) or is_typeddict(kind)
