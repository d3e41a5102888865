"""Seeks, subscriptions, group deletion, message statuses, dead letters and reads by offset."""

import threading
import time
import uuid

import pytest
import requests

import queue_ops
from waiting import wait_until

ALL = {"consumerGroup": "g", "subscriptionMode": "all"}


def finish(broker, queue, group="g", **params):
    """Pops and acks every message available to the group."""
    got = []
    while (
        popped := broker.pop(queue, batch=100, partitions=64, consumerGroup=group, subscriptionMode="all", **params)
    ) is not None:
        assert queue_ops.acked(queue_ops.ack(broker, popped["messages"], group=group))
        got += queue_ops.data_of(popped)
    return got


def timestamps(broker, queue):
    return [record["ts"] for record in broker.fetch_all(queue, "p")]


def three_appends(broker, queue):
    for n in range(3):
        queue_ops.push(broker, queue, n)
        time.sleep(0.02)
    return timestamps(broker, queue)


# ---- groups ----


def test_a_seek_goes_to_the_first_message_at_or_after_the_time(broker, queue):
    """Times have millisecond precision. A time after the last message selects the end."""
    instants = three_appends(broker, queue)
    assert finish(broker, queue) == [0, 1, 2]
    response = queue_ops.seek(broker, "g", queue, timestamp=instants[1])
    assert response["seekToEnd"] is False
    assert response["partitionsUpdated"] == 1
    assert response["updated"] is True
    assert finish(broker, queue) == [1, 2]
    queue_ops.seek(broker, "g", queue, timestamp="1970-01-01T00:00:00Z")
    assert finish(broker, queue) == [0, 1, 2]
    queue_ops.seek(broker, "g", queue, timestamp="1970-01-01T00:00:00Z")
    queue_ops.seek(broker, "g", queue, timestamp="2999-01-01T00:00:00Z")
    assert finish(broker, queue) == []


def test_a_seek_never_goes_below_the_log_start(make_broker):
    broker = make_broker(RETENTION_INTERVAL="50").start()
    queue_ops.configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    queue_ops.push(broker, "q", 0, 1)
    wait_until(lambda: queue_ops.bounds(broker, "q") == (2, 2))
    queue_ops.configure(broker, "q", retentionSeconds=3600)  # the next message must stay
    queue_ops.push(broker, "q", 2)
    queue_ops.seek(broker, "g", "q", timestamp="1970-01-01T00:00:00Z")
    assert queue_ops.next_offset(broker, "q", group="g") == 2


def test_a_seek_creates_cursors_in_unread_partitions(broker, queue):
    """An empty body means the end; a later partition follows the subscription."""
    broker.push([{"queue": queue, "partition": name, "payload": name} for name in "ab"])
    queue_ops.ack(broker, broker.pop(queue, "a", **ALL)["messages"], group="g")
    response = broker.post(f"/api/v1/consumer-groups/g/queues/{queue}/seek", "")
    assert response.status_code == 200
    assert response.json()["partitionsUpdated"] == 2
    assert response.json()["seekToEnd"] is True
    assert [queue_ops.next_offset(broker, queue, name, "g") for name in "ab"] == [1, 1]
    queue_ops.push(broker, queue, "c", partition="c")
    assert finish(broker, queue) == ["c"]


def test_a_seek_ends_leases_and_wakes_waiting_pops(broker, queue):
    """The holder's ack fails; a parked pop gets what the seek made available."""
    queue_ops.push(broker, queue, 1, 2)
    held = broker.pop(queue, **ALL)["messages"]
    got = []
    waiting = threading.Thread(
        target=lambda: got.append(
            requests.get(
                broker.url(f"/api/v1/pop/queue/{queue}"), params={**ALL, "wait": "true", "timeout": 20000}, timeout=60
            ).json()
        )
    )
    waiting.start()
    broker.wait_parked(queue)
    queue_ops.seek(broker, "g", queue, timestamp="1970-01-01T00:00:00Z")
    waiting.join()
    assert queue_ops.data_of(got[0]) == [1, 2]
    assert "invalid or expired lease" in queue_ops.ack(broker, held, group="g")[0]["error"]


def test_a_seek_is_idempotent_and_durable(make_broker):
    """The seek survives kill -9."""
    broker = make_broker().start()
    three_appends(broker, "q")
    finish(broker, "q")
    for _ in range(2):
        assert queue_ops.seek(broker, "g", "q", timestamp="1970-01-01T00:00:00Z")["partitionsUpdated"] == 1
    broker.kill9()
    broker.start()
    assert finish(broker, "q") == [0, 1, 2]


