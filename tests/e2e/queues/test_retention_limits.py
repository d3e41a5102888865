"""Retention by count and by size, and where it meets leases, dead letters, deduplication and evicted rows."""

import pytest

from eviction import metric
from queue_ops import configure, ids_of, push_id_objects
from test_retention import QUICK, fetch_entry, row
from waiting import wait_until


def wait_start(broker, offset: int) -> None:
    assert wait_until(lambda: fetch_entry(broker)["logStartOffset"], lambda start: start >= offset) == offset


def test_the_count_is_exact_and_follows_changes_of_the_limit(make_broker):
    broker = make_broker(**QUICK).start()
    push_id_objects(broker, "q", *"abcdefgh")
    configure(broker, "q", retentionMessages=5)
    wait_start(broker, 3)
    configure(broker, "q", retentionMessages=2)
    wait_start(broker, 6)
    configure(broker, "q", retentionMessages=4)
    push_id_objects(broker, "q", *"ijk")
    wait_start(broker, 7)
    broker.kill9()
    broker.start()
    assert row(broker)["messages"].items() >= {"total": 4, "pending": 4}.items()
    assert push_id_objects(broker, "q", "a")[0].items() >= {"status": "duplicate", "offset": 0}.items()
    assert ids_of(broker.pop("q", batch=10)) == list("hijk")


@pytest.mark.parametrize("evicted", [False, True])
def test_the_size_counts_whole_pushes_before_compression(make_broker, evicted):
    broker = make_broker(**QUICK, QUEEN_RAFT_TXN_WINDOW_MIN_S="1").start()
    configure(broker, "q", dedupWindowSeconds=1 if evicted else 3600)
    for n in range(10):
        broker.push([{"queue": "q", "partition": "p", "transactionId": str(n), "payload": "x" * 20_000}])
    each = row(broker)["retainedBytes"] // 10
    assert each > 20_000
    if evicted:
        wait_until(lambda: metric(broker, 'queen_dedup_memory_bytes{kind="rows"}') == 0)
    configure(broker, "q", retentionBytes=3 * each + 1)
    wait_start(broker, 6)
    configure(broker, "q", retentionBytes=3 * each)
    wait_start(broker, 7)
    assert row(broker)["retainedBytes"] == 3 * each
    configure(broker, "q", retentionBytes=1)
    wait_start(broker, 9)
    assert row(broker)["retainedBytes"] == each


@pytest.mark.parametrize("status,dead", [("completed", []), ("failed", []), ("dlq", ["a", "b"])])
def test_a_lease_on_removed_messages_can_be_settled(make_broker, status, dead):
    broker = make_broker(**QUICK).start()
    configure(broker, "q", retentionMessages=2, retryDelay=0)
    push_id_objects(broker, "q", "a", "b")
    leased = broker.pop("q", batch=2)
    push_id_objects(broker, "q", "c", "d", "e")
    wait_start(broker, 3)
    assert all(result["success"] for result in broker.ack_all(leased, status=status))
    assert sorted(letter["data"]["id"] for letter in broker.get("/api/v1/dlq", queue="q").json()["messages"]) == dead
    assert ids_of(broker.pop("q", batch=10)) == ["d", "e"]


def test_a_dead_letter_outlives_its_message_and_is_redriven(make_broker):
    broker = make_broker(**QUICK, QUEEN_RAFT_TXN_WINDOW_MIN_S="1").start()
    configure(broker, "q", retentionMessages=1, dedupWindowSeconds=1)
    push_id_objects(broker, "q", "a")
    broker.ack_all(broker.pop("q"), status="dlq")
    push_id_objects(broker, "q", "b", "c")
    wait_start(broker, 2)
    # Waits until the transaction ids are forgotten.
    wait_until(lambda: push_id_objects(broker, "q", "b")[0]["status"] == "queued", interval=0.2)
    wait_start(broker, 3)
    broker.ack_all(broker.pop("q", batch=10))
    assert broker.post("/api/v1/redrives", {"queue": "q"}).ok
    redriven = wait_until(lambda: broker.pop("q", batch=10))
    assert [message["data"] for message in redriven["messages"]] == [{"id": "a"}]
    assert broker.ack_all(redriven)[0]["success"]


@pytest.mark.parametrize("name", ["retentionMessages", "retentionBytes"])
def test_a_limit_is_a_natural_number_of_64_bits(broker, name):
    for wrong in (-1, 1.5, "7", 2**63):
        response = broker.post("/api/v1/configure", {"queue": "q", "options": {name: wrong}})
        assert response.status_code == 400, wrong
        assert name in response.json()["error"], wrong
    configure(broker, "q", **{name: 2**63 - 1})
    push_id_objects(broker, "q", "a")
    assert row(broker)["options"][name] == 2**63 - 1
    configure(broker, "q", **{name: None})
    assert row(broker)["options"][name] == 0
