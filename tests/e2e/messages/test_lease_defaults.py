"""What a request leaves out is taken from the queue and from the lease."""

import datetime

import pytest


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
    assert 500 < seconds_left(broker, broker.get("/api/v1/pop", leaseSeconds=600, **{label: "x"}).json()["leaseId"]) <= 600