@pytest.mark.parametrize(
    "body",
    [{"toEnd": False}, {"timestamp": "soon"}, {"timestamp": 7}, {"toEnd": "yes"}],
    ids=["false", "word", "number", "text"],
)
def test_a_seek_without_a_valid_target_is_rejected(broker, queue, body):
    queue_ops.push(broker, queue, 1)
    response = broker.post(f"/api/v1/consumer-groups/g/queues/{queue}/seek", body)
    assert response.status_code == 400, response.text


def test_a_seek_on_an_unknown_queue_or_partition_is_404(broker, queue):
    for path in (f"queues/none-{queue}/seek", f"queues/none-{queue}/partitions/p/seek"):
        response = broker.post(f"/api/v1/consumer-groups/g/{path}", {"toEnd": True})
        assert response.status_code == 404
        assert response.json()["success"] is False
        assert response.json()["partitionsUpdated"] == 0
    queue_ops.push(broker, queue, 1)
    assert (
        broker.post(f"/api/v1/consumer-groups/g/queues/{queue}/partitions/none/seek", {"toEnd": True}).status_code
        == 404
    )


def test_a_new_subscription_applies_to_partitions_without_a_cursor(broker, queue):
    three_appends(broker, queue)
    group = f"g-{queue}"
    assert broker.pop(queue, consumerGroup=group, subscriptionMode="new") is None
    path = f"/api/v1/consumer-groups/{group}/subscription"
    for bad in ({}, {"subscriptionTimestamp": "soon"}):
        response = broker.post(path, bad)
        assert response.status_code == 400
        assert response.json()["code"] == "bad_request"
    queue_ops.push(broker, queue, "late", partition="later")
    response = broker.post(path, {"subscriptionTimestamp": "2999-01-01T00:00:00Z"})
    assert response.json() == {
        "success": True,
        "consumerGroup": group,
        "newTimestamp": "2999-01-01T00:00:00Z",
        "rowsUpdated": 1,
    }
    assert broker.pop(queue, consumerGroup=group, partitions=64) is None
    broker.post(path, {"subscriptionTimestamp": "1970-01-01T00:00:00Z"})
    queue_ops.push(broker, queue, "next", partition="third")
    assert "next" in queue_ops.data_of(broker.pop(queue, consumerGroup=group, partitions=64))


@pytest.mark.parametrize("keep", [True, False])
def test_a_deleted_group_restarts_from_its_kept_or_new_subscription(broker, queue, keep):
    """A kept subscription stays in mode `new`; after its removal the next pop sets mode `all`. No
    message is deleted."""
    group = f"g-{queue}"
    assert broker.pop(queue, consumerGroup=group, subscriptionMode="new") is None
    queue_ops.push(broker, queue, 1, 2)
    popped = broker.pop(queue, consumerGroup=group)
    assert queue_ops.data_of(popped) == [1, 2]
    queue_ops.push(broker, queue, 3)
    params = {"deleteMetadata": "false"} if keep else {}
    response = broker.session.delete(broker.url(f"/api/v1/consumer-groups/{group}"), params=params).json()
    assert response["deletedPartitions"] == 1
    assert response["metadataDeleted"] is (not keep)
    assert response["queues"] == [queue]
    assert queue_ops.ack(broker, popped["messages"], group=group)[0]["success"] is False
    assert queue_ops.data_of(broker.pop(queue, consumerGroup=group, subscriptionMode="all")) == [1, 2, 3]
    again = broker.session.delete(broker.url(f"/api/v1/consumer-groups/none-{queue}"))
    assert again.status_code == 200
    assert again.json()["deletedPartitions"] == 0


# ---- messages and dead letters ----


def status_of(broker, queue, **params):
    rows = broker.get("/api/v1/messages", queue=queue, **params).json()["messages"]
    return {row["offset"]: row["status"] for row in rows}


def test_the_status_of_a_message_follows_its_readers(broker, queue):
    """A named group takes precedence over queue mode, and a dead letter over both."""
    queue_ops.push(broker, queue, *range(3))
    assert status_of(broker, queue) == {0: "pending", 1: "pending", 2: "pending"}
    got = broker.pop(queue)["messages"]
    assert set(status_of(broker, queue).values()) == {"processing"}
    queue_ops.ack(broker, got[:1])
    assert status_of(broker, queue)[0] == "completed"
    queue_ops.ack(broker, got[1:])
    assert set(status_of(broker, queue).values()) == {"completed"}
    named = broker.pop(queue, batch=1, **ALL)["messages"]
    assert status_of(broker, queue) == {0: "processing", 1: "pending", 2: "pending"}
    queue_ops.ack(broker, named, "dlq", group="g")
    assert status_of(broker, queue) == {0: "dead_letter", 1: "pending", 2: "pending"}
    assert status_of(broker, queue, status="dead_letter") == {0: "dead_letter"}


