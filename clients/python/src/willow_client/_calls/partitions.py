"""Finds the leader of a call's partition, as clients/POLICY.md specifies. A wrong guess costs only a hop."""

from __future__ import annotations

import bisect
import functools
from typing import Any

from .._transport.clock import now
from ..types import PartitionMap

REFRESH_SOON = 1.0
"""The delay of the first refresh, and of one after a failure, in seconds. Short-lived programs need no map."""
REFRESH = 10.0
REFRESH_UNPARTITIONED = 60.0
REFRESH_TIMEOUT = 5.0

MASK = 0xFFFF_FFFF


class Routing:
    """What a client knows about the partitions of one space."""

    def __init__(self) -> None:
        self.map: LeaderMap | None = None
        self.refresh_at = now() + REFRESH_SOON

    def claim_refresh(self) -> bool:
        """Returns whether the caller has to start a refresh."""
        if is_due := self.refresh_at <= now():
            self.refresh_at = now() + REFRESH
        return is_due

    def refresh_soon(self) -> None:
        if self.map:
            self.refresh_at = min(self.refresh_at, now() + REFRESH_SOON)

    def clear(self) -> None:
        self.map, self.refresh_at = None, now() + REFRESH_UNPARTITIONED


class LeaderMap:
    """The leader of each hash, if it is one of the client's servers."""

    def __init__(self, reply: PartitionMap, servers: list[str]) -> None:
        urls = {partition["index"]: partition.get("leader_url", "").rstrip("/") for partition in reply["partitions"]}
        known = {index: url for index, url in urls.items() if url in servers}
        self.key = reply["key"]
        self._firsts = [range["first"] for range in reply["ranges"]]
        self._leaders = [None, *(known.get(range["partition"]) for range in reply["ranges"])]

    def leader(self, hash: int | None) -> str | None:
        return None if hash is None else self._leaders[bisect.bisect_right(self._firsts, hash)]


def hash_of_call(key: str, operation: str, arguments: tuple[object, ...], body: Any, request_id: str) -> int | None:
    try:
        if "/items/{item}" in operation:
            return hash_in_id(str(arguments[1]))
        if operation.endswith("/dequeue"):
            value = (body.get("query") or {}).get("where", {}).get(key, {}).get("eq")
            # Workers for all values are spread over the leaders.
            return hash_of_value(body.get("request_id", request_id) if value is None else value)
        for entry in body.get("entries", ()):
            if key in entry["key_values"]:
                return hash_of_value(entry["key_values"][key])
        subject = (body.get("items") or body.get("locks") or [body])[0]
        if "key_values" in subject:
            return hash_of_value(subject["key_values"][key])
        return hash_in_id(subject.get("item") or subject.get("session") or subject["hold"])
    except (AttributeError, LookupError, TypeError, ValueError):
        # The call names no value. If it is invalid, the server says why.
        return None


def hash_in_id(id: str) -> int:
    """Returns bytes 9 to 12 of the id of an item, a hold or a session."""
    return int(id[21:23] + id[24:30], 16)


def hash_of_value(value: object) -> int | None:
    if isinstance(value, dict):
        (value,) = value.values()
    if isinstance(value, str):
        return hash_of_text("s" + value)
    return hash_of_text(f"n{value}") if type(value) is int else None


@functools.lru_cache(maxsize=1024)
def hash_of_text(text: str) -> int:
    """FNV-1a, then the finalizer of MurmurHash3."""
    hash = 0x811C_9DC5
    for byte in text.encode():
        hash = (hash ^ byte) * 0x0100_0193 & MASK
    hash = (hash ^ hash >> 16) * 0x85EB_CA6B & MASK
    hash = (hash ^ hash >> 13) * 0xC2B2_AE35 & MASK
    return hash ^ hash >> 16
