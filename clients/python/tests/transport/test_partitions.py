"""Partitioned spaces."""

import json
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest

from willow_client import Client, LockHeldError, RefusedError, testing
from willow_client._calls import partitions
from willow_client.tasks import App, Concurrency, InvalidInputError


@dataclass
class Page:
    tenant: str
    number: int


@pytest.fixture
def shop(cluster: testing.Cluster) -> Iterator[Client]:
    with Client(cluster.urls) as client:
        shop = client.space(client.spaces.create(name=f"test-{uuid.uuid4().hex}")["name"])
        shop.partitions.set(key="tenant", partitions=4)
        testing.wait_until(lambda: "scaling" not in shop.partitions.get(), "the partitions")
        yield shop


def test_calls_have_the_hashes_of_the_common_vectors() -> None:
    for vector in json.loads((Path(__file__).parents[3] / "conformance/partitions.json").read_bytes()):
        arguments = ("jobs", vector.get("item"))
        assert partitions.hash_of_call("tenant", vector["path"], arguments, vector["body"], "") == vector["hash"]


def test_calls_go_to_the_leader_only_if_it_is_listed_and_works(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(partitions, "REFRESH_SOON", 0)
    monkeypatch.setattr(partitions, "REFRESH", 0)
    leader, down = "b", ""

    def respond(request: httpx.Request) -> httpx.Response:
        if request.url.host == down:
            raise httpx.ConnectError("refused")
        map = {"ranges": [{"first": 0, "partition": 1}], "partitions": [{"index": 1, "leader_url": f"http://{leader}"}]}
        return httpx.Response(200, json={"key": "tenant", "session": request.url.host, **map})

    with Client("http://a,http://b", http=httpx.Client(transport=httpx.MockTransport(respond))) as client:

        def host() -> str:
            return client.space("shop").locks.acquire(key_values={"tenant": "acme"})["session"]

        testing.wait_until(lambda: host() == "b", "the map")
        down = "b"
        assert host() == "a"
        down = ""
        testing.wait_until(lambda: host() == "b", "the probe")
        leader = "unlisted"
        testing.wait_until(lambda: host() == "a", "the new map")


def test_locks_limits_and_a_worker(shop: Client, cluster: testing.Cluster) -> None:
    shop.queues.create(name="jobs")
    shop.rules.create(name="each", key_values={"tenant": {"any": True}}, limit=1)
    tenants: list[Any] = ["acme", "Zoë", *range(-3, 3)]
    for tenant in tenants:
        key_values = {"tenant": tenant}
        with shop.lock(key_values), shop.hold(key_values):
            with pytest.raises(LockHeldError):
                shop.lock(key_values)
            with pytest.raises(RefusedError, match="LIMIT_REACHED"):
                shop.hold(key_values)
        item = shop.queue("jobs").enqueue(key_values=key_values, data=tenant)["item"]
        session = shop.locks.acquire(key_values=key_values)["session"]
        assert partitions.hash_in_id(item) == partitions.hash_in_id(session) == partitions.hash_of_value(tenant)
    done: list[Any] = []
    shop.worker("jobs", concurrency=3)(lambda item: done.append(item.data)).run(until_empty=True)
    assert sorted(done, key=tenants.index) == tenants

    def knows_leader() -> bool:
        shop.partitions.top()
        map = shop._core.routings[shop._core.space].map
        return map is not None and map.leader(0) in cluster.urls.split(",")

    testing.wait_until(knows_leader, "the map")


def test_map_and_merge(shop: Client, cluster: testing.Cluster) -> None:
    app = App(cluster.urls, space=shop._core.space)

    @app.task(keys="tenant", limits=[Concurrency(2)])
    def double(page: Page) -> int:
        return 2 * page.number

    @app.task(keys="tenant")
    def total(parts: list[int]) -> int:
        return sum(parts)

    def inputs(tenants: str) -> list[Page]:
        return [Page(tenant, number) for number, tenant in enumerate(tenants)]

    with pytest.raises(InvalidInputError, match=r"one map for each.*`tenant`"):
        double.map(inputs("ab")).enqueue()
    merges = [double.map(inputs(tenants)).then(total).enqueue(id="doc") for tenants in ("aa", "bbb", "aa")]
    maps = [double.map(inputs(tenants)).enqueue() for tenants in ("cc", "")]
    assert merges[0].id == merges[2].id
    app.run(until_empty=True)
    assert [merge.result("1m") for merge in merges] == [2, 6, 2]
    assert [map.result("1m") for map in maps] == [[0, 2], []]
