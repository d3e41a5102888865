"""Lease renewal and transactions over HTTP."""

import datetime
import threading
import uuid

import pytest
import requests

import qlog_file
import queue_ops

TIMES = ("newExpiresAt", "expiresAt", "lease_expires_at")
NO_LEASE = "01b7c0df-1111-7222-8333-444455556666"


def extend(broker, lease, body=None, raw=None):
    data = raw if raw is not None else ("" if body is None else body)
    response = broker.post(f"/api/v1/lease/{lease}/extend", data)
    assert response.status_code == 200, response.text
    row = response.json()
    assert list(row) == ["leaseId", "success", "renewed", *TIMES]
    assert row["leaseId"] == lease
    assert len({row[name] for name in TIMES}) == 1
    return row


def seconds_left(clock, row):
    return datetime.datetime.fromisoformat(row["expiresAt"].replace("Z", "+00:00")).timestamp() - clock.now()


# ---- lease renewal ----


def test_an_extension_never_shortens(broker, queue, clock):
    """An extension applies to every partition of the pop."""
    broker.push([{"queue": queue, "partition": name, "payload": 1} for name in "abc"])
    lease = broker.pop(queue, partitions=3, leaseSeconds=100)["leaseId"]
    first = extend(broker, lease, {"seconds": 10})
    assert first["success"] is True
    assert first["renewed"] == 3
    assert 90 < seconds_left(clock, first) < 101
    assert 190 < seconds_left(clock, extend(broker, lease, {"seconds": 200})) < 201


@pytest.mark.parametrize(
    "body,least,most",
    [("", 55, 61), ("{}", 55, 61), ('{"seconds":0}', 0, 12), ('{"seconds":-5}', 0, 12)],
    ids=["none", "no-seconds", "zero", "negative"],
)
def test_an_extension_defaults_and_clamps_its_seconds(broker, queue, body, least, most, clock):
    """The default is 60 seconds, and values below 1 are treated as 1."""
    queue_ops.push(broker, queue, 1)
    lease = broker.pop(queue, leaseSeconds=10)["leaseId"]
    assert least < seconds_left(clock, extend(broker, lease, raw=body)) < most


def test_the_earliest_new_expiry_is_reported(broker, queue, clock):
    """One of the partitions of the lease was acked, so two are left."""
    broker.push([{"queue": queue, "partition": name, "payload": 1} for name in "abc"])
    got = broker.pop(queue, partitions=3, leaseSeconds=30)
    queue_ops.ack(broker, got["messages"][:1])
    row = extend(broker, got["leaseId"], {"seconds": 60})
    assert row["renewed"] == 2
    assert 55 < seconds_left(clock, row) < 61


@pytest.mark.parametrize("how", ["unknown", "no-uuid", "expired", "released"])
def test_a_lease_that_is_gone_is_not_renewed(broker, queue, how, clock):
    """An expired lease cannot be renewed, even if its messages have not been claimed again."""
    queue_ops.push(broker, queue, 1)
    got = broker.pop(queue, leaseSeconds=1)
    lease = {"unknown": NO_LEASE, "no-uuid": "some-lease"}.get(how, got["leaseId"])
    if how == "expired":
        clock.advance(1.3)
    if how == "released":
        queue_ops.ack(broker, got["messages"])
    row = extend(broker, lease, {"seconds": 60})
    assert row["success"] is False
    assert row["renewed"] == 0
    assert row["expiresAt"] is None
    if how == "expired":
        assert queue_ops.ack(broker, got["messages"])[0]["success"] is False


