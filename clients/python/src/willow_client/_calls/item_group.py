"""Item groups: fan-out and fan-in."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Iterator
from typing import Any, cast

from .. import types as t
from .._explain import pairs
from .._transport.clock import now
from ..errors import UnfinishedError, WillowError, refusal
from .batcher import chunked
from .core import Core, log, with_base64
from .methods import R, Results, SubClient, both, milliseconds
from .retries import QUEUED_PAUSE, WAIT_PAUSE

CHUNK_ITEMS = 1000
"""The most items in one request."""

CHUNK_BYTES = 512 * 1024
"""The size of one request, unless a single item is larger. Many proxies reject more than 1 MiB."""

WAIT = 20.0
"""How long one request waits for the end of a group, in seconds."""


class ItemGroup(SubClient[R]):
    """The calls for one item group. `create`, `add` and `seal` can be repeated, for example by a retried job."""

    def __init__(self, core: Core, key_values: t.KeyValues) -> None:
        super().__init__(core.changed(is_stale=False))
        self.key_values = key_values
        """Its key values. An item waits for the group with `after=[{"group": group.key_values}]`."""

    @both
    async def create(self, *, on_failure: t.OnFailure | None = None, keep: float | None = None) -> t.ItemGroup:
        """Creates the group, unless it exists with the same settings.

        `on_failure` says what happens if a member is dead-lettered or cancelled. The default is `fail`. `keep` is how
        long the group and its results are kept after its last change, in seconds. The default is a day.
        """
        keep_ms = None if keep is None else milliseconds(keep)
        return await self._change("POST /v1/item-groups", on_failure=on_failure, keep_ms=keep_ms)

    @both
    async def add(self, queue: str, items: Iterable[t.NewItem], *, start: int = 0) -> int:
        """Enqueues any number of items as members, in several requests if need be.

        Those without a `group_index` are numbered by their position, from `start` on. So a repeated call adds nothing
        twice. Returns `start` plus the number of items: the `start` of the next call, or the `total` for `seal`.

        If an item is refused, this raises its error. Others may have been added: remove the cause, and repeat the call.
        """
        members = ({"group_index": index, **item, "group": self.key_values} for index, item in enumerate(items, start))
        for chunk in chunks(members):
            reply = await self._core.change("POST /v1/queues/{queue}/items/batch", queue, body={"items": chunk})
            for member, result in zip(chunk, reply["results"], strict=True):
                if "error" in result:
                    error = refusal(result["error"])
                    error.add_note(f"This is item {member['group_index']} of the group {pairs(self.key_values)}.")
                    raise error
            start += len(chunk)
        return start

    @both
    async def seal(self, total: int | None = None) -> t.ItemGroup:
        """Declares that the group has all its members. With `total`, it must have exactly so many."""
        return await self._change("POST /v1/item-groups/seal", total=total)

    @both
    async def get(self) -> t.ItemGroup:
        """Returns its state and its counts."""
        return await self._get(0)

    @both
    async def wait(self, timeout: float | None = None) -> t.ItemGroup:
        """Waits until the group has ended, and returns it. Its `state` is `done`, `failed` or `cancelled`.

        If it has not ended after `timeout`, in seconds, the error is a `TimeoutError`. By default, the wait has no end.
        """
        end = math.inf if timeout is None else now() + timeout
        group, pause = await self._get(0), 0.0
        trouble: WillowError | None = None
        while group["state"] not in ("done", "failed", "cancelled"):
            if now() >= end:
                raise UnfinishedError(progress_text(group)) from trouble
            await self._core.runtime.sleep(min(pause, end - now()))
            try:
                group, pause, trouble = await self._get(min(end - now(), WAIT)), WAIT_PAUSE, None
            except WillowError as error:
                # A server has answered before, so it may just restart.
                if not error.is_retryable:
                    raise
                if not trouble:
                    log.warning("the wait for the group %s keeps failing; retrying: %s", pairs(self.key_values), error)
                pause, trouble = QUEUED_PAUSE, error
        return group

    def results(self, *, result: t.WorkResult | None = None, page_size: int | None = None) -> Results[R, t.GroupMember]:
        """Returns its members with their `output`, by index. A loop over them reads one page after the other.

        With `result`, such as `dead`, only those that have ended in this way.
        """
        return Results(self, self._body(result=result, limit=page_size), "POST /v1/item-groups/results")

    @both
    async def cancel(self) -> t.ItemGroup:
        """Cancels its unfinished members, and those that are added later."""
        return await self._change("POST /v1/item-groups/cancel")

    @both
    async def retry(self) -> t.ItemGroup:
        """Runs its failed and cancelled members again, and the items that were dead-lettered because of the group."""
        return await self._change("POST /v1/item-groups/retry")

    @both
    async def delete(self) -> t.ItemGroup:
        """Deletes a group without unfinished members. Items that still wait for it fail."""
        return await self._change("POST /v1/item-groups/delete")

    async def _get(self, wait: float) -> t.ItemGroup:
        body = self._body(wait_ms=milliseconds(wait))
        core = self._core.untraced() if wait else self._core
        return cast(t.ItemGroup, await core.repeatable("POST /v1/item-groups/get", body=body))

    async def _change(self, operation: str, **fields: object) -> t.ItemGroup:
        return cast(t.ItemGroup, await self._core.change(operation, body=self._body(**fields)))

    def _body(self, **fields: object) -> Any:
        return {"key_values": self.key_values} | {name: value for name, value in fields.items() if value is not None}


def chunks(items: Iterable[dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    return chunked(map(with_base64, items), lambda item: len(json.dumps(item)), CHUNK_ITEMS, CHUNK_BYTES)


def progress_text(group: t.ItemGroup) -> str:
    counts = f"{group['done']:,} of {group['total']:,} done, {group['failed']:,} failed"
    advice = "" if group["sealed"] else "; it cannot end before you call seal()"
    return f"the item group {pairs(group['key_values'])} has not ended: {counts}{advice}"
