"""What a request leaves out is taken from the queue and from the lease."""

import datetime

import pytest

import test_streams as streams


def seconds_left(broker, lease: str) -> float:
    """Of the lease's first partition to expire. An extension never shortens a lease."""
    expiry = broker.post(f"/api/v1/lease/{lease}/extend", {"seconds": 1}).json()["expiresAt"]
    return (datetime.datetime.fromisoformat(expiry) - datetime.datetime.now(datetime.UTC)).total_seconds()


@pytest.mark.parametrize("label", ["namespace", "task"])
def test_a_pop_by_label_leases_for_the_lease_time_of_each_queue(broker, label):
    for queue, seconds in (("long", 7200), ("short", 3600)):
        broker.post("/api/v1/configure", {"queue": queue, label: "x", "options": {"leaseTime": seconds}})
        broker.push([{"queue": queue, "payload": queue}])
    popped = broker.get("/api/v1/pop", partitions=2, **{label: "x"}).json()
    assert 3500 < seconds_left(broker, popped["leaseId"]) <= 3600
    broker.ack_all({**popped, "messages": [message for message in popped["messages"] if message["data"] == "short"]})
    assert 7100 < seconds_left(broker, popped["leaseId"]) <= 7200
    broker.push([{"queue": "short", "payload": 1}])
    assert (
        500 < seconds_left(broker, broker.get("/api/v1/pop", leaseSeconds=600, **{label: "x"}).json()["leaseId"]) <= 600
    )


def ack_after_pop(broker, group: str, **fields) -> dict:
    [message] = broker.pop("q", consumerGroup=group, subscriptionMode="all", batch=1)["messages"]
    return {name: message[name] for name in ("transactionId", "partitionId", "leaseId")} | fields


def test_a_transaction_acks_in_the_groups_of_its_leases(broker):
    broker.push([{"queue": "q", "payload": number} for number in (1, 2)])
    acks = [ack_after_pop(broker, group, type="ack") for group in "ab"]
    assert (
        broker.post("/api/v1/transaction", {"operations": [{**acks[0], "consumerGroup": "b"}]}).json()["reason"]
        == "rejected_ack"
    )
    assert broker.post("/api/v1/transaction", {"operations": acks}).json()["success"]
    assert broker.post("/api/v1/transaction", {"operations": acks}).json()["reason"] == "rejected_ack"
    assert [broker.pop("q", consumerGroup=group)["messages"][0]["data"] for group in "ab"] == [2, 2]
    assert broker.pop("q")["messages"][0]["data"] == 1


def test_an_ack_and_its_retry_need_not_name_the_group(broker):
    broker.push([{"queue": "q", "payload": number} for number in (1, 2)])
    broker.ack_all(broker.pop("q"))  # the cursor of queue mode is past both messages
    ack = ack_after_pop(broker, "g")
    for _ in range(2):
        assert broker.post("/api/v1/ack", ack).json()[0]["success"]
    assert broker.post("/api/v1/ack", ack_after_pop(broker, "g", status="dlq")).json()[0]["dlq"]
    assert [(one["consumerGroup"], one["data"]) for one in broker.get("/api/v1/dlq").json()["messages"]] == [("g", 2)]


def test_a_streams_cycle_need_not_name_the_group(broker):
    query = streams.query_of(broker)
    broker.push([{"queue": "q", "payload": 1}])
    ack = ack_after_pop(broker, "g")
    cycle = {"query_id": query, "partition_id": ack["partitionId"], "ack": {"leaseId": ack["leaseId"]}}
    assert broker.post("/streams/v1/cycle", cycle).json()["ack_result"]["count"] == 1
    assert broker.get("/api/v1/resources/queues/q/depth", group="g").json()["pending"] == 0