def test_an_extension_changes_no_cursor_counter_or_attempt(broker, queue, clock):
    queue_ops.configure(broker, queue, retryLimit=1, retryDelay=0)
    queue_ops.push(broker, queue, "a", "b")
    queue_ops.ack(broker, broker.pop(queue)["messages"], "failed")
    got = broker.pop(queue, leaseSeconds=1)
    assert queue_ops.acked(queue_ops.ack(broker, got["messages"][:1]))
    for _ in range(3):
        assert extend(broker, got["leaseId"], {"seconds": 2})["success"] is True
    clock.advance(1.2)
    assert queue_ops.next_offset(broker, queue) == 1
    assert queue_ops.nothing_deliverable(broker, queue)
    clock.advance(1)
    again = broker.pop(queue)
    assert [(message["data"], message["deliveryAttempt"]) for message in again["messages"]] == [("b", 3)]
    assert queue_ops.ack(broker, again["messages"], "failed")[0]["dlq"] is True  # the earlier failure still counts


def test_delivery_stops_before_a_message_that_cannot_be_read(make_broker, clock):
    """A byte of the second message is changed on the disk of a running node; what follows is never delivered."""
    broker = make_broker().start()
    marks = [f"mark-{uuid.uuid4()}" for _ in range(3)]
    for mark in marks:
        queue_ops.push(broker, "q", mark)
    places = [
        (path, at)
        for path in broker.directory.rglob("*.qlog")
        if (at := path.read_bytes().find(marks[1].encode())) >= 0
    ]
    assert len(places) == 1, "the payload of one message is in one place"
    qlog_file.flip(*places[0])
    got = broker.pop("q", batch=10, leaseSeconds=1)
    assert queue_ops.data_of(got) == marks[:1]
    assert queue_ops.acked(queue_ops.ack(broker, got["messages"]))
    clock.advance(1.1)
    assert broker.get("/api/v1/pop/queue/q", wait="true", timeout=20000).status_code == 500
    assert queue_ops.next_offset(broker, "q") == 1


# ---- transactions ----


def popped(broker, queue, *payloads, **params):
    queue_ops.push(broker, queue, *payloads)
    return broker.pop(queue, batch=100, **params)["messages"]


def test_a_rolled_back_transaction_leaves_no_trace(broker, queue, other):
    """A rollback creates no message, queue or partition, uses no offset and leaves the lease unchanged."""
    messages = popped(broker, queue, 1, 2)
    queue_ops.push(broker, other, "before")
    response = queue_ops.transaction(
        broker,
        queue_ops.push_operation(other, "x"),
        queue_ops.push_operation(f"new-{queue}", "x"),
        queue_ops.ack_operation(messages[1]),
        queue_ops.ack_operation(messages[0], transactionId="never"),
    )
    assert response["success"] is False
    assert response["reason"] == "rejected_ack"
    assert response["results"] == []
    assert queue_ops.push(broker, other, "after")[0]["offset"] == 1
    assert f"new-{queue}" not in [row["name"] for row in broker.get("/api/v1/resources/queues").json()["queues"]]
    assert queue_ops.next_offset(broker, queue) is None
    assert queue_ops.acked(queue_ops.ack(broker, messages))


