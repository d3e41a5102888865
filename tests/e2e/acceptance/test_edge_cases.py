"""Edge cases of claims, group registration, acks and transactions on a single node."""

import threading

import pytest
import requests

import queue_ops
from waiting import wait_until

ALL = {"subscriptionMode": "all"}


def test_a_claim_excludes_its_group_and_no_other(broker, queue):
    queue_ops.push(broker, queue, 1, 2)
    assert len(broker.pop(queue, "p", consumerGroup="one", **ALL)["messages"]) == 2
    assert broker.pop(queue, "p", consumerGroup="one", **ALL) is None
    assert broker.pop(queue, consumerGroup="one", **ALL) is None
    assert queue_ops.data_of(broker.pop(queue, consumerGroup="two", **ALL)) == [1, 2]


def test_twenty_workers_get_each_head_once(broker, queue):
    """Each worker pops two messages from up to three partitions and never acks."""
    broker.push([{"queue": queue, "partition": f"p{p}", "payload": [p, n]} for p in range(8) for n in range(3)])
    got = []
    for _ in range(20):
        got += queue_ops.data_of(broker.pop(queue, batch=2, partitions=3))
    assert sorted(got) == [[p, n] for p in range(8) for n in range(2)]


def test_a_batch_spans_pushes(broker, queue):
    for payloads in ([0, 1], [2], [3, 4]):
        queue_ops.push(broker, queue, *payloads)
    first = broker.pop(queue, batch=4)
    assert queue_ops.offsets_of(first) == [0, 1, 2, 3]
    assert queue_ops.acked(queue_ops.ack(broker, first["messages"]))
    assert queue_ops.offsets_of(broker.pop(queue, batch=4)) == [4]


def test_the_attempt_counts_expiries_and_retries(broker, queue, clock):
    """test_contract_ack.py covers a response that is never read."""
    queue_ops.configure(broker, queue, leaseTime=1)
    queue_ops.push(broker, queue, "m")
    for attempt in (1, 2, 3):
        clock.advance(1.1)
        got = broker.pop(queue)
        assert [message["deliveryAttempt"] for message in got["messages"]] == [attempt]
    queue_ops.ack(broker, got["messages"], "retry")
    assert broker.pop(queue)["messages"][0]["deliveryAttempt"] == 4


@pytest.mark.parametrize("stop", ["kill9", "terminate"])
def test_a_group_registered_by_an_empty_pop_survives_a_restart(make_broker, stop):
    broker = make_broker().start()
    queue_ops.push(broker, "q", "backlog", partition="old")
    assert broker.pop("q", consumerGroup="g", subscriptionMode="new", partitions=64) is None
    getattr(broker, stop)()
    broker.start()
    queue_ops.push(broker, "q", "fresh", partition="later")
    assert queue_ops.data_of(broker.pop("q", consumerGroup="g", partitions=64)) == ["fresh"]


def test_a_stored_mode_wins_over_that_of_a_pop(broker, queue):
    queue_ops.push(broker, queue, 0, 1, 2)
    first = broker.pop(queue, batch=1, consumerGroup="g", **ALL)
    assert queue_ops.acked(queue_ops.ack(broker, first["messages"], group="g"))
    assert queue_ops.data_of(broker.pop(queue, batch=10, consumerGroup="g", subscriptionMode="new")) == [1, 2]


def test_a_pinned_pop_before_the_registration_hides_no_backlog(broker, queue):
    broker.push([{"queue": queue, "partition": name, "payload": name} for name in "abc"])
    assert queue_ops.data_of(broker.pop(queue, "a", consumerGroup="g", **ALL)) == ["a"]
    assert sorted(queue_ops.data_of(broker.pop(queue, partitions=64, consumerGroup="g", **ALL))) == ["b", "c"]


