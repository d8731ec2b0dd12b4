"""Turns what the function of a worker has returned or raised into a settlement."""

from __future__ import annotations

from typing import Any

from .._calls.methods import milliseconds
from .._leases.overload import Signal
from ..types import Settlement
from .failures import (
    MAX_HISTORY_TRACEBACK,
    MAX_TRACEBACK,
    is_duration,
    message,
    reason,
    traceback_of,
    truncate_middle,
    truncated,
)
from .item import Item
from .outcomes import OUTCOMES, TIMED_OUT, Again, GiveUp, Release, Retry, Snooze, unwrapped
from .outputs import as_output
from .returns import result_error
from .settling import SettleContext, output_error


def returned(item: Item[Any], result: object, owner: SettleContext) -> Settlement:
    """Returns the settlement of an item whose function has returned this."""
    if item._snooze:
        return raised(item, item._snooze)
    if isinstance(result, OUTCOMES):
        return raised(item, result)
    if item._signal:
        return raised(item, item._signal)
    if result is None:
        return item._settlement("ack")
    if result is Again:
        return raised(item, TypeError("the function returned the class Again; write `return Again(…)`"))
    if mistake := result_error(result):
        return raised(item, mistake)
    end = item._settlement("ack")
    if isinstance(result, Again):
        if not is_duration(result.seconds):
            return raised(item, ValueError(f"Again({result.seconds!r}) is not valid; give a finite number of seconds"))
        end["again_in_ms"] = milliseconds(result.seconds)
    else:
        try:
            end["output"] = as_output(result)
        except Exception as error:
            owner.warn_of_output(item, error)
            end["output"] = output_error(error)
    return end


def raised(item: Item[Any], error: BaseException) -> Settlement:
    """Returns the settlement of an item whose function has raised this."""
    end, error = item._settlement("nack"), unwrapped(error)
    if signal := error if isinstance(error, Signal) else item._signal:
        end.update(signal._fields())
    # Read once, because the time can run out between two checks.
    is_lost = item.is_lost
    if item._has_timed_out:
        # The worker notices a timeout just before the server does. A release would let the item hang again for free.
        end["reason"] = TIMED_OUT
    elif signal and (error is signal or not isinstance(error, OUTCOMES)):
        end["action"] = "snooze"
    elif isinstance(error, Snooze):
        if error.pause_key is not None and error.pause_key not in item.key_values:
            keys = ", ".join(item.key_values)
            return raised(item, ValueError(f"pause_key={error.pause_key!r} is no key of the item; use one of: {keys}"))
        end["action"], end["delay_ms"] = "snooze", milliseconds(error.seconds)
        if error.pause_key is not None:
            end["pause_key"] = error.pause_key
    elif isinstance(error, Release) or is_lost:
        # Work that was interrupted has not failed.
        end["action"] = "release"
    elif isinstance(error, GiveUp):
        end["reason"], end["give_up"] = truncated(message(error) or "GiveUp"), True
    elif isinstance(error, Retry) and is_duration(error.seconds):
        end["reason"], end["delay_ms"] = truncated(message(error)), milliseconds(error.seconds)
    else:
        text = traceback_of(error)
        end["reason"] = truncated(reason(error))
        end["traceback"] = truncate_middle(text, MAX_TRACEBACK)
        end["output"] = truncate_middle(text, MAX_HISTORY_TRACEBACK)
        item._warn("the work on the item %s has failed (%s)", error=error)
    return end