def test_concurrent_transactions_and_acks_succeed_or_are_retryable(broker, queue):
    """Transactions and acks race for cursors. Each succeeds or gets a retryable error; no message is
    lost or duplicated."""
    for n in range(30):
        queue_ops.push(broker, queue, n, partition=f"p{n}")
    messages = broker.pop(queue, partitions=64, batch=100)["messages"]
    seen: dict[str, list] = {"plain": [], "bundle": []}

    def settle(kind, call):
        for message in messages:
            seen[kind].append(call(message))

    def plain(message):
        while True:
            response = requests.post(
                broker.url("/api/v1/ack"),
                timeout=30,
                json={
                    "transactionId": message["transactionId"],
                    "partitionId": message["partitionId"],
                    "leaseId": message["leaseId"],
                },
            )
            if response.status_code != 503:
                return response.json()[0]["success"]
            assert response.json()["code"] == "retry"
            assert response.headers["Retry-After"] == "1"

    def bundle(message):
        body = {
            "operations": [queue_ops.ack_operation(message), queue_ops.push_operation(f"out-{queue}", message["data"])]
        }
        while True:
            response = requests.post(broker.url("/api/v1/transaction"), timeout=30, json=body).json()
            if response["success"] or response["reason"] != "reserved":
                return response["success"]

    threads = [
        threading.Thread(target=settle, args=("plain", plain)),
        threading.Thread(target=settle, args=("bundle", bundle)),
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    # A repeated plain ack succeeds, whereas a repeated transactional ack rolls back.
    assert seen["plain"] == [True] * 30
    out = broker.pop(f"out-{queue}", batch=100)
    assert len(queue_ops.data_of(out)) == sum(seen["bundle"])
    assert queue_ops.nothing_deliverable(broker, queue)


def test_transactional_pushes_behave_like_plain_pushes(broker, queue):
    """Checks the labels and defaults of a new queue, deduplication and increasing timestamps."""
    name = f"ns{queue}.task"
    assert queue_ops.transaction(broker, queue_ops.push_operation(name, 1, 2, ids=["a", "b"]))["success"] is True
    row = next(row for row in broker.get("/api/v1/resources/queues").json()["queues"] if row["name"] == name)
    assert row["namespace"] == f"ns{queue}"
    assert row["task"] == "task"
    assert row["options"]["leaseTime"] == 60
    again = queue_ops.transaction(
        broker, queue_ops.push_operation(name, 3, ids=["c"]), queue_ops.push_operation(name, 1, ids=["a"])
    )
    assert again["success"] is False
    assert again["reason"] == "duplicate"
    inside = queue_ops.transaction(broker, queue_ops.push_operation(name, 3, 4, ids=["c", "c"]))
    assert [row.get("duplicate", False) for row in inside["results"]] == [False, True]
    assert len({row["messageId"] for row in inside["results"]}) == 1
    records = broker.fetch_all(name, "p")
    assert [(record["offset"], record["payload"]) for record in records] == [(0, 1), (1, 2), (2, 3)]
    assert records[0]["ts"] == records[1]["ts"] < records[2]["ts"]


def test_readers_see_all_pushes_of_a_transaction_or_none(broker, queue):
    """One fetch reads two partitions while transactions push a number to both."""
    stop, seen = threading.Event(), []
    queue_ops.transaction(
        broker, queue_ops.push_operation(queue, 0, partition="a"), queue_ops.push_operation(queue, 0, partition="b")
    )

    def poll():
        fetch_body = {"entries": [{"queue": queue, "partition": name, "offset": 0} for name in "ab"]}
        while not stop.is_set():
            first, second = requests.post(broker.url("/api/v1/fetch"), json=fetch_body, timeout=30).json()["entries"]
            seen.append((len(first["records"]), len(second["records"])))

    polling = threading.Thread(target=poll)
    polling.start()
    for n in range(1, 60):
        queue_ops.transaction(
            broker, queue_ops.push_operation(queue, n, partition="a"), queue_ops.push_operation(queue, n, partition="b")
        )
    stop.set()
    polling.join()
    assert len(seen) > 5, "the reads did not overlap the transactions"
    assert [pair for pair in seen if pair[0] != pair[1]] == []
    assert [record["payload"] for record in broker.fetch_all(queue, "b")] == list(range(60))


def test_a_pop_gets_all_pushes_of_a_transaction_or_none(broker, queue):
    """One pop claims two partitions while transactions push a number to both."""
    got = []

    def take():
        params = {"partitions": 2, "batch": 1000, "commitOnDelivery": "true", "wait": "true", "timeout": 500}
        while sum(len(each) for each in got) < 120 and len(got) < 1000:
            response = requests.get(broker.url(f"/api/v1/pop/queue/{queue}"), params=params, timeout=30)
            got.append(
                [message["partition"] for message in response.json()["messages"]] if response.status_code == 200 else []
            )

    taking = threading.Thread(target=take)
    taking.start()
    for n in range(60):
        queue_ops.transaction(
            broker, queue_ops.push_operation(queue, n, partition="a"), queue_ops.push_operation(queue, n, partition="b")
        )
    taking.join()
    assert sum(len(each) for each in got) == 120
    assert [each for each in got if each.count("a") != each.count("b")] == []


@pytest.mark.parametrize(
    "body",
    [
        {"operations": [{"type": "kv"}]},
        {"operations": [{"type": ""}]},
        {"operations": [{}]},
        {"operations": {"a": 1}},
        {"operations": "push"},
        {"kv": 7},
        {"positions": "x"},
        {"timers": {}},
        {"operations": [7]},
    ],
    ids=["kv-type", "empty-type", "no-type", "object", "text", "kv", "positions", "timers", "number"],
)
def test_malformed_transactions_are_rejected(broker, body):
    """Returns 400 with the reason and has no effect."""
    response = broker.post("/api/v1/transaction", body)
    assert response.status_code == 400, response.text
    assert response.json()["reason"] == "bad_request"
    assert response.json()["success"] is False


@pytest.mark.parametrize(
    "operation",
    [
        {"type": "push", "payload": 1},
        {"type": "push", "queue": "q"},
        {"type": "ack", "transactionId": "t", "partitionId": "p-1"},
    ],
    ids=["no-queue", "no-payload", "partition"],
)
def test_an_invalid_operation_rolls_the_transaction_back(broker, queue, operation):
    """Returns 200 with `bad_request`. A valid push in the same transaction is not stored."""
    response = queue_ops.transaction(broker, queue_ops.push_operation(queue, 1), operation)
    assert response["success"] is False
    assert response["reason"] == "bad_request"
    assert response["results"] == []
    assert queue_ops.nothing_deliverable(broker, queue)


def test_invalid_json_returns_the_error_envelope(broker):
    response = broker.post("/api/v1/transaction", "{not json")
    assert response.status_code == 400
    assert response.json()["code"] == "bad_body"


def test_a_position_moves_a_group_and_ends_its_lease(broker, queue):
    """A position sets the next offset to read, and null clears it. An unknown group is registered."""
    queue_ops.push(broker, queue, *range(5))
    queue_ops.ack(broker, broker.pop(queue, batch=1, consumerGroup="g", subscriptionMode="all")["messages"], group="g")
    held = broker.pop(queue, consumerGroup="g")
    response = queue_ops.transaction(
        broker, positions=[{"queue": queue, "consumerGroup": "g", "partition": "p", "offset": 3}]
    )
    assert response["success"] is True
    assert response["results"] == [{"index": 0, "opIndex": 0, "type": "position", "success": True}]
    assert "lease" in queue_ops.ack(broker, held["messages"], group="g")[0]["error"]
    assert queue_ops.data_of(broker.pop(queue, consumerGroup="g")) == [3, 4]
    missing = queue_ops.transaction(broker, positions=[{"queue": f"none-{queue}", "consumerGroup": "g", "offset": 0}])
    assert missing["success"] is False
    assert missing["reason"] == "queue_not_found"
    assert (
        queue_ops.transaction(
            broker, positions=[{"queue": queue, "consumerGroup": "g", "partition": "p", "offset": None}]
        )["success"]
        is True
    )
    assert queue_ops.next_offset(broker, queue, group="g") is None


def test_the_required_lease_fences_an_ack_without_a_lease_id(broker, queue, clock):
    """The ack uses the single lease id in `requiredLeases`."""
    queue_ops.configure(broker, queue, leaseTime=1)
    message = popped(broker, queue, "m")[0]
    clock.advance(1.3)
    bare = queue_ops.ack_operation(message, leaseId=None)
    fenced = queue_ops.transaction(broker, bare, requiredLeases=[message["leaseId"]])
    assert fenced["success"] is False
    assert fenced["reason"] == "rejected_ack"
    assert queue_ops.transaction(broker, bare)["success"] is True
