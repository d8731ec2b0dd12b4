"""A value arrives as it was sent, between all pairs of languages, or its producer refuses it.

Values are given and compared as descriptions, which README.md defines.
"""

import itertools
import math
import struct
import uuid
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from random import Random

from harness.drivers import CommandError, Driver, Fleet
from harness.programs import LANGUAGES, Language
from harness.space import Space
from harness.spec import App, Json

CASES = 25
"""Random inputs for each pair, beside the extreme ones."""

SECOND_NS = 10**9
YEAR_S = 365 * 86_400

TIMESTAMP_NS: dict[Language, int] = {"typescript": 1_000_000, "python": 1000, "go": 1}
"""The resolution of each language. A coarser receiver gets a neighboring value."""

DURATION_NS: dict[Language, int] = TIMESTAMP_NS | {"typescript": 1}

OPTIONAL = ("number", "at", "wait", "day", "uuid", "decimal")

COMPARED_AS: dict[str, Callable[..., object]] = {"number": float, "decimal": Decimal, "tags": sorted, "counts": dict}

TEXTS = ["", "null", "1.0", "PT30S", "2026-03-01T12:30:00Z", "AQID", "a.b", '"\\\n\0', "<&>\u2028", "\ufeffé😀"]
"""Strings that look like another type, or need care in JSON."""

FLOATS = [0.0, 0.1, 2.0, 1e20, 1e21, 2.0**53 + 2, 2.0**63, -1.2345678901234567e19, 5e-324, 1.7976931348623157e308]

INTEGERS = [0, 1, -1, 2**53 - 1, 2**53, 2**53 + 1, 2**63 - 1, -(2**63)]

EXTREMES: list[tuple[Json, tuple[Language, ...]]] = [
    ({"number": "NaN"}, LANGUAGES),
    ({"number": "Infinity"}, LANGUAGES),
    ({"number": "-Infinity"}, LANGUAGES),
    ({"text": [0x61, 0xD83D]}, LANGUAGES),
    ({"integer": str(2**63)}, ("python", "typescript")),
    ({"integer": str(-(10**30) - 1)}, ("python", "typescript")),
    ({"wait": [1000 * YEAR_S, 0]}, ("python", "typescript")),
    ({"decimal": "1E+30"}, LANGUAGES),
    # The first and the last second of RFC 3339, and beyond.
    ({"at": [-62_135_596_800, 0, 0]}, LANGUAGES),
    ({"at": [253_402_300_799, 0, 0]}, LANGUAGES),
    ({"at": [253_402_300_800, 0, 0]}, ("typescript", "go")),
    # The offset of Amsterdam until 1937 has seconds, which RFC 3339 cannot express.
    ({"at": [-1_500_000_000, 0, 1172]}, ("python", "go")),
]
"""Values that a producer may refuse, and the languages that have them."""


class Generator:
    """Makes values that the producer's types can hold."""

    def __init__(self, random: Random, producer: Language) -> None:
        self._random, self._timestamp_ns, self._duration_ns = random, TIMESTAMP_NS[producer], DURATION_NS[producer]

    def values(self) -> Json:
        random = self._random
        values: Json = {
            "text": [ord(letter) for letter in self._text()],
            "integer": str(random.choice([*INTEGERS, *(random.randrange(-(2**63), 2**63) for _ in range(4))])),
            "blob": random.randbytes(random.randrange(8)).hex(),
            "tags": sorted({self._text() for _ in range(random.randrange(4))}),
            "waits": [self._duration() for _ in range(random.randrange(3))],
            "counts": list({self._text(): random.randrange(-9, 9) for _ in range(random.randrange(3))}.items()),
            "number": repr(self._float()),
            "at": self._timestamp(),
            "wait": self._duration(),
            "day": date.fromordinal(random.randint(1, date.max.toordinal())).isoformat(),
            "uuid": str(uuid.UUID(int=random.getrandbits(128), version=4)),
            "decimal": f"{random.randrange(-(10**25), 10**25)}.{random.randrange(1000):03}",
        }
        for name in random.sample(OPTIONAL, random.randrange(4)):
            values[name] = None
            if random.random() < 0.5:
                del values[name]
        return values

    def _text(self) -> str:
        ranges = [(0, 0x80), (0x80, 0xD800), (0xE000, 0x110000)]
        letters = (chr(self._random.randrange(*self._random.choice(ranges))) for _ in range(6))
        return self._random.choice([self._random.choice(TEXTS), "".join(letters)])

    def _float(self) -> float:
        [number] = struct.unpack("d", self._random.randbytes(8))
        return self._random.choice([self._random.choice(FLOATS), number if math.isfinite(number) else 0.5])

    def _fraction(self, resolution_ns: int) -> int:
        return self._random.choice([0, resolution_ns, self._random.randrange(0, SECOND_NS, resolution_ns)])

    def _timestamp(self) -> list[int]:
        seconds, offset = self._random.randrange(-200 * YEAR_S, 500 * YEAR_S), 900 * self._random.randrange(-48, 57)
        return [seconds, self._fraction(self._timestamp_ns), offset]

    def _duration(self) -> list[int]:
        bound = self._random.choice([1, 100, 86_400 * 3, 290 * YEAR_S])
        return [self._random.choice([0, 30, self._random.randrange(-bound, bound)]), self._fraction(self._duration_ns)]


