"""Holders, consumers and lag history, of which each node knows a part."""

from waiting import wait_until


def test_every_node_reports_what_the_others_recorded_also_after_a_failover(make_cluster):
    def holder(node):
        return node.get("/api/v1/resources/queues/q/partitions/a").json()["groups"][0]["lease"]["holder"]["name"]

    cluster = make_cluster(METRICS_FLUSH_MS="1000").start()
    leader, first, second = cluster.roles()
    leader.push([{"queue": "q", "partition": partition, "payload": 1} for partition in "ab"])
    for node, partition in ((first, "a"), (second, "b")):
        assert node.pop("q", partition, consumerGroup="g", subscriptionMode="all", consumer="w", leaseSeconds=3600)
    for node in cluster:
        listed = node.get("/api/v1/consumer-groups/g/consumers").json()
        assert listed["complete"]
        assert [(c["name"], c["leasedPartitions"]) for c in listed["consumers"]] == [("w", 2)]
        assert holder(node) == "w"
    wait_until(
        lambda: 2 in [point["lag"] for point in first.get("/api/v1/consumer-groups/g/queues/q/lag").json()["series"]]
    )

    leader.terminate()
    cluster.leader([first, second])
    assert holder(second) == "w"
    assert not second.get("/api/v1/consumer-groups/g/consumers").json()["complete"]
