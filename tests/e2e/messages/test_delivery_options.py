"""Interactions between conflation, window buffers, delays, autopilot and deduplication."""

import uuid

import pytest

from queue_ops import configure, data_of, push


@pytest.fixture
def queue():
    return f"time-{uuid.uuid4()}"


def conflating(broker, queue, **more):
    return broker.pop(queue, consumerGroup="g", conflation="true", subscriptionMode="all", batch=100, **more)


def test_a_nack_of_a_conflated_message_delivers_the_newest_message(broker, queue):
    configure(broker, queue, retryDelay=0)
    push(broker, queue, 1, 2, 3)
    first = conflating(broker, queue)
    assert data_of(first) == [3]
    assert first["messages"][0]["deliveryAttempt"] == 1
    push(broker, queue, 4)
    assert broker.ack_all(first, group="g", status="failed")[0]["success"] is True
    again = conflating(broker, queue)
    assert data_of(again) == [4]
    assert again["messages"][0]["deliveryAttempt"] == 2
    broker.ack_all(again, group="g")
    assert data_of(conflating(broker, queue)) == []


def test_conflation_affects_only_the_conflating_group(broker, queue):
    push(broker, queue, *range(1000))
    only = conflating(broker, queue)
    assert data_of(only) == [999]
    assert only["conflation"] is True
    broker.ack_all(only, group="g")
    assert data_of(conflating(broker, queue)) == []
    other = broker.pop(queue, consumerGroup="h", subscriptionMode="all", batch=1000)
    assert data_of(other) == list(range(1000))
    assert "conflation" not in other
    assert len(broker.fetch_all(queue, "p")) == 1000


def test_a_conflated_claim_counts_once_towards_the_batch(broker, queue):
    for name in ("a", "b", "c"):
        push(broker, queue, f"{name}1", f"{name}2", partition=name)
    popped = broker.pop(queue, consumerGroup="g", conflation="true", subscriptionMode="all", batch=2, partitions=3)
    assert len(data_of(popped)) == 2
    assert all(payload.endswith("2") for payload in data_of(popped))


def test_an_expired_lease_inside_a_window_waits_for_the_window(broker, queue, clock):
    """The window is checked before the lease, so an expired lease is not redelivered until the window ends."""
    configure(broker, queue, leaseTime=1, windowBuffer=0)
    push(broker, queue, 1)
    assert data_of(broker.pop(queue, "p")) == [1]
    configure(broker, queue, leaseTime=1, windowBuffer=3)
    push(broker, queue, 2)
    clock.advance(1.5)
    assert broker.pop(queue, "p") is None
    clock.advance(1.6)
    assert data_of(broker.pop(queue, "p", batch=9)) == [1, 2]


def test_an_active_lease_outlasts_the_delay(broker, queue, clock):
    configure(broker, queue, leaseTime=30)
    push(broker, queue, 1)
    assert data_of(broker.pop(queue, "p")) == [1]
    configure(broker, queue, leaseTime=30, delayedProcessing=1)
    push(broker, queue, 2)
    clock.advance(1.3)
    assert broker.pop(queue, "p") is None  # the delay is over, but the lease is still active


def test_reads_by_offset_ignore_delay_and_window(broker, queue):
    configure(broker, queue, delayedProcessing=60, windowBuffer=60)
    push(broker, queue, 1, 2)
    assert [record["value"] if "value" in record else record["payload"] for record in broker.fetch_all(queue, "p")] == [
        1,
        2,
    ]
    assert broker.pop(queue, "p", batch=9) is None


def test_partitions_of_an_autopilot_pop_share_one_lease(broker, queue):
    for name in ("a", "b", "c"):
        push(broker, queue, name, partition=name)
    popped = broker.pop(queue, autopilot="true")
    assert sorted(data_of(popped)) == ["a", "b", "c"]
    assert popped["partitionsClaimed"] == 3
    assert {message["leaseId"] for message in popped["messages"]} == {popped["leaseId"]}


def test_a_value_that_was_sent_is_never_changed_by_autopilot(broker, queue):
    for name in ("a", "b", "c"):
        push(broker, queue, 1, 2, 3, partition=name)
    popped = broker.pop(queue, autopilot="true", batch=2, partitions=1)
    assert len(data_of(popped)) == 2
    assert popped["partitionsClaimed"] == 1


def test_a_pinned_pop_ignores_autopilot(broker, queue):
    push(broker, queue, *range(300))
    plain = broker.pop(queue, "p", consumerGroup="plain", subscriptionMode="all")
    popped = broker.pop(queue, "p", consumerGroup="asks", subscriptionMode="all", autopilot="true")
    assert data_of(popped) == data_of(plain)
    assert "autopilot" not in popped
    assert broker.get(f"/api/v1/pop/queue/{queue}-none", autopilot="true").content == b""


def test_dedup_ignores_the_payload(broker, queue):
    first = push(broker, queue, "one", ids=["x"])[0]
    second = push(broker, queue, "two", ids=["x"])[0]
    assert first["status"] == "queued"
    assert second["status"] == "duplicate"
    assert second["message_id"] == first["message_id"]
    assert second["offset"] == 0
    assert data_of(broker.pop(queue, "p", batch=9)) == ["one"]


def test_messages_without_an_id_are_not_deduplicated(broker, queue):
    responses = push(broker, queue, "same", "same") + push(broker, queue, "same")
    assert [response["status"] for response in responses] == ["queued"] * 3
    assert len({response["transaction_id"] for response in responses}) == 3


def test_duplicates_leave_no_offset_gaps(broker, queue):
    push(broker, queue, 1, ids=["a"])
    responses = push(broker, queue, 2, 3, 4, ids=["b", "a", "c"])
    assert [(a["status"], a["offset"]) for a in responses] == [("queued", 1), ("duplicate", 0), ("queued", 2)]


def test_a_wider_window_matches_older_ids_again(broker, queue, clock):
    configure(broker, queue, dedupWindowSeconds=1)
    push(broker, queue, 1, ids=["x"])
    clock.advance(1.2)
    assert push(broker, queue, 2, ids=["x"])[0]["status"] == "queued"
    configure(broker, queue, dedupWindowSeconds=3600)
    repeat = push(broker, queue, 3, ids=["x"])[0]
    assert repeat["status"] == "duplicate"
    assert repeat["offset"] == 0  # the lowest inside the window


def test_an_id_repeated_in_a_transaction_is_stored_once(broker, queue):
    item = {"queue": queue, "partition": "p", "payload": 1, "transactionId": "x"}
    response = broker.post(
        "/api/v1/transaction", {"operations": [{"type": "push", "items": [item, {**item, "payload": 2}]}]}
    ).json()
    assert response["success"] is True
    assert response["results"][1]["duplicate"] is True
    assert data_of(broker.pop(queue, "p", batch=9)) == [1]
