"""Maps the parameters and the return type of a function to the wire format."""

import contextlib
import copy
import dataclasses
import functools
import inspect
import types
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Annotated, Any, NamedTuple, NotRequired, Union, cast, get_args, get_origin, get_type_hints

from pydantic import BaseModel, RootModel
from typing_extensions import TypedDict, is_typeddict

from ._codec import Codec, InvalidInputError, InvalidResultError
from ._defaults import (
    MAX_TEXT,
    Gaps,
    can_copy,
    describe,
    describe_smallest,
    filled,
    is_mutable,
    is_whole_default,
    parent_of,
    paths_for,
    separate,
    with_whole,
)
from ._failure import Failure
from ._fields import Fields, has_path, keywords_of, with_keywords, without
from ._functions import Passed, accepts, as_passed, is_stub, keywords_in, wrapper_signature
from ._job import Attempt, Job


class Arguments(inspect.BoundArguments):
    given: Mapping[str, Any]
    """Without the defaults of the function."""


class PackedCall(dict[str, Any]):
    """An input in which a framework has packed the arguments of another function. It also marks the type of one."""

    keywords: Sequence[str] = ()
    defaults: Sequence[str] = ()
    """The fields that the caller has not passed."""


class UnknownFieldError(Exception):
    """Another version of the task has passed a field that this one would drop."""


class Encoded(NamedTuple):
    data: Any
    """What is sent: the arguments that the caller has passed, and the defaults of a stub."""
    fields: list[str] | None
    complete: Any
    """The data with the defaults of keys and of models."""
    arguments: Arguments
    """As the worker will see them."""
    other_data: Any
    """The data with the defaults if `data` lacks them, and vice versa. Earlier libraries send either form."""
    defaults: str | None
    """For a worker that has none of its own."""


