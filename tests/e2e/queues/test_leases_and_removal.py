"""An ack under a live lease succeeds, whatever has removed messages before or during the lease."""

import json

import pytest

from compacted import RECLAIMING
from queue_ops import configure, ids_of, push_id_objects
from test_retention import QUICK
from test_retention_limits import wait_start
from waiting import wait_until

GROUP = {"consumerGroup": "g", "subscriptionMode": "all"}


def pass_the_cursor(broker, removed: int) -> None:
    """Group g completes one message. Of the following ones, only "x", "y" and "z" are retained."""
    push_id_objects(broker, "q", "first")
    broker.ack_all(broker.pop("q", **GROUP), "g")
    for start in range(0, removed, 10_000):
        broker.push([{"queue": "q", "partition": "p", "payload": 0}] * min(10_000, removed - start))
    push_id_objects(broker, "q", *"xyz")
    configure(broker, "q", retentionMessages=3)
    wait_start(broker, removed + 1)


@pytest.mark.parametrize("removed", [5, pytest.param(1_050_000, marks=pytest.mark.full)])
def test_acks_succeed_after_retention_has_passed_the_cursor(make_broker, removed):
    broker = make_broker(**QUICK).start()
    pass_the_cursor(broker, removed)

    results = broker.ack_all(broker.pop("q", **GROUP), "g")

    assert [result["success"] for result in results] == [True] * 3
    [partition] = broker.get("/api/v1/consumer-groups/g").json()["q"]["partitions"]
    assert partition["totalConsumed"] == 4


def test_a_stream_gets_each_input_once_after_retention_has_passed_its_cursor(make_broker):
    broker = make_broker(**QUICK).start()
    pass_the_cursor(broker, 5)
    query = broker.post("/streams/v1/queries", {"name": "s", "source_queue": "q", "config_hash": "v1"}).json()[
        "query_id"
    ]

    processed = []
    while popped := broker.pop("q", **GROUP):
        processed.append(ids_of(popped)[0])
        cycle = {
            "query_id": query,
            "partition_id": popped["partitionId"],
            "consumer_group": "g",
            "release_lease": False,
        }
        assert broker.post("/streams/v1/cycle", {**cycle, "ack": {"leaseId": popped["leaseId"], "count": 1}}).json()[
            "success"
        ]
        broker.post("/streams/v1/cycle", {**cycle, "ack": {"leaseId": popped["leaseId"], "status": "retry"}})

    assert processed == ["x", "y", "z"]


def lease_and_remove(make_broker, **options):
    """Returns the broker and its lease of "a" and "b", once compaction has taken the later message
    "unleased" from the disk."""
    broker = make_broker(**RECLAIMING, QUEEN_QLOG_COMPACT_MIN_DEAD_PCT="1", QUEEN_ENCRYPTION_KEY="7" * 64).start()
    configure(broker, "q", retentionMessages=3, dedupWindowSeconds=0, leaseTime=3600, **options)
    push_id_objects(broker, "q", "a", "b")
    leased = broker.pop("q", **GROUP)
    push_id_objects(broker, "q", "unleased")
    assert broker.files_with("qlog", "unleased")

    push_id_objects(broker, "q", *"xyz")
    wait_until(lambda: not broker.files_with("qlog", "unleased"), interval=0.1)
    return broker, leased


def test_a_lease_outlasts_its_messages_and_a_restart(make_broker):
    broker, leased = lease_and_remove(make_broker)
    broker.kill9()
    broker.start()
    first, second = leased["messages"]

    assert broker.ack_all({"messages": [first]}, "g")[0]["success"]
    assert broker.ack_all({"messages": [first]}, "g")[0]["noop"]
    ack = {
        "type": "ack",
        "consumerGroup": "g",
        "status": "completed",
        **{name: second[name] for name in ("transactionId", "partitionId", "leaseId")},
    }
    assert broker.post("/api/v1/transaction", {"operations": [ack]}).json()["success"]
    assert ids_of(broker.pop("q", **GROUP)) == ["x", "y", "z"]


@pytest.mark.parametrize("encrypted", [False, True])
def test_a_removed_message_of_a_lease_becomes_a_dead_letter_and_is_redriven(make_broker, encrypted):
    broker, leased = lease_and_remove(make_broker, encryptionEnabled=encrypted)

    assert [result["dlq"] for result in broker.ack_all(leased, "g", "dlq")] == [True, True]

    letters = broker.get("/api/v1/dlq", queue="q").json()["messages"]
    assert sorted(letter["data"]["id"] for letter in letters) == ["a", "b"]
    assert bool(broker.files_with("", json.dumps({"id": "a"}))) != encrypted
    assert broker.post("/api/v1/redrives", {"queue": "q"}).ok
    wait_until(lambda: not broker.get("/api/v1/dlq", queue="q").json()["messages"])
    assert [message["data"]["id"] for message in broker.pop("q", **GROUP)["messages"]] == ["a", "b"]
