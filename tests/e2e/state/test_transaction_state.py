"""KV operations and timers commit or roll back with their transaction."""

import uuid
from datetime import timedelta

import pytest

from kv_ops import put
from published_client import with_client
from test_timers import FAR, call, cancel_op, fired_ids, peek, schedule_op, wait_ids
from test_transactions import ack_of, commit, leased, rolled_back, send

PUSH = {"type": "push", "items": [{"queue": "out", "transactionId": "p-1", "payload": 1}]}


def marker(key, **more) -> dict:
    return {"op": "putIfAbsent", "ns": "n", "key": key, "value": True, "ttlSeconds": 60, "required": True, **more}


def value_of(broker, key):
    return broker.post("/api/v1/kv", [{"op": "get", "ns": "n", "key": key}]).json()["results"][0].get("value")


def test_all_operation_kinds_apply_and_share_one_result_index_space(broker):
    """Results are ordered: operations, KV, timers, positions."""
    [message] = leased(broker)
    call(broker, schedule_op("nag", txn="nag-1"))
    results = commit(
        broker,
        operations=[ack_of(message), PUSH],
        kv=[put("a"), marker("m")],
        timers=[cancel_op("nag"), cancel_op("none", txn="sent"), schedule_op("new", 1000, txn="t-new")],
        positions=[{"queue": "in", "consumerGroup": "g", "partition": "p", "offset": 0}],
    )
    assert [result["index"] for result in results] == list(range(8))
    assert [result["type"] for result in results] == ["ack", "push", "kv", "kv", "timer", "timer", "timer", "position"]
    assert [result.get("opIndex") for result in results] == [None, None, 0, 1, 0, 1, 2, 0]
    assert results[2]["applied"] is True
    assert results[2]["key"] == "a"
    timers = [{k: v for k, v in result.items() if k not in ("index", "type", "opIndex")} for result in results[4:7]]
    assert timers[0] == {"ok": True, "status": "cancelled", "queue": "due", "timerKey": "nag", "txn": "nag-1"}
    assert timers[1] == {"ok": False, "status": "absent", "queue": "due", "timerKey": "none", "txn": "sent"}
    assert list(timers[2]) == ["ok", "status", "queue", "timerKey", "txn", "messageId", "deliverAt"]
    assert timers[2]["status"] == "scheduled"
    assert fired_ids(broker, "out") == ["p-1"]
    assert value_of(broker, "a") == 1
    assert wait_ids(broker, 1) == ["t-new"]
    popped = broker.pop("due", subscriptionMode="all")
    assert popped["messages"][0]["id"] == timers[2]["messageId"]


def test_a_timer_of_a_transaction_is_pending_and_can_be_cancelled(broker):
    commit(broker, operations=[PUSH], timers=[schedule_op("k")])
    assert peek(broker, "k")["found"] is True
    assert call(broker, cancel_op("k"))[0]["status"] == "cancelled"


def test_timers_alone_are_a_transaction(broker):
    """A transaction whose arrays are all empty is rejected."""
    assert [r["status"] for r in commit(broker, timers=[schedule_op("k"), cancel_op("l")])] == ["scheduled", "absent"]
    rolled_back(send(broker, operations=[], kv=[], timers=[], positions=[]), "bad_request")
    for name in ("kv", "timers", "positions", "operations"):
        rolled_back(send(broker, **{"operations": [PUSH], name: 7}), "bad_request", 400)


def test_a_rolled_back_transaction_leaves_timers_as_they_were(broker):
    """A failed marker precondition rolls back both the cancel and the schedule."""
    call(broker, schedule_op("pending", txn="was"))
    commit(broker, kv=[marker("m")])
    body = rolled_back(
        send(
            broker,
            operations=[PUSH],
            kv=[put("a"), marker("m")],
            timers=[cancel_op("pending"), schedule_op("new"), schedule_op("pending2")],
        ),
        "kv_precondition",
    )
    assert body["ok"] is False
    assert body["failedIndex"] == 2
    assert body["kvReason"] == "exists"
    assert body["value"] is True
    assert body["version"] > 0
    assert peek(broker, "pending")["txn"] == "was"
    assert not peek(broker, "new")["found"]
    assert value_of(broker, "a") is None
    assert fired_ids(broker, "out") == []


def test_a_failed_ack_or_push_rolls_back_the_timers(broker):
    """Failures of acks, pushes, positions and KV operations are reported first."""
    call(broker, schedule_op("pending"))
    broker.push([{"queue": "out", "partition": "Default", "transactionId": "p-1", "payload": 0}])
    legs = {"kv": [put("a", expect=7, required=True)], "timers": [cancel_op("pending"), schedule_op("new")]}
    lost = {"type": "ack", "transactionId": "x", "partitionId": "1"}
    nowhere = [{"queue": "none", "consumerGroup": "g", "offset": 0}]
    rolled_back(send(broker, operations=[lost, PUSH], positions=nowhere, **legs), "rejected_ack")
    rolled_back(send(broker, operations=[PUSH], positions=nowhere, **legs), "duplicate")
    rolled_back(send(broker, positions=nowhere, **legs), "queue_not_found")
    rolled_back(send(broker, **legs), "kv_precondition")
    assert peek(broker, "pending")["found"]
    assert not peek(broker, "new")["found"]