class Signature:
    """That of a batch task describes one of its jobs."""

    def __init__(
        self,
        task: str,
        function: Callable[..., object],
        ignored: Sequence[str] = (),
        *,
        is_batch: bool = False,
        is_remote: bool = False,
    ) -> None:
        self._task = task
        self.is_stub = is_remote or is_stub(function)
        """Its defaults are also in the data, which is all that a Go worker of an earlier library reads."""
        hints = get_type_hints(function, include_extras=True)
        parameters = list(inspect.signature(function).parameters.values())
        first = hints.get(parameters[0].name) if parameters else None
        self.takes_job = (element(first) if is_batch else first) is Job
        parameters = parameters[self.takes_job :]
        if is_batch:
            hints = hints_of_one_job(task, parameters, hints)
        self._hints: dict[str, Any] = {}
        for parameter in parameters:
            hint = hints.get(parameter.name, Any)
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"the task {task} cannot take {parameter}; name each parameter, or take a list or dict")
            if hint is Job:
                raise TypeError(f"the task {task} must take `{parameter.name}: Job` as its first parameter")
            self._hints[parameter.name] = hint if parameter.default is parameter.empty else NotRequired[hint]
        self._signature = inspect.Signature(parameters)
        self._wrapper = wrapper_signature(function)
        self.names = list(self._hints)
        first = hints.get(self.names[0], Any) if self.names else None
        self.is_handler = first is Failure and len(self.names) == 1
        self._is_whole = is_batch or (len(self.names) == 1 and is_record(first))
        """Whether the only argument is the whole input."""
        self._has_parameters = not self._is_whole or PackedCall in get_args(first)
        """Whether the outer fields are parameters, so that an optional one has a default."""
        is_extended = len(self.names) > 1 and all(other.default is not other.empty for other in parameters[1:])
        self._former_fields = field_names(first) if is_extended else set()
        """The fields of the input before the task got optional parameters after its model."""
        is_root_model = isinstance(first, type) and issubclass(first, RootModel)
        self._is_root = self._is_whole and (is_root_model or not is_record(first))
        """Whether null is a value, instead of an input without fields."""
        self._input = self._codec(first if self._is_whole else cast(Any, TypedDict)("Arguments", self._hints))
        self.result = Codec(hints.get("return", Any), f"result of the task {task}", InvalidResultError)
        self.fields = Fields(self._input.shape, ignored)
        if read := set(ignored).intersection(self.fields.own):
            raise ValueError(f"the task {task} has the field {min(read)!r}; remove it from ignore_fields")

    def _codec(self, annotation: Any) -> Codec:
        return Codec(annotation, f"input of the task {self._task}", InvalidInputError)

    @functools.cached_property
    def schema(self) -> str:
        return f"py:{self._input.fingerprint}"

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object], keys: Iterable[str] = ()) -> Encoded:
        bound = self._bound(args, kwargs)
        if not self._is_whole:
            return self._encode(self._input, bound.arguments, self._defaults(keys, bound), kwargs)
        if bound.arguments:
            return self._encode(self._input, bound.arguments[self.names[0]], {}, kwargs)
        # Workers of earlier libraries need this default in the data.
        encoded = self._encode(self._input, self._signature.parameters[self.names[0]].default, {}, kwargs)
        return encoded._replace(fields=encoded.fields and [], defaults=with_whole(encoded.defaults, encoded.data))

    def encode_merge(self, args: Sequence[object], kwargs: Mapping[str, object]) -> Encoded:
        """Encodes the arguments of a merge that follow the results."""
        if not self.names:
            raise self._invalid("a merge gets the list of results as its first argument; add that parameter")
        further = dict(self._bound(([], *args), kwargs).arguments)
        del further[self.names[0]]
        if not further:
            defaults = describe({}, self._with_defaults({}, self.names[1:]), in_data=False)
            fitting = defaults if len(defaults or "") <= MAX_TEXT else None
            return Encoded(None, [], {}, self._bind({}, False), None, fitting)
        return self._encode(self._further, further, {}, kwargs)

    @functools.cached_property
    def _further(self) -> Codec:
        return self._codec(cast(Any, TypedDict)("Arguments", {name: self._hints[name] for name in self.names[1:]}))

    def _bound(self, args: Sequence[object], kwargs: Mapping[str, object]) -> inspect.BoundArguments:
        try:
            return self._signature.bind(*args, **kwargs)
        except TypeError as error:
            raise self._invalid(str(error)) from None

    def _defaults(self, keys: Iterable[str], bound: inspect.BoundArguments) -> dict[str, object]:
        parameters = self._signature.parameters
        return {key: parameters[key].default for key in keys if key in parameters and key not in bound.arguments}

    def _encode(self, codec: Codec, value: Any, defaults: dict[str, object], kwargs: Mapping[str, object]) -> Encoded:
        encoded = codec.encode_input(value)
        complete = codec.encode(value | defaults)[0] if defaults else encoded.complete
        fields = None if self.is_handler else self.fields.passed(encoded.passed)
        if fields and isinstance(value, PackedCall):
            fields = with_keywords([path for path in fields if path not in value.defaults], value.keywords)
        elif fields and (keywords := keywords_in(self._signature, kwargs)):
            # Any field can stand for the whole input.
            fields = with_keywords(fields, fields[:1] if self._is_whole else keywords)
        arguments = self._bind(encoded.received, self._is_whole)
        is_merge = codec is not self._input
        full = encoded.complete if self._is_whole else self._with_defaults(encoded.complete, self.names[is_merge:])
        # No library has sent the defaults of a merge in its data.
        in_data = self.is_stub and not is_merge
        text = describe(encoded.sent, full, in_data=in_data)
        if text and len(text) > MAX_TEXT:
            in_data, text = True, describe_smallest(encoded.sent, full)
        data, other = (full, encoded.sent) if in_data else (encoded.sent, full)
        return Encoded(data, fields, complete, arguments, other, text)

    def _with_defaults(self, passed: dict[str, Any], names: list[str]) -> dict[str, Any]:
        data = copy.deepcopy(self._encoded_defaults) | passed
        # The server compares the text of a repeated job, so the order matters.
        return {name: data[name] for name in names if name in data}

    @functools.cached_property
    def _encoded_defaults(self) -> dict[str, Any]:
        """A default that does not fit its type, such as `...`, is left to the worker."""
        defaults: dict[str, Any] = {}
        for name, parameter in self._signature.parameters.items():
            if parameter.default is not parameter.empty:
                codec = self._codec(cast(Any, TypedDict)("Arguments", {name: self._hints[name]}))
                # A validator can raise anything at a sentinel.
                with contextlib.suppress(Exception):
                    defaults |= codec.encode({name: parameter.default})[0]
        return defaults

    @functools.cached_property
    def _mutable_defaults(self) -> dict[str, Any]:
        """Each job gets its own copy of these, so that it never sees what another job has added."""
        defaults = {name: self._signature.parameters[name].default for name in self._encoded_defaults}
        return {name: default for name, default in defaults.items() if is_mutable(default) and can_copy(default)}

    def receive(self, attempt: Attempt) -> Arguments:
        """Decodes the input of a job, which another version of the task may have enqueued."""
        if self.is_handler and attempt.failure:
            return self._bind(attempt.failure, True)
        data, listed = attempt.data, attempt.fields
        is_merge = attempt.outputs is not None
        prefix = f"{self.names[0]}." if not is_merge and self._is_first_argument(data) else ""
        passed = [path for path in attempt.other_fields if has_path(data, path)] if listed is None else listed
        # A path with a suffix says something to the server only.
        passed = [path for path in passed if "#" not in path]
        for path in passed:
            if not self.fields.knows(prefix + path):
                raise UnknownFieldError(f"it does not know the field `{path}`")
        if is_merge:
            return self._receive_merge(attempt, None if listed is None else passed)
        is_omitted = bool(prefix or self._is_whole) and is_whole_default(data, attempt.defaults)
        if is_omitted and self.names[0] in self._encoded_defaults:
            return self._bind({}, False)
        data, gaps = separate(data, attempt.defaults)
        if prefix:
            data, gaps = {self.names[0]: data}, {(self.names[0], *path): value for path, value in gaps.items()}
        return self._complete(data, gaps, None if listed is None else [prefix + path for path in passed])

    def call_of(self, arguments: Arguments, attempt: Attempt) -> Passed:
        """Returns the arguments as the caller has passed them, which matters to a decorator."""
        if self._wrapper:
            keywords = keywords_of(attempt.fields)
            keywords = self.names if keywords and self._is_whole else keywords
            args, kwargs = as_passed(self._signature, arguments.given, keywords)
            if accepts(self._wrapper, [None] * self.takes_job + args, kwargs):
                return args, kwargs
        return list(arguments.args), arguments.kwargs

    def knows_results(self, outputs: list[object]) -> bool:
        """Whether this task, as a merge, drops no field of these results."""
        return not self.names or self.fields.knows_all(self._merge_input(outputs, None))

    def _receive_merge(self, attempt: Attempt, listed: list[str] | None) -> Arguments:
        """The list describes only the further arguments. The results are like a job without one."""
        results = self._merge_input(attempt.outputs, None)
        for other in attempt.other_fields:
            # Another version may have another name for the parameter that gets the results.
            name, _, rest = other.partition(".")
            path = f"{self.names[0]}.{rest}" if rest and name not in self.names and not self._is_whole else other
            if not self.fields.knows(path) and has_path(results, path):
                raise UnknownFieldError(f"it does not know the field `{path}`")
        data = self._merge_input(attempt.outputs, attempt.data)
        data, gaps = separate(data, attempt.defaults)
        return self._complete(data, gaps, None if self._is_whole else listed, f"{self.names[0]}.")

    def _merge_input(self, outputs: object, further: object) -> object:
        if not self.names:
            raise self._invalid("a merge gets the list of results as its first argument; add that parameter")
        return outputs if self._is_whole else {**(further if isinstance(further, dict) else {}), self.names[0]: outputs}

    def _complete(self, data: object, gaps: Gaps, listed: list[str] | None, unlisted: str | None = None) -> Arguments:
        """Decodes the data, with the producer's default for each gap that has none here."""
        used: Gaps = {}
        for locations in self._input.missing(data) if gaps else ():
            if path := next((path for each in locations for path in paths_for(data, each) if path in gaps), None):
                used[path] = gaps[path]
        try:
            value = self._decode(filled(data, used), listed, unlisted)
        except InvalidInputError:
            if len(used) == len(gaps):
                raise
            # A validator can hide which field is missing.
            return self._bind(self._decode(filled(data, gaps), listed, unlisted), self._is_whole)
        in_dicts = {
            path: default
            for path, default in gaps.items()
            if len(path) > 1 or not self._has_parameters
            if isinstance(parent := parent_of(value, path), dict) and path[-1] not in parent
        }
        if in_dicts:
            # The job is valid without them.
            with contextlib.suppress(InvalidInputError):
                value = self._decode(filled(data, used | in_dicts), listed, unlisted)
        return self._bind(value, self._is_whole)

    def _decode(self, data: object, listed: list[str] | None, unlisted: str | None) -> Any:
        """With the list of the fields that were passed, whatever else the data has is only a default of its sender.

        The list does not cover the paths that start with `unlisted`.
        """
        fields = self.fields
        if listed is None and not self._is_whole and isinstance(data, dict):
            if unknown := sorted(name for name in data.keys() - self.names if not fields.ignores(name)):
                raise self._invalid(
                    f"it has no parameter {', '.join(unknown)}; if that was removed, name it in ignore_fields="
                )

        def is_dropped(path: str, value: object) -> bool:
            if listed is None or fields.ignores(path) or (unlisted and path.startswith(unlisted)):
                return fields.ignores(path)
            return not fields.knows(path) or (value is None and path in fields.own and path not in listed)

        data = {} if data is None and not self._is_root else data
        try:
            return self._input.decode(data)
        except InvalidInputError:
            if (stripped := without(data, is_dropped)) == data:
                raise
            return self._input.decode(stripped)

    def _is_first_argument(self, data: object) -> bool:
        if not isinstance(data, dict):
            # In other languages, the input of a task can be a bare list or scalar.
            return data is not None and len(self.names) == 1 and not self._is_whole
        if not self._former_fields or self.names[0] in data:
            return False
        is_required = self._signature.parameters[self.names[0]].default is inspect.Parameter.empty
        return not self._former_fields.isdisjoint(data.keys() - self.names) if data else is_required

    def _bind(self, value: Any, is_whole: bool) -> Arguments:
        given: Any = {self.names[0]: value} if is_whole else value
        bound = Arguments(self._signature, given.copy())
        bound.given = given
        for name, default in self._mutable_defaults.items():
            if name not in given:
                bound.arguments[name] = copy.deepcopy(default)
        bound.apply_defaults()
        return bound

    def _invalid(self, reason: str) -> InvalidInputError:
        return InvalidInputError(f"invalid input of the task {self._task}: {reason}")


