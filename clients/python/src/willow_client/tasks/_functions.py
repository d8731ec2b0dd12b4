"""Inspects the function of a task."""

import dis
import inspect
from collections.abc import Callable


def is_stub(function: Callable[..., object]) -> bool:
    """Whether the body uses none of its parameters, like that of a task which another program runs."""
    inner = inspect.unwrap(function)
    code = getattr(inner, "__code__", None)
    if code is None or not {"locals", "vars"}.isdisjoint(code.co_names):
        return False
    used = set(code.co_cellvars)
    for instruction in dis.get_instructions(code):
        if instruction.opcode in dis.haslocal:
            # Since Python 3.13, one instruction can name two variables.
            used.update(instruction.argval if isinstance(instruction.argval, tuple) else [instruction.argval])
    arguments = inspect.getargs(code)
    return used.isdisjoint([*arguments.args, arguments.varargs, arguments.varkw])