BAD = [
    ([{"op": "create", "queue": "q", "timerKey": "k"}], "bad_request"),
    ([7], "bad_request"),
    ([schedule_op("k", payload=b"", txn=7)], "bad_request"),
    ([schedule_op("k"), schedule_op("k")], "bad_request"),
    ([{**schedule_op("k"), "payload": "?"}], "bad_request"),
    ([schedule_op("k", payloadZstd=True)], "bad_request"),
    ([schedule_op("k", producerSub="me")], "timers_server_owned_field"),
    ([schedule_op("k", _x=1)], "timers_server_owned_field"),
]


@pytest.mark.shares_broker
@pytest.mark.parametrize("timers,reason", BAD, ids=lambda value: str(value)[:40])
def test_a_broken_timer_operation_is_400(broker, timers, reason):
    """The rest of the transaction has no effect."""
    rolled_back(send(broker, operations=[PUSH], kv=[put("a")], timers=[schedule_op("good"), *timers]), reason, 400)
    assert fired_ids(broker, "out") == []
    assert value_of(broker, "a") is None
    assert not peek(broker, "good")["found"]


def test_horizon_and_payload_limits_apply_but_the_count_limit_does_not(make_broker):
    """Violations return 200 with `bad_request`. The limit of 256 operations does not apply."""
    broker = make_broker(QUEEN_TIMERS_MAX_HORIZON_S="60", QUEEN_TIMERS_MAX_PAYLOAD_BYTES="10").start()
    rolled_back(send(broker, timers=[schedule_op("k", 60_001)]), "bad_request")
    rolled_back(send(broker, timers=[schedule_op("k", 1, payload="[1,2,3,4,5]")]), "bad_request")
    rolled_back(send(broker, timers=[cancel_op("k" * 500)]), "name_too_long")
    results = commit(broker, timers=[schedule_op(str(n), 60_000, payload="1") for n in range(300)])
    assert len(results) == 300
    assert broker.get("/api/v1/timers/due", mode="count", prefix="1").json()["count"] == 111


def test_an_encrypted_queue_rejects_plaintext(broker):
    broker.post("/api/v1/configure", {"queue": "due", "options": {"encryptionEnabled": True}})
    rolled_back(send(broker, operations=[PUSH], timers=[schedule_op("k", encrypted=True)]), "bad_request")
    rolled_back(send(broker, operations=[PUSH], timers=[schedule_op("k")]), "encryption_required")
    assert fired_ids(broker, "out") == []


KV_SHAPES = [
    ({"op": "getPrefix", "ns": "n", "prefix": "a"}, "kv_get_prefix_not_allowed_in_transaction", 400),
    ({"op": "put", "ns": "N", "key": "k", "value": 1, "forever": True}, "kv_bad_namespace", 400),
    ({"op": "put", "ns": "n", "key": "k", "value": "x" * 70_000, "forever": True}, "kv_value_too_large", 413),
    ({"op": "get", "ns": "n", "key": "k" * 513}, "kv_key_too_large", 413),
]


@pytest.mark.shares_broker
@pytest.mark.parametrize("op,reason,status", KV_SHAPES, ids=lambda value: str(value)[:30])
def test_an_invalid_kv_operation_reports_the_kv_reason(broker, op, reason, status):
    rolled_back(send(broker, operations=[PUSH], kv=[op], timers=[schedule_op("k")]), reason, status)
    assert fired_ids(broker, "out") == []
    assert not peek(broker, "k")["found"]


def test_the_bounds_of_kv_inside_are_64_operations_and_256_keys(broker):
    commit(broker, kv=[put(f"k{n}") for n in range(64)])
    rolled_back(send(broker, kv=[put(f"k{n}") for n in range(65)]), "kv_too_many_ops", 400)
    commit(broker, kv=[{"op": "getMany", "ns": "n", "keys": [f"k{n}" for n in range(256)]}])
    rolled_back(
        send(broker, kv=[{"op": "getMany", "ns": "n", "keys": [f"k{n}" for n in range(257)]}]), "kv_too_many_keys", 400
    )


def test_reads_see_the_transactions_own_writes_and_cause_no_rollback(broker):
    """A read is evaluated at its position. Neither a miss nor a failed put without `required` causes a rollback."""
    results = commit(
        broker,
        operations=[PUSH],
        kv=[
            {"op": "get", "ns": "n", "key": "none"},
            put("a", 7),
            {"op": "getMany", "ns": "n", "keys": ["a", "b"]},
            put("c", expect=9),
        ],
    )
    assert results[1]["found"] is False
    assert [row["value"] for row in results[3]["rows"]] == [7]
    assert results[3]["missing"] == ["b"]
    assert results[4]["applied"] is False
    assert results[4]["reason"] == "absent"
    assert fired_ids(broker, "out") == ["p-1"]


