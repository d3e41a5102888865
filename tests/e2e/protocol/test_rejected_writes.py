"""A write with a part that cannot be understood is rejected whole."""

import pytest

import test_streams as streams
from api_errors import assert_error
from queue_ops import push_numbered, queue_names

ITEM = {"queue": "out", "payload": 1}
PUSH = {"type": "push", "items": [ITEM]}
PUT = {"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}


@pytest.mark.parametrize(
    "parts, named",
    [
        ({"push_items": [ITEM, {"Queue": "out", "payload": 1}]}, "use queue"),
        ({"push_items": [ITEM, {"payload": 1}]}, "queue"),
        ({"push_items": [ITEM, {"queue": 7, "payload": 1}]}, "queue"),
        ({"push_items": [{"queue": "out", "Payload": 1}]}, "use payload"),
        ({"push_items": [ITEM], "state_ops": [{"key": 7, "value": 1}]}, "key"),
        ({"push_items": [ITEM], "state_ops": [{"value": 1}]}, "key"),
        ({"pushItems": [ITEM]}, "use push_items"),
        ({"outputs": [ITEM]}, "outputs"),
    ],
)
def test_a_cycle_does_not_ack_its_input_and_drop_its_output(broker, parts, named):
    query = streams.query_of(broker)
    push_numbered(broker, "in", 1)
    partition, lease, _ = streams.take(broker)
    assert_error(streams.cycle(broker, query, partition, ack=streams.ack_leg(lease, 1), **parts), 400, named)
    assert queue_names(broker) == ["in"]
    streams.committed(broker, query, partition, ack=streams.ack_leg(lease, 1))


def test_a_cycle_does_not_push_its_output_and_drop_its_ack(broker):
    query = streams.query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = streams.take(broker)
    body = {
        "query_id": query,
        "partition_id": partition,
        "consumer_group": "other",
        "push_items": [ITEM],
        "ack": {"count": 1},
    }
    assert broker.post("/streams/v1/cycle", body).json().get("reason") == "no_batch"
    assert queue_names(broker) == ["in"]


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "path, body, named",
    [
        ("push", {"items": [ITEM, {**ITEM, "partiton": "p"}]}, "use partition"),
        ("push", {"items": [{**ITEM, "transaction_id": "t"}]}, "use transactionId"),
        ("push", {"items": [{**ITEM, "traceId": "7"}]}, "traceId"),
        ("transaction", {"operations": [PUSH], "keys": [PUT]}, "keys"),
        ("transaction", {"operations": [{**PUSH, "partition": "p"}]}, "partition"),
        ("transaction", {"operations": [{"type": "push", **ITEM, "traceId": 7}]}, "traceId"),
        ("transaction", {"operations": [PUSH], "kv": [{**PUT, "requried": True}]}, "use required"),
        ("kv", [{**PUT, "Expect": 3}], "use expect"),
        ("ephemeral/push", {"queue": "e", "Partition": "p", "messages": [{"payload": 1}]}, "use partition"),
        ("lease/x/extend", {"seconds": "900"}, "seconds"),
        ("consumer-groups/g/queues/q/seek", {"toEnd": "true", "timestamp": "2020-01-01T00:00:00Z"}, "toEnd"),
    ],
)
def test_other_writes_are_rejected_whole(broker, path, body, named):
    assert_error(broker.post("/api/v1/" + path, body), 400, named)
    assert queue_names(broker) == []


def test_a_failure_is_not_taken_for_a_completion_and_a_narrowed_deletion_deletes_nothing(broker):
    broker.push([{"queue": "q", "payload": 1}])
    [message] = broker.pop("q")["messages"]
    ack = {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}
    for body in (
        {**ack, "Status": "failed"},
        {"acknowledgments": [{**ack, "stauts": "failed"}]},
        {"acknowledgments": [ack], "status": "failed"},
    ):
        assert_error(broker.post("/api/v1/ack", body), 400, "status")
    assert broker.post("/api/v1/ack", {**ack, "status": "dlq"}).json()[0]["dlq"]
    for target in ("dlq?queue=q&partition=other", "resources/queues/q?partition=other"):
        assert_error(broker.session.delete(broker.url("/api/v1/" + target)), 400, "partition")
    assert broker.get("/api/v1/dlq").json()["total"] == 1