def hints_of_one_job(task: str, parameters: list[inspect.Parameter], hints: dict[str, Any]) -> dict[str, Any]:
    """Turns `(inputs: list[T]) -> list[R | Exception]` into `(inputs: T) -> R`."""
    if len(parameters) != 1 or (one := element(hints.get(parameters[0].name, list))) is None:
        raise TypeError(f"the batch task {task} must take one list of inputs, as in `pages: list[Page]`")
    results = [element(member) for member in members(hints.get("return", list)) if member is not type(None)]
    if None in results:
        raise TypeError(f"the batch task {task} must return None, or a list with one result for each input")
    kinds = [kind for result in results for kind in members(result) if not is_exception(kind)]
    if type(None) in members(hints.get("return")) or not kinds:
        kinds.append(None)
    return {parameters[0].name: one, "return": Union[tuple(kinds)]}  # noqa: UP007


def element(hint: Any) -> Any:
    """Returns the type of the elements of a list, or `None` for any other type."""
    return next(iter(get_args(hint)), Any) if (get_origin(hint) or hint) in (list, Sequence) else None


def members(hint: Any) -> tuple[Any, ...]:
    return get_args(hint) if get_origin(hint) in (Union, types.UnionType) else (hint,)


def is_exception(hint: Any) -> bool:
    return isinstance(hint, type) and issubclass(hint, BaseException)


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