def test_a_pop_begins_where_retention_ended(make_broker, clock):
    """Retention removes two of four messages, then all of them."""
    broker = make_broker(RETENTION_INTERVAL="50").start()
    queue_ops.configure(broker, "q", retentionEnabled=True, retentionSeconds=2)
    queue_ops.push(broker, "q", 0, 1)
    clock.advance(1.2)
    queue_ops.push(broker, "q", 2, 3)
    clock.advance(1.1)
    wait_until(lambda: queue_ops.bounds(broker, "q") == (2, 4))
    assert queue_ops.offsets_of(broker.pop("q", batch=1, leaseSeconds=1)) == [2]
    clock.advance(1.1)
    wait_until(lambda: queue_ops.bounds(broker, "q") == (4, 4))
    wait_until(lambda: broker.pop("q", "p") is None and queue_ops.next_offset(broker, "q") == 4)
    assert queue_ops.depth(broker, "q")["pending"] == 0


def test_two_groups_polling_during_partition_creation_both_get_its_first_message(broker, queue):
    """Twenty partitions are created while both groups poll."""
    queue_ops.configure(broker, queue)
    got: dict[str, list] = {"one": [], "two": []}
    for group in got:
        assert broker.pop(queue, consumerGroup=group, subscriptionMode="new") is None
    stop = threading.Event()

    def poll(group):
        while not stop.is_set() and len(got[group]) < 20:
            params = {
                "consumerGroup": group,
                "commitOnDelivery": "true",
                "partitions": 4,
                "wait": "true",
                "timeout": 300,
            }
            response = requests.get(broker.url(f"/api/v1/pop/queue/{queue}"), params=params, timeout=30)
            got[group] += (
                [message["data"] for message in response.json()["messages"]] if response.status_code == 200 else []
            )

    pollers = [threading.Thread(target=poll, args=(group,)) for group in got]
    for poller in pollers:
        poller.start()
    for n in range(20):
        queue_ops.push(broker, queue, n, partition=f"p{n}")
    try:
        wait_until(lambda: all(len(rows) == 20 for rows in got.values()))
    finally:
        stop.set()
        for poller in pollers:
            poller.join()
    assert all(sorted(rows) == list(range(20)) for rows in got.values())


def test_a_renewal_after_a_restart_finds_the_lease(make_broker):
    broker = make_broker().start()
    queue_ops.push(broker, "q", "m")
    got = broker.pop("q", leaseSeconds=50)
    broker.kill9()
    broker.start()
    response = broker.post(f"/api/v1/lease/{got['leaseId']}/extend", {"seconds": 60}).json()
    assert response["success"] is True
    assert response["renewed"] == 1
    assert queue_ops.acked(queue_ops.ack(broker, got["messages"]))
    assert queue_ops.nothing_deliverable(broker, "q")


def test_an_ack_immediately_after_the_pop_finds_the_partition(broker, queue):
    """Each of fifty partitions is acked immediately on another connection."""
    for n in range(50):
        name = f"p{n}"
        queue_ops.push(broker, queue, n, partition=name)
        message = broker.pop(queue, name)["messages"][0]
        response = requests.post(
            broker.url("/api/v1/ack"),
            timeout=30,
            json={
                "transactionId": message["transactionId"],
                "partitionId": message["partitionId"],
                "leaseId": message["leaseId"],
            },
        )
        assert response.json()[0]["success"] is True, response.text


@pytest.mark.parametrize("payload", [{"meter": 7, "text": "x" * 20_000}, None, "text"], ids=["large", "null", "text"])
def test_a_dead_letter_carries_its_payload(make_broker, payload):
    """The payload survives both the removal of the message and a crash."""
    broker = make_broker(RETENTION_INTERVAL="50").start()
    queue_ops.push(broker, "q", payload, ids=["t"])
    queue_ops.ack(broker, broker.pop("q")["messages"], "dlq")
    # Set last, so that no message expires during the steps above.
    queue_ops.configure(broker, "q", retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: queue_ops.bounds(broker, "q") == (1, 1))
    broker.kill9()
    broker.start()
    dead_letters = queue_ops.dead_letters(broker, "q")
    assert [
        (dead_letter["transactionId"], dead_letter["data"], dead_letter["payload"]) for dead_letter in dead_letters
    ] == [("t", payload, payload)]


