"""The clock of leases and retries."""

import time

# While a computer sleeps, most clocks of a program stand still, but the leases on the server end. On Linux, only
# CLOCK_BOOTTIME goes on. On macOS, CLOCK_MONOTONIC does, and on Windows `time.monotonic`.
CLOCK: int | None = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


def now() -> float:
    """Returns the seconds since a moment in the past, with those during which the computer slept."""
    return time.monotonic() if CLOCK is None else time.clock_gettime(CLOCK)
