"""Retention by count across a change of leader."""

import pytest

from queue_ops import configure
from waiting import wait_until

KEYS_PER_REQUEST = 500


@pytest.mark.parametrize("keys", [500, pytest.param(10_000, marks=pytest.mark.full)])
def test_each_key_keeps_its_last_three_messages_across_a_failover(make_cluster, keys):
    cluster = make_cluster(RETENTION_INTERVAL="500").start()
    chunks = [range(first, first + KEYS_PER_REQUEST) for first in range(0, keys, KEYS_PER_REQUEST)]

    def push(numbers: range) -> None:
        leader = cluster.leader()
        for n in numbers:
            for chunk in chunks:
                leader.push([{"queue": "q", "partition": f"key-{key}", "payload": [key, n]} for key in chunk])

    def check(end: int) -> None:
        for node in cluster.running():
            wait_until(
                lambda: node.get("/api/v1/resources/queues").json()["queues"][0]["messages"]["total"] == 3 * keys,
                interval=0.2,
            )
            for chunk in chunks:
                entries = [{"queue": "q", "partition": f"key-{key}", "offset": end - 3} for key in chunk]
                for key, entry in zip(
                    chunk, node.post("/api/v1/fetch", {"entries": entries}).json()["entries"], strict=True
                ):
                    assert entry["logStartOffset"] == end - 3
                    assert [record["payload"] for record in entry["records"]] == [[key, n] for n in range(end - 3, end)]

    configure(cluster.leader(), "q", retentionMessages=3)
    push(range(10))
    check(10)
    # The old leader dies with the knowledge of which partitions are over their limit.
    push(range(10, 15))
    cluster.leader().kill9()
    cluster.leader()
    check(15)
    push(range(15, 20))
    check(20)