def nanoseconds(parts: list[int]) -> int:
    return parts[0] * SECOND_NS + parts[1]


def differences(sent: Json, received: Json, receiver: Language) -> list[str]:
    def is_same_time(one: list[int], other: list[int], resolution_ns: int = DURATION_NS[receiver]) -> bool:
        return abs(nanoseconds(one) - nanoseconds(other)) < resolution_ns

    def is_equal(name: str) -> bool:
        one, other = sent.get(name), received.get(name)
        if one is None or other is None:
            return one is other
        if name == "waits":
            return len(one) == len(other) and all(map(is_same_time, one, other))
        if name in ("at", "wait"):
            return is_same_time(one, other, (TIMESTAMP_NS if name == "at" else DURATION_NS)[receiver])
        if convert := COMPARED_AS.get(name):
            return convert(one) == convert(other)
        return bool(one == other)

    names = sorted(sent.keys() | received.keys())
    return [f"{name}: {sent.get(name)} became {received.get(name)}" for name in names if not is_equal(name)]


def exceeds_type(values: Json, receiver: Language) -> bool:
    """Whether the receiver cannot hold a value, which the producer cannot know."""
    numbers = int(values["integer"]), nanoseconds(values.get("wait") or [0, 0])
    return receiver == "go" and not all(-(2**63) <= number < 2**63 for number in numbers)


class Pair:
    """A producer and a worker. The worker returns its input, so each value makes both trips."""

    def __init__(self, space: Space, workers: dict[Language, Driver], sender: Language, receiver: Language) -> None:
        self._space, self._producer, self._worker = space, workers[sender], workers[receiver]
        self._receiver: Language = receiver

    def faults(self, values: Json) -> list[str]:
        """Raises `CommandError` if the producer refuses the values."""
        task = self._receiver
        id = self._producer.enqueue(task, values)
        try:
            returned = self._producer.call("result", task=task, id=id)
        except CommandError as error:
            is_refused = self._space.job(id)["state"] == "dead" and not self._worker.runs_of(id)
            return [] if is_refused and exceeds_type(values, task) else [f"{values}: {error}"]
        arrived = differences(values, self._worker.wait_for_run(id)["input"], task)
        return arrived or [f"in the result, {fault}" for fault in differences(values, returned, task)]


def app(language: Language) -> App:
    return {"tasks": [{"name": one, "kind": "values", "retries": 0, "remote": one != language} for one in LANGUAGES]}


def test_values_arrive_equal_or_are_refused(
    fleet: Fleet, space: Space, seed: int, record_property: Callable[[str, int], None]
) -> None:
    workers = {language: fleet.worker(language, app(language)) for language in LANGUAGES}
    random, faults, sent, refused = Random(seed), list[str](), 0, 0
    for sender, receiver in itertools.product(LANGUAGES, repeat=2):
        pair, generator = Pair(space, workers, sender, receiver), Generator(random, sender)
        extremes = [extreme for extreme, languages in EXTREMES if sender in languages]
        for extreme in [Json()] * CASES + extremes:
            values = generator.values() | extreme
            try:
                faults += [f"{sender} to {receiver}: {fault}" for fault in pair.faults(values)]
                sent += 1
            except CommandError as error:
                refused += 1
                if not extreme or "invalid input" not in str(error):
                    faults.append(f"{sender} has refused {extreme or values}: {error}")
    assert not faults, "\n".join(faults)
    record_property("inputs that made a round trip", sent)
    record_property("inputs that the producer refused", refused)
