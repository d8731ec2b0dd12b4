"""Stored ids and repeats, after a deployment has changed the name, keys or queue of a task."""

from typing import Any

import pytest

from willow_client import Client, RefusedError
from willow_client.tasks import App, NewJob, Task, testing
from willow_client.testing import server, wait_until

RENAMED: dict[str, Any] = {"name": "piece", "aliases": ["part"]}


def part(n: int, tenant: str = "acme") -> int:
    return n


def total(parts: list[int]) -> int:
    return sum(parts)


def version(merge: dict[str, Any] | None = None, app: App | None = None, **settings: Any) -> tuple[Task[..., int], Any]:
    app = app or App(name="shop")
    return app.task(**settings)(part), app.task(**merge or {})(total)


@pytest.mark.usefixtures("willow")
def test_handles_and_find_follow_a_task_to_another_queue() -> None:
    old, merge = version(queue="first")
    done, waiting = old.enqueue(1).id, old.options(delay="1h").enqueue(2).id
    other = merge.enqueue([1]).id
    old.app.run(until_empty=True)
    new, _ = version(queue="second")
    for _ in ("without the new queue", "with it"):
        assert new.handle(done).result() == 1 and new.handle(waiting).status().state == "delayed"
        assert [job["id"] for job in new.find()] == [job["id"] for job in new.find().page()["items"]] == [waiting, done]
        new.app.apply()
    new.handle(waiting).cancel()
    assert old.handle(waiting).status().state == "cancelled"
    with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
        new.handle(other).status()


@pytest.mark.usefixtures("willow")
@pytest.mark.parametrize("name", ["", "staging"])
def test_the_jobs_of_another_deployment_stay_apart(name: str) -> None:
    theirs, _ = version()
    theirs.app.apply()
    id = theirs.enqueue(1).id
    theirs.map([1]).enqueue(id="x")
    ours, _ = version(app=App(name=name, queue="staging"))
    with pytest.raises(RefusedError, match="ITEM_GROUP_CONFLICT"):
        ours.map([1]).enqueue(id="x")
    with pytest.raises(RefusedError, match="ITEM_NOT_FOUND"):
        ours.handle(id).cancel()
    assert not list(ours.find())


def test_a_producer_that_cannot_list_queues() -> None:
    with server() as guarded, Client(guarded.url) as anonymous:
        for queue in ("tasks", "second"):
            anonymous.queues.create(name=queue)
        token = anonymous.access.create_identity(name="admin", grants=[{"allow": ["admin"]}])["token"]
        with Client(guarded.url, token=token) as admin:
            token = admin.access.create_identity(name="web", grants=[{"allow": ["producer"]}])["token"]
        old, merge = version(app=App(guarded.url, name="shop", token=token))
        renamed = {"name": "sum", "aliases": "total"}
        new, new_merge = version(renamed, App(guarded.url, name="shop", token=token), queue="second", **RENAMED)
        with old.app.client, new.app.client:
            assert new.handle(old.enqueue(1).id).status().state == "waiting"
            assert old.map([1]).then(merge).enqueue(id="x").id == new.map([1]).then(new_merge).enqueue(id="x").id


@pytest.mark.parametrize(
    ("settings", "of_merge"),
    [
        (RENAMED, {}),
        ({"fair": "tenant"}, {}),
        ({"queue": "second"}, {}),
        ({}, {"name": "sum", "aliases": "total"}),
        ({"queue": "second", "keys": "n", **RENAMED}, {"queue": "third", "keys": "n"}),
    ],
)
def test_a_repeated_map_adds_nothing(willow: Client, settings: dict[str, Any], of_merge: dict[str, Any]) -> None:
    old, merge = version()
    first = old.map([1, 2]).then(merge).enqueue(id="x")
    testing.drain(old.app)
    new, merge = version(of_merge, **settings)
    again = new.map([1, 2]).then(merge).enqueue(id="x")
    assert again.id == first.id and again.result() == 3
    assert new.map_handle("x").result() == [1, 2]
    assert [group["total"] for group in willow.item_groups.find()] == [2]
    with pytest.raises(RefusedError, match="ITEM_GROUP_CONFLICT"):
        new.map([1, 3]).then(merge).enqueue(id="x")
    assert new.map([1]).enqueue(id="y").key_values == {"task": new.name, "map": "y"}


def test_an_interrupted_map_is_completed_in_the_new_queue(willow: Client) -> None:
    old, _ = version()

    @old.app.on_enqueue
    def spoil(job: NewJob) -> None:
        if job.arguments["n"] == 2:
            job.item["expires_in_ms"] = 0

    with pytest.raises(RefusedError):
        old.map([1, 2]).enqueue(id="x")
    new, _ = version(queue="second", keys="tenant", **RENAMED)
    members = willow.item_group(new.map([1, 2]).enqueue(id="x").key_values).results()
    assert [(each["queue"], "tenant" in each["key_values"]) for each in members] == [("tasks", False), ("second", True)]


def test_a_map_is_repeated_in_a_partitioned_space() -> None:
    with server() as running, Client(running.url) as root:
        root.spaces.create(name="shop")
        root.space("shop").partitions.set(key="tenant", partitions=2)
        wait_until(lambda: "scaling" not in root.space("shop").partitions.get(), "the partitions")
        old, _ = version(app=App(running.url, space="shop"), keys="tenant")
        new, _ = version(app=App(running.url, space="shop"), keys="tenant", **RENAMED)
        with old.app.client, new.app.client:
            assert old.map([1]).enqueue(id="x").key_values == new.map([1]).enqueue(id="x").key_values


@pytest.mark.usefixtures("willow")
def test_an_idempotency_key_outlasts_a_rename() -> None:
    old, new = (version(**settings)[0].options(idempotency_key="k") for settings in ({}, RENAMED))
    assert old.enqueue(1).id == new.enqueue(1).id
    with pytest.raises(RefusedError, match="IDEMPOTENCY_KEY_REUSED"):
        new.enqueue(2)
