"""Checks reported usage at once. The server would reject the whole settlement for it, after the work is done."""

import re
from collections.abc import Mapping

MAX_UNITS = 8
MAX_AMOUNT = 10**12
UNIT = re.compile(r"[A-Za-z0-9_./-]{1,64}")


def with_usage(before: Mapping[str, int], reported: Mapping[str, int]) -> dict[str, int]:
    """Returns the usage after a report."""
    for unit, amount in reported.items():
        if not UNIT.fullmatch(unit):
            raise ValueError(f"the unit {unit!r} is not valid; use 1 to 64 ASCII letters, digits, _, -, . or /")
        if not isinstance(amount, int) or isinstance(amount, bool) or not 0 <= amount <= MAX_AMOUNT:
            raise ValueError(f"the usage {unit}={amount!r} is not valid; give an integer from 0 to 10^12")
    used = {**before, **reported}
    if len(used.keys() - {"weight"}) > MAX_UNITS:
        raise ValueError(f"the usage has too many units; report at most {MAX_UNITS}")
    return used