def test_a_batch_ack_with_one_wrong_lease_acks_the_other_partition(broker, queue):
    """Results are in request order."""
    broker.push([{"queue": queue, "partition": name, "payload": name} for name in "ab"])
    messages = broker.pop(queue, partitions=2, batch=10)["messages"]
    rows = [
        {"transactionId": m["transactionId"], "partitionId": m["partitionId"], "leaseId": lease}
        for m, lease in zip(messages, (messages[0]["leaseId"], "01b7c0df-1111-7222-8333-444455556666"))
    ]
    results = broker.post("/api/v1/ack/batch", {"acknowledgments": rows[::-1]}).json()
    assert [row["success"] for row in results] == [False, True]
    assert [row["transactionId"] for row in results] == [messages[1]["transactionId"], messages[0]["transactionId"]]
    assert queue_ops.acked(queue_ops.ack(broker, messages[1:]))


def test_a_transaction_whose_lease_went_to_another_worker_pushes_nothing(broker, queue, other):
    queue_ops.configure(broker, queue, leaseTime=1)
    queue_ops.push(broker, queue, "m")
    mine = broker.pop(queue)["messages"][0]
    theirs = broker.pop(queue, wait="true", timeout=20000, leaseSeconds=60)["messages"][0]
    response = queue_ops.transaction(broker, queue_ops.ack_operation(mine), queue_ops.push_operation(other, "out"))
    assert response["success"] is False
    assert response["reason"] == "rejected_ack"
    assert response["results"] == []
    assert queue_ops.nothing_deliverable(broker, other)
    assert queue_ops.acked(queue_ops.ack(broker, [theirs]))


@pytest.mark.parametrize("fenced,reason", [(True, "rejected_ack"), (False, "duplicate")])
def test_a_repeated_transaction_reports_why_it_fails(broker, queue, other, fenced, reason):
    queue_ops.push(broker, queue, "m")
    message = broker.pop(queue)["messages"][0]
    parts = (
        queue_ops.ack_operation(message, **({} if fenced else {"leaseId": None})),
        queue_ops.push_operation(other, "out", ids=["out-m"]),
    )
    assert queue_ops.transaction(broker, *parts)["success"] is True
    again = queue_ops.transaction(broker, *parts)
    assert again["success"] is False
    assert again["reason"] == reason
    assert queue_ops.data_of(broker.pop(other, batch=10)) == ["out"]


def test_one_partition_too_large_fails_alone(make_broker):
    broker = make_broker(QUEEN_RAFT_ENTRY_MAX_BYTES="20000").start()
    sizes = {"a": 10, "b": 50_000, "c": 10}
    results = broker.push([{"queue": "q", "partition": name, "payload": "x" * size} for name, size in sizes.items()])
    assert [row["status"] for row in results] == ["queued", "error", "queued"]
    assert "offset" not in results[1]
    assert sorted(message["partition"] for message in broker.pop("q", partitions=64)["messages"]) == ["a", "c"]


def test_a_scan_of_changed_partitions_returns_each_existing_partition_once(broker, queue):
    """Other partitions are created during the scan."""
    before = [f"old-{n}" for n in range(100)]
    broker.push([{"queue": queue, "partition": name, "payload": 1} for name in before])
    stop = threading.Event()

    def grow():
        for n in range(10_000):
            if stop.is_set():
                return
            requests.post(
                broker.url("/api/v1/push"),
                timeout=30,
                json={"items": [{"queue": queue, "partition": f"new-{n}", "payload": 1}]},
            )

    growing = threading.Thread(target=grow)
    growing.start()
    names, after = [], None
    try:
        while True:
            ask = {"entries": [{"queue": queue, "limit": 7, "after": after}]}
            page = broker.post("/api/v1/partitions/changed", ask).json()["entries"][0]
            names += [partition["name"] for partition in page["partitions"]]
            after = page["next"]
            if after is None or len(names) > 5000:
                break
    finally:
        stop.set()
        growing.join()
    assert after is None
    assert len(names) == len(set(names))
    assert set(before) <= set(names)