def test_a_delete_removes_dead_letters_and_no_message(broker, queue):
    queue_ops.push(broker, queue, 1, ids=["t"])
    message = broker.pop(queue)["messages"][0]
    path = f"/api/v1/messages/{message['partitionId']}/t"
    live = broker.session.delete(broker.url(path))
    assert live.status_code == 404
    assert live.json()["success"] is False
    queue_ops.ack(broker, [message], "dlq")
    gone = broker.session.delete(broker.url(path))
    assert gone.json() == {"success": True, "partitionId": message["partitionId"], "transactionId": "t", "deleted": 1}
    assert queue_ops.dead_letters(broker, queue) == []
    assert queue_ops.bounds(broker, queue) == (0, 1)


def test_a_replay_appends_the_dead_letter_for_every_group(broker, queue):
    queue_ops.push(broker, queue, {"n": 1}, 2, ids=["t", "u"])
    messages = broker.pop(queue, **ALL)["messages"]
    queue_ops.ack(broker, messages[:1], "dlq", group="g")
    dead_letter = queue_ops.dead_letters(broker, queue)[0]
    response = broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "").json()
    assert response["result"] == "moved"
    assert response["dlqRowRemoved"] is True
    assert response["originalTransactionId"] == "t"
    assert response["replayedAs"]["transaction_id"] == f"dlq:{dead_letter['id']}"
    assert response["replayedAs"]["offset"] == 2
    assert queue_ops.dead_letters(broker, queue) == []
    assert finish(broker, queue) == [2, {"n": 1}]
    assert finish(broker, queue, "h") == [{"n": 1}, 2, {"n": 1}]


def test_a_replay_sent_again_stores_nothing_twice(broker, queue, other):
    """A replay removes the dead letter. If the copy already exists, the replay reports a duplicate."""
    queue_ops.push(broker, queue, 1)
    queue_ops.ack(broker, broker.pop(queue)["messages"], "dlq")
    dead_letter = queue_ops.dead_letters(broker, queue)[0]
    copy = queue_ops.push(broker, other, "already", ids=[f"dlq:{dead_letter['id']}"])[0]
    response = broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", {"queue": other, "partition": "p"}).json()
    assert response["result"] == "duplicate"
    assert response["dlqRowRemoved"] is False
    assert response["replayedAs"]["offset"] == copy["offset"]
    assert response["replayedAs"]["message_id"] == str(uuid.UUID(int=0))
    assert broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "").json()["result"] == "moved"
    again = broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "")
    assert again.status_code == 404
    assert again.json()["result"] == "gone"
    assert queue_ops.bounds(broker, queue) == (0, 2)
    assert queue_ops.bounds(broker, other) == (0, 1)


def test_dead_letters_outlive_retention_until_purged(make_broker):
    broker = make_broker(RETENTION_INTERVAL="50").start()
    queue_ops.push(broker, "q", 1, 2)
    queue_ops.ack(broker, broker.pop("q")["messages"], "dlq")
    # Set last, so that no message expires during the steps above.
    queue_ops.configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: queue_ops.bounds(broker, "q") == (2, 2))
    assert sorted(dead_letter["data"] for dead_letter in queue_ops.dead_letters(broker, "q")) == [1, 2]
    assert broker.session.delete(broker.url("/api/v1/dlq")).status_code == 400
    assert broker.session.delete(broker.url("/api/v1/dlq"), params={"queue": "q"}).json() == {
        "success": True,
        "queue": "q",
        "consumerGroup": None,
        "deleted": 2,
    }
    assert queue_ops.dead_letters(broker, "q") == []


def test_two_failing_groups_create_two_dead_letters(broker, queue):
    queue_ops.push(broker, queue, 1)
    for group in ("g", "h"):
        queue_ops.ack(
            broker, broker.pop(queue, consumerGroup=group, subscriptionMode="all")["messages"], "dlq", group=group
        )
    dead_letters = queue_ops.dead_letters(broker, queue)
    assert [dead_letter["consumerGroup"] for dead_letter in dead_letters] == ["h", "g"]
    assert len({dead_letter["id"] for dead_letter in dead_letters}) == 2
    assert [
        dead_letter["consumerGroup"] for dead_letter in queue_ops.dead_letters(broker, queue, consumerGroup="g")
    ] == ["g"]


# ---- reads by offset ----


TEXT = '{"kwh":42.00,"big":123456789012345678901234567890,"e":1E+2,"s":"\\u00e9"}'


