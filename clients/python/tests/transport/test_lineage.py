"""A client that has seen a restored cluster names it in its requests."""

import httpx
from fakes import Answer, Fake, answers, refuses

FIRST, SECOND, STRANGER = (
    f"{start}-0000-000000000000" for start in ("bbbbbbbb-bbbb-1000", "bbbbbbbb-bbbb-2000", "aaaaaaaa-aaaa-0000")
)


def from_cluster(cluster: str) -> Answer:
    return lambda _: httpx.Response(200, json={}, headers={"Willow-Cluster": cluster} if cluster else {})


def test_the_newest_restored_cluster_is_sent_back() -> None:
    responses = [FIRST, SECOND, FIRST, "", "z", STRANGER, ""]
    fake = Fake(*map(from_cluster, responses))
    client = fake.client()
    for _ in responses:
        client.queue("builds").get()
    sent = [request.headers.get("Willow-Cluster") for request in fake.seen]
    assert sent == [None, FIRST, SECOND, SECOND, SECOND, SECOND, STRANGER]


def test_a_replaced_cluster_is_skipped() -> None:
    fake = Fake(refuses("CLUSTER_REPLACED", 503, retryable=False), answers({}))
    fake.client("http://old,http://new").queue("builds").get()
    assert [request.url.host for request in fake.seen] == ["old", "new"]