def test_counters_checks_and_timers_are_atomic(broker):
    """A failed required check rolls back the timer too."""
    incr = {"op": "incr", "ns": "n", "key": "count", "delta": 1, "forever": True}
    first = commit(
        broker,
        kv=[incr, {"op": "check", "ns": "n", "key": "none", "expect": 0, "required": True}],
        timers=[schedule_op("a")],
    )
    assert first[0]["value"] == 1
    assert first[1]["applied"] is True
    assert first[2]["status"] == "scheduled"
    check = {"op": "check", "ns": "n", "key": "none", "expect": 7, "required": True}
    body = rolled_back(send(broker, kv=[incr, check], timers=[cancel_op("a")]), "kv_precondition")
    assert body["failedIndex"] == 1
    assert body["kvReason"] == "absent"
    assert value_of(broker, "count") == 1
    assert peek(broker, "a")["found"]


def test_a_repeated_transaction_is_applied_again(broker):
    """A retry is safe only because of its contents: a released lease, a deduplicated id or a marker."""
    [message] = leased(broker)
    timers = [schedule_op("k", txn="t")]
    acked = {"operations": [ack_of(message)], "kv": [put("a")], "timers": timers}
    commit(broker, **acked)
    version = broker.post("/api/v1/kv", [{"op": "get", "ns": "n", "key": "a"}]).json()["results"][0]["version"]
    rolled_back(send(broker, **acked), "rejected_ack")
    commit(broker, operations=[PUSH], timers=timers)
    rolled_back(send(broker, operations=[PUSH], timers=timers), "duplicate")
    commit(broker, kv=[marker("m")], timers=timers)
    rolled_back(send(broker, kv=[marker("m")], timers=timers), "kv_precondition")
    again = commit(broker, kv=[put("a")], timers=timers)
    assert again[0]["version"] > version
    assert again[1]["status"] == "rescheduled"


@pytest.mark.parametrize("ends", ["terminate", "kill9"])
def test_transactional_timer_changes_survive_a_restart(make_broker, ends):
    """After a crash, committed pushes, keys and timers are present, and rolled-back ones are absent."""
    broker = make_broker().start()
    call(broker, schedule_op("old"), schedule_op("kept"))
    commit(broker, operations=[PUSH], kv=[marker("m")], timers=[cancel_op("old"), schedule_op("new", 1500)])
    rolled_back(send(broker, kv=[marker("m")], timers=[cancel_op("kept"), schedule_op("never")]), "kv_precondition")
    getattr(broker, ends)()
    broker.start()
    assert [peek(broker, key)["found"] for key in ("old", "kept", "never")] == [False, True, False]
    assert fired_ids(broker, "out") == ["p-1"]
    assert value_of(broker, "m") is True
    assert wait_ids(broker, 1) == ["txn-new"]


@with_client()
async def test_client_schedules_and_cancels_inside(client, broker):
    queue = f"q-{uuid.uuid4().hex[:6]}"
    await client.timers.schedule(queue, "nag", {"n": 1}, delay_ms=FAR)
    transaction = client.transaction().queue("out").push([{"data": {"o": 4}}])
    transaction = transaction.timer(queue).key("nag").cancel()
    transaction = (
        transaction.timer(queue).key("next").payload({"n": 2}).after_ms(FAR).partition("p").txn("t").schedule()
    )
    transaction = transaction.timer(queue).key("moved").payload(1).after(timedelta(minutes=30)).reschedule()
    result = await transaction.commit()
    assert result["success"]
    assert [r["status"] for r in result["results"][1:]] == ["cancelled", "scheduled", "scheduled"]
    assert (await client.timers.peek(queue, "next"))["txn"] == "t"
    assert not await client.timers.peek(queue, "nag")


@with_client()
async def test_client_claims_once_beside_its_timers(client, broker):
    queue = f"q-{uuid.uuid4().hex[:6]}"
    for n in range(2):
        transaction = client.transaction().once("done", "m-1", ttl_seconds=60)
        result = await transaction.timer(queue).key(str(n)).payload(n).after_ms(FAR).schedule().commit()
        assert result["success"] is (n == 0)
    assert result["reason"] == "kv_precondition"
    assert [row["timerKey"] for row in await client.timers.list_all(queue)] == ["0"]


@with_client()
async def test_client_guards_counts_and_schedules_in_one_step(client, broker):
    queue = f"q-{uuid.uuid4().hex[:6]}"
    lock = client.lock("report", ttl_seconds=30)
    assert await lock.acquire()
    transaction = client.transaction().guard(lock)
    transaction = transaction.kv.incr("n", "reports", delta=1, forever=True)
    transaction = transaction.timer(queue).key("next").payload({"n": 1}).after_ms(FAR).schedule()
    result = await transaction.commit()
    assert result["success"]
    assert [r["type"] for r in result["results"]] == ["kv", "kv", "timer"]
    assert result["results"][0]["op"] == "check"
    assert result["results"][1]["value"] == 1
    await lock.release()
    assert await client.timers.peek(queue, "next")
