"""Fan-out and fan-in."""

from collections.abc import Iterator

import pytest

from willow_client import AsyncClient, Client, GiveUp, Item, RefusedError, testing
from willow_client.types import NewItem


def pages(start: int, end: int) -> Iterator[NewItem]:
    return ({"key_values": {"tenant": "acme"}, "data": number} for number in range(start, end))


def test_a_repeated_fan_out_is_merged_in_another_queue(direct: Client) -> None:
    group = direct.item_group({"doc": 7})
    for _ in range(2):
        group.create(keep=3600)
        start = group.add("jobs", pages(0, 1100))
        assert group.seal(group.add("jobs", pages(1100, 1200), start=start))["total"] == 1200
    direct.queues.create(name="merges")
    merged = direct.queue("merges").enqueue(key_values={"doc": 7}, after=[{"group": group.key_values}])

    @direct.worker("merges")
    def merge(item: Item) -> object:
        return [member["output"] for member in direct.item_group(item.after_groups[0]).results()]

    work = direct.work_batches("jobs", size=400)(lambda items: [[i.data, i.group_index, i.group] for i in items])
    direct.workers(merge, work).run(until_empty=True)
    assert merged.result(60) == [[number, number, {"doc": 7}] for number in range(1200)]
    assert [found["state"] for found in direct.item_groups.find()] == ["done"]


def test_a_failed_group_is_retried(direct: Client) -> None:
    group = direct.item_group({"doc": 7})
    group.create()
    group.seal(group.add("jobs", pages(0, 3)))
    direct.worker("jobs")(lambda item: GiveUp("torn") if item.data == 1 else "ok").run(until_empty=True)
    assert group.wait(60)["state"] == "failed"
    assert [(member["index"], member["reason"]) for member in group.results(result="dead")] == [(1, "torn")]
    group.retry()
    testing.wait_until(lambda: group.get()["pending"] == 1, "the retry")
    direct.worker("jobs")(lambda _: "mended").run(until_empty=True)
    assert group.wait()["state"] == "done"
    assert [member["output"] for member in group.results()] == ["ok", "mended", "ok"]


def test_a_refused_member_is_an_error(direct: Client) -> None:
    group = direct.item_group({"doc": 7})
    with pytest.raises(RefusedError, match="ITEM_GROUP_NOT_FOUND"):
        group.add("jobs", pages(0, 1))
    group.create()
    group.add("jobs", pages(0, 1))
    with pytest.raises(RefusedError, match="item 0 of the group doc=7"):
        group.add("jobs", pages(1, 2))


@pytest.mark.asyncio
async def test_a_group_is_cancelled_and_deleted(direct: Client, server: testing.Server) -> None:
    async with AsyncClient(server.url).space(direct._core.space) as client:
        group = client.item_group({"doc": 7})
        await group.create(on_failure="continue")
        await group.add("jobs", [{"key_values": {"a": 1}, "data": b"\0" * 200_000}] * 3)
        with pytest.raises(TimeoutError, match=r"0 of 3 done, 0 failed; .* seal"):
            await group.wait(0.1)
        await group.seal()
        await group.cancel()
        assert (await group.wait(60))["state"] == "cancelled"
        assert [member["result"] async for member in group.results(page_size=2)] == ["cancelled"] * 3
        await group.delete()
    testing.wait_until(lambda: not list(direct.item_groups.find()), "the deletion")
