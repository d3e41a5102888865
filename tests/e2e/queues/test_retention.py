"""Retention over HTTP: which messages are removed, when, and which metadata remains."""

import time

import pytest

from queue_ops import configure, push_id_objects
from waiting import wait_until

QUICK = {"RETENTION_INTERVAL": "50"}


def row(broker, queue="q"):
    return next(each for each in broker.get("/api/v1/resources/queues").json()["queues"] if each["name"] == queue)


def fetch_entry(broker, offset=0, queue="q"):
    return broker.post("/api/v1/fetch", {"entries": [{"queue": queue, "partition": "p", "offset": offset}]}).json()[
        "entries"
    ][0]


def test_retention_removes_the_payload_and_dedup_keeps_the_id(make_broker):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    push_id_objects(broker, "q", "a", "b")
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 2)
    entry = fetch_entry(broker)
    assert entry["error"] == "OFFSET_OUT_OF_RANGE"
    assert entry["records"] == []
    assert broker.pop("q", subscriptionMode="all", consumerGroup="g") is None
    again = push_id_objects(broker, "q", "a")[0]
    assert again["status"] == "duplicate"
    assert again["offset"] == 0
    broker.terminate()
    broker.start()
    assert push_id_objects(broker, "q", "b")[0]["status"] == "duplicate"
    assert push_id_objects(broker, "q", "c")[0]["offset"] == 2


def test_completed_retention_waits_for_every_group(make_broker):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", retentionEnabled=True, completedRetentionSeconds=1)
    push_id_objects(broker, "q", "a", "b", "c")
    wait_for_retention(broker)
    assert fetch_entry(broker)["logStartOffset"] == 0  # no group: nothing is completed
    first = broker.pop("q", subscriptionMode="all", consumerGroup="one")
    broker.pop("q", subscriptionMode="all", consumerGroup="two", batch=1)
    broker.ack_all(first, group="one")
    wait_for_retention(broker)
    assert fetch_entry(broker)["logStartOffset"] == 0  # group two has finished nothing
    lone = make_broker("other", **QUICK).start()
    configure(lone, "q", retentionEnabled=True, completedRetentionSeconds=1)
    push_id_objects(lone, "q", "a", "b", "c")
    lone.ack_all(lone.pop("q", subscriptionMode="all", consumerGroup="one"), group="one")
    wait_until(lambda: fetch_entry(lone)["logStartOffset"] == 3)


def test_max_wait_time_removes_messages_without_retention_enabled(make_broker):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", maxWaitTimeSeconds=1)
    push_id_objects(broker, "q", "a")
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 1)


def test_retention_reduces_the_queue_stats(make_broker):
    broker = make_broker(**QUICK).start()
    push_id_objects(broker, "q", *[str(i) for i in range(50)])
    before = row(broker)
    assert before["retainedBytes"] > 0
    configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 50)
    after = row(broker)
    assert after["retainedBytes"] == 0
    assert after["messages"]["total"] == 0
    assert after["messages"]["pending"] == 0


# Rows are evicted after the one-second window, but their messages are still served.
def test_messages_with_evicted_rows_are_delivered_and_acked(make_broker):
    broker = make_broker(**QUICK, QUEEN_RAFT_TXN_WINDOW_MIN_S="1").start()
    configure(broker, "q", dedupWindowSeconds=1)
    for i in range(20):
        push_id_objects(broker, "q", str(i))
    time.sleep(2.5)
    assert push_id_objects(broker, "q", "0")[0]["status"] == "queued"  # the window is over
    got = broker.pop("q", subscriptionMode="all", consumerGroup="g", batch=30)
    assert [each["transactionId"] for each in got["messages"]] == [str(i) for i in range(20)] + ["0"]
    assert all(item["success"] for item in broker.ack_all(got, group="g"))
    assert broker.pop("q", consumerGroup="g") is None
    again = broker.post(
        "/api/v1/ack", {"transactionId": "7", "partitionId": got["partitionId"], "consumerGroup": "g"}
    ).json()
    assert again[0]["success"]
    assert again[0]["noop"]


def pop_and_ack(broker, group, queue="q", **query):
    broker.ack_all(broker.pop(queue, consumerGroup=group, **query), group=group)


def seek(broker, group, **target):
    assert broker.post(f"/api/v1/consumer-groups/{group}/queues/q/seek", target).json()["success"]


def set_position(broker, offset):
    position = {"queue": "q", "partition": "p", "consumerGroup": "g", "offset": offset}
    assert broker.post("/api/v1/transaction", {"positions": [position]}).json()["success"]


def empty_pop(broker):
    assert broker.pop("q", consumerGroup="g") is None


def empty_pinned_pop(broker):
    assert broker.pop("q", "p", consumerGroup="g") is None


def ack_of_a_later_message(broker):
    empty_pop(broker)
    push_id_objects(broker, "q", "later")
    pop_and_ack(broker, "g")


def replay_of_a_later_message(broker):
    ack_of_a_later_message(broker)
    seek(broker, "g", timestamp=fetch_entry(broker)["records"][1]["ts"])
    pop_and_ack(broker, "g")


def seek_to_the_end(broker):
    seek(broker, "g", toEnd=True)


def position_beyond_the_end(broker):
    set_position(broker, 2)


def wait_for_retention(broker):
    """Returns once retention has removed a message that is younger than all others, and has scanned again."""
    configure(broker, "clock", retentionEnabled=True, completedRetentionSeconds=1)
    for _ in range(2):
        count = broker.push([{"queue": "clock", "partition": "p", "payload": 1}])[0]["offset"] + 1
        pop_and_ack(broker, "g", "clock", subscriptionMode="all")
        wait_until(lambda: fetch_entry(broker, queue="clock")["logStartOffset"] == count)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "pass_by",
    [
        empty_pop,
        empty_pinned_pop,
        ack_of_a_later_message,
        replay_of_a_later_message,
        seek_to_the_end,
        position_beyond_the_end,
    ],
)
def test_completed_retention_keeps_a_message_until_a_group_has_acknowledged_it(make_broker, pass_by):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", retentionEnabled=True, completedRetentionSeconds=1)
    push_id_objects(broker, "q", "job")
    time.sleep(0.002)  # a seek names a millisecond
    pass_by(broker)
    wait_for_retention(broker)
    assert fetch_entry(broker)["logStartOffset"] == 0
    pop_and_ack(broker, "worker", subscriptionMode="all")
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == fetch_entry(broker)["highWatermark"])


def test_a_seek_does_not_acknowledge_what_it_skips_and_a_position_does(make_broker):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", retentionEnabled=True, completedRetentionSeconds=1)
    push_id_objects(broker, "q", "read")
    pop_and_ack(broker, "g", subscriptionMode="all")
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 1)
    push_id_objects(broker, "q", "skipped")
    seek_to_the_end(broker)
    wait_for_retention(broker)
    assert fetch_entry(broker)["logStartOffset"] == 1
    set_position(broker, 2)
    wait_until(lambda: fetch_entry(broker)["logStartOffset"] == 2)
