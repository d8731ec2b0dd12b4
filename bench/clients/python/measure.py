"""The measurements that all libraries share. CPU time includes all threads of the process."""

import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

THREADS = 8
TIMEOUT = 300


@dataclass
class Result:
    per_second: float
    cpu_ms_per_call: float


class Stopwatch:
    def __init__(self) -> None:
        self._wall, self._cpu = time.perf_counter(), time.process_time()

    def result(self, count: int, calls_each: int = 1) -> Result:
        wall, cpu = time.perf_counter() - self._wall, time.process_time() - self._cpu
        return Result(count / wall, 1000 * cpu / (count * calls_each))


def repeat(operation: Callable[[int], object], warm_up: int, count: int, calls_each: int = 1) -> Result:
    for number in range(warm_up):
        operation(number)
    stopwatch = Stopwatch()
    for number in range(count):
        operation(number)
    return stopwatch.result(count, calls_each)


class Tally:
    """Times a worker from the last job of its warm-up to the last of all, so its start and shutdown do not count."""

    def __init__(self, warm_up: int, count: int) -> None:
        self._warm_up, self._count, self.total = warm_up, count, warm_up + count
        self._positions = itertools.count(1)
        self._numbers: list[int] = []
        self._done = threading.Event()

    def note(self, number: int) -> None:
        self._numbers.append(number)
        position = next(self._positions)
        if position == self._warm_up:
            self._stopwatch = Stopwatch()
        elif position == self.total:
            self._result = self._stopwatch.result(self._count)
            self._done.set()

    def wait(self) -> None:
        self._done.wait(TIMEOUT)

    def result(self) -> Result:
        expect("executions", len(self._numbers), self.total)
        expect("distinct jobs", len(set(self._numbers)), self.total)
        return self._result


def expect(what: str, found: object, expected: int) -> None:
    if found != expected:
        raise SystemExit(f"the measurement is invalid: {found} {what} instead of {expected}")