@pytest.mark.parametrize("route", ["pop", "fetch", "messages", "dlq"])
def test_the_text_of_a_payload_is_kept_on_every_route(broker, queue, route):
    broker.post("/api/v1/push", f'{{"items":[{{"queue":"{queue}","partition":"p","payload":{TEXT}}}]}}')
    if route == "fetch":
        response = broker.post("/api/v1/fetch", {"entries": [{"queue": queue, "partition": "p", "offset": 0}]})
    elif route == "messages":
        response = broker.get("/api/v1/messages", queue=queue)
    else:
        response = broker.get(f"/api/v1/pop/queue/{queue}")
    if route == "dlq":
        queue_ops.ack(broker, response.json()["messages"], "dlq")
        response = broker.get("/api/v1/dlq", queue=queue)
    assert TEXT in response.text, response.text


def test_the_first_offset_at_or_after_a_time(broker, queue):
    """Accepts milliseconds or ISO 8601. Returns null if no message is late enough, and an error
    for an unknown queue."""
    instants = three_appends(broker, queue)

    def offset_at(timestamp, name=queue):
        response = broker.post(
            "/api/v1/fetch/offsets", {"entries": [{"queue": name, "partition": "p", "timestamp": timestamp}]}
        )
        assert response.status_code == 200, response.text
        return response.json()["entries"][0]

    assert offset_at(0)["offset"] == 0
    assert offset_at(instants[1])["offset"] == 1
    at_last = offset_at(instants[2])
    assert at_last["ts"] == instants[2]
    assert at_last["highWatermark"] == 3
    late = offset_at("2999-01-01T00:00:00Z")
    assert late["offset"] is None
    assert late["ts"] is None
    assert late["highWatermark"] == 3
    unknown = offset_at(0, f"none-{queue}")
    assert unknown["error"] == "UNKNOWN_TOPIC_OR_PARTITION"
    assert unknown["offset"] is None
    assert unknown["highWatermark"] == 0
    for bad in (-1, "soon", True, 1.5, None):
        assert (
            broker.post(
                "/api/v1/fetch/offsets", {"entries": [{"queue": queue, "partition": "p", "timestamp": bad}]}
            ).status_code
            == 400
        )


# ---- guarantees ----


def test_counts_are_zero_after_seek_delete_and_transaction(broker, queue):
    """Checks the pending, processing and lag counts."""
    queue_ops.push(broker, queue, *range(6))
    finish(broker, queue)
    queue_ops.seek(broker, "g", queue, timestamp="1970-01-01T00:00:00Z")
    assert queue_ops.depth(broker, queue, "g")["pending"] == 6
    popped = broker.pop(queue, consumerGroup="g")["messages"]
    assert (
        queue_ops.transaction(broker, *[queue_ops.ack_operation(message, group="g") for message in popped])["success"]
        is True
    )
    depth = queue_ops.depth(broker, queue, "g")
    assert depth["pending"] == 0
    assert depth["processing"] == 0
    assert depth["ready"] == 0
    rows = [row for row in broker.get("/api/v1/consumer-groups").json() if row["queueName"] == queue]
    assert [(row["totalLag"], row["partitionsWithLag"]) for row in rows] == [(0, 0)]
    queues = {row["name"]: row["messages"] for row in broker.get("/api/v1/resources/queues").json()["queues"]}
    assert queues[queue]["pending"] == 0
    assert queues[queue]["processing"] == 0
    broker.session.delete(broker.url(f"/api/v1/consumer-groups/g/queues/{queue}"))
    finish(broker, queue)
    assert queue_ops.depth(broker, queue, "g")["pending"] == 0


def test_acknowledged_changes_survive_a_kill(make_broker):
    """Covers an ack, a transaction, a group deletion, a dead letter and a configuration change."""
    broker = make_broker().start()
    queue_ops.configure(broker, "q", leaseTime=33)
    queue_ops.push(broker, "q", *range(4))
    messages = broker.pop("q", **ALL)["messages"]
    queue_ops.ack(broker, messages[:1], group="g")
    queue_ops.transaction(
        broker, queue_ops.ack_operation(messages[1], group="g"), queue_ops.push_operation("out", "done")
    )
    queue_ops.ack(broker, messages[2:3], "dlq", group="g")
    finish(broker, "q", "gone")
    broker.session.delete(broker.url("/api/v1/consumer-groups/gone"))
    broker.kill9()
    broker.start()
    assert queue_ops.next_offset(broker, "q", group="g") == 3
    assert queue_ops.next_offset(broker, "q", group="gone") is None
    assert queue_ops.data_of(broker.pop("out")) == ["done"]
    assert [dead_letter["data"] for dead_letter in queue_ops.dead_letters(broker, "q")] == [2]
    assert broker.get("/api/v1/resources/queues").json()["queues"][-1]["options"]["leaseTime"] == 33
