"""The HTTP API used by stream runners."""

import json
import random
import threading
import time
import uuid

import pytest

from api_errors import status_and_code
from queue_ops import push_numbered
from test_encryption import KEY, assert_nowhere, set_encryption
from waiting import wait_until

UNKNOWN = "01b7c0df-1111-7222-8333-444455556666"
OTHER = "018f2b3c-0000-7000-8000-0000000000aa"


def register(broker, name="sales", config_hash="h1", tenant=None, **more):
    body = {"name": name, "source_queue": "in", "config_hash": config_hash, **more}
    headers = {"x-queen-tenant": tenant} if tenant else {}
    return broker.session.post(broker.url("/streams/v1/queries"), json=body, headers=headers, timeout=60)


def query_of(broker, name="sales"):
    response = register(broker, name)
    assert response.status_code == 200, response.text
    return response.json()["query_id"]


def cycle(broker, query, partition, tenant=None, **more):
    body = {"query_id": query, "partition_id": partition, "consumer_group": "streams.sales", **more}
    headers = {"x-queen-tenant": tenant} if tenant else {}
    return broker.session.post(broker.url("/streams/v1/cycle"), json=body, headers=headers, timeout=60)


def committed(broker, query, partition, **more):
    response = cycle(broker, query, partition, **more)
    assert response.status_code == 200, response.text
    assert response.json()["success"] is True, response.text
    return response.json()


def assert_rejected(broker, query, partition, reason, **more):
    response = cycle(broker, query, partition, **more)
    body = response.json()
    assert response.status_code == 200, response.text
    assert body["success"] is False, response.text
    assert body["reason"] == reason, response.text
    assert list(body) == ["success", "error", "reason"]
    assert body["error"]


def state(broker, query, partition, **more):
    response = broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": partition, **more})
    assert response.status_code == 200, response.text
    assert response.json()["success"] is True, response.text
    return {row["key"]: row["value"] for row in response.json()["rows"]}


def upsert(key, value):
    return {"type": "upsert", "key": key, "value": value}


def take(broker, group="streams.sales", **params):
    """Pops for the group and returns (partitionId, leaseId, payloads)."""
    popped = broker.pop("in", "p", consumerGroup=group, subscriptionMode="all", **{"batch": 100, **params})
    if popped is None:
        return None
    return popped["partitionId"], popped["leaseId"], [m["data"] for m in popped["messages"]]


def ack_leg(lease, count=0, status="completed"):
    return {"transactionId": "informative", "leaseId": lease, "status": status, "count": count}


# ---- the registry ----


def test_registering_finds_a_query_by_its_name(broker):
    first = register(broker)
    query = first.json()["query_id"]
    assert first.json() == {
        "success": True,
        "query_id": query,
        "name": "sales",
        "config_hash": "h1",
        "fresh": True,
        "reset": False,
    }
    assert list(first.json()) == ["success", "query_id", "name", "config_hash", "fresh", "reset"]
    assert uuid.UUID(query).version == 7
    again = register(broker, reset=True, sink_queue="out", source_queue="in2").json()
    assert again["query_id"] == query
    assert again["fresh"] is False
    assert again["reset"] is False
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []
    assert (
        broker.get("/api/v1/consumer-groups").json() in ([], {"consumerGroups": []})
        or "streams" not in broker.get("/api/v1/consumer-groups").text
    )


def test_a_changed_hash_needs_a_reset_that_drops_state_and_keeps_the_cursor(broker):
    query, other = query_of(broker), query_of(broker, "other")
    push_numbered(broker, "in", 3)
    partition, lease, _ = take(broker)
    committed(broker, query, partition, state_ops=[upsert("k", 1)], ack=ack_leg(lease))
    committed(broker, other, partition, state_ops=[upsert("k", 2)])
    response = register(broker, config_hash="h2")
    assert response.status_code == 409
    assert response.json() == {
        "success": False,
        "query_id": query,
        "name": "sales",
        "error": "config_hash mismatch; retry with reset:true",
    }
    assert state(broker, query, partition) == {"k": 1}
    done = register(broker, config_hash="h2", reset=True).json()
    assert done["query_id"] == query
    assert done["fresh"] is False
    assert done["reset"] is True
    assert state(broker, query, partition) == {}
    assert state(broker, other, partition) == {"k": 2}
    assert take(broker) is None  # nothing is counted again
    assert register(broker, config_hash="h2").json()["reset"] is False


def test_missing_fields_are_named(broker):
    whole = {"name": "n", "source_queue": "s", "config_hash": "h"}
    for field in whole:
        for body in ({k: v for k, v in whole.items() if k != field}, {**whole, field: ""}, {**whole, field: None}):
            response = broker.post("/streams/v1/queries", body)
            assert response.status_code == 400
            assert response.json() == {"error": f"{field} is required", "code": "bad_request"}
    for body in ("", "[1]", "{", '{"name":1'):
        assert broker.post("/streams/v1/queries", body).json()["code"] == "bad_body"
    assert register(broker, "n").json()["fresh"] is True


def test_a_tenant_without_a_grant_is_denied(make_broker):
    """Another tenant's queries and partitions are invisible."""
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    response = register(broker, tenant=OTHER)
    assert response.status_code == 403
    body = response.json()
    assert body["success"] is False
    assert body["denied"] is True
    assert body["error"]
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    response = cycle(broker, query, partition, tenant=OTHER, state_ops=[upsert("k", 1)])
    assert response.status_code == 404
    assert response.json() == {"success": False, "error": "query or partition not found"}
    response = broker.session.post(
        broker.url("/streams/v1/state/get"),
        json={"query_id": query, "partition_id": partition},
        headers={"x-queen-tenant": OTHER},
    )
    assert response.status_code == 404
    assert response.json() == {"error": "not found"}


def test_other_routes_of_the_prefix_do_not_exist(broker):
    response = broker.post("/streams/v1/nothing", {})
    assert status_and_code(response) == (404, "no_such_route")


# ---- state ----


def test_state_is_filtered_and_sorted_by_bytes(broker):
    """Values come back as they were sent."""
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    ops = [
        upsert("b", {"windowEnd": 20}),
        upsert("a", {"windowEnd": 10}),
        upsert("ab", {"windowEnd": "10"}),
        upsert("é", [1]),
        {"key": "none"},
        upsert("gone", 1),
        {"type": "delete", "key": "gone"},
        {"type": "delete", "key": "never"},
    ]
    assert committed(broker, query, partition, state_ops=ops)["state_ops_applied"] == 8
    rows = broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": partition}).json()["rows"]
    assert [row["key"] for row in rows] == ["a", "ab", "b", "none", "é"]
    assert all(len(row["updated_at"]) == 27 and row["updated_at"].endswith("Z") for row in rows)
    assert state(broker, query, partition)["none"] is None
    assert list(state(broker, query, partition, keys=["b", "a", "x"])) == ["a", "b"]
    assert list(state(broker, query, partition, keys=[], key_prefix="a")) == ["a", "ab"]
    assert list(state(broker, query, partition, keys=["a", "b"], key_prefix="b")) == ["b"]
    assert list(state(broker, query, partition, ripe_at_or_before=19)) == ["a"]
    assert list(state(broker, query, partition, ripe_at_or_before=20)) == ["a", "b"]
    text = '{"b" : 1.50, "a":"é", "n":123456789012345678901234567890}'
    raw = '{"query_id":"%s","partition_id":"%s","state_ops":[{"key":"raw","value":%s}]}' % (query, partition, text)
    assert broker.post("/streams/v1/cycle", raw).json()["success"] is True
    assert (
        '"value":' + text
        in broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": partition, "keys": ["raw"]}).text
    )


@pytest.mark.full
def test_only_the_ripe_windows_count_against_the_limit_of_a_response(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    broker.push([{"queue": "in", "partition": "p", "payload": 1}])
    query, (partition, _, _) = query_of(broker), take(broker)
    for end in range(700):  # above 32 MiB in all
        committed(broker, query, partition, state_ops=[upsert(f"w{end}", {"windowEnd": end, "sum": "x" * 50_000})])

    assert list(state(broker, query, partition, ripe_at_or_before=1)) == ["w0", "w1"]
    everything = broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": partition})
    assert everything.json()["code"] == "memory_pressure"


def test_state_beyond_the_response_budget_must_be_read_in_parts(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    keys = [f"{prefix}{n}" for prefix in "ab" for n in range(20)]
    for key in keys:
        committed(broker, query, partition, state_ops=[upsert(key, "x" * 900_000)])
    for selection in ({}, {"keys": keys}):
        response = broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": partition, **selection})
        assert status_and_code(response) == (503, "memory_pressure")
        assert "key_prefix" in response.json()["error"]
    assert len(state(broker, query, partition, key_prefix="a")) == 20


def test_the_uuid_of_a_partition_names_it_too(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    name = broker.get("/api/v1/messages", queue="in").json()["messages"][0]["partitionId"]
    assert len(name) == 36
    assert committed(broker, query, name, state_ops=[upsert("k", 1)])["partition_id"] == partition
    assert state(broker, query, name) == {"k": 1}
    for nowhere in (UNKNOWN, "999", "-1", "x"):
        assert cycle(broker, query, nowhere).json() == {"success": False, "error": "query or partition not found"}
        response = broker.post("/streams/v1/state/get", {"query_id": query, "partition_id": nowhere})
        assert response.status_code == 404
        assert response.json() == {"error": "not found"}
    assert cycle(broker, UNKNOWN, partition).status_code == 404


def test_committed_state_is_immediately_visible(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    for number in range(50):
        committed(broker, query, partition, state_ops=[upsert("k", number)])
        assert state(broker, query, partition) == {"k": number}


# ---- the cycle ----

BROKEN = [
    {"state_ops": {}},
    {"state_ops": [7]},
    {"state_ops": [{"type": "put", "key": "k"}]},
    {"push_items": "x"},
    {"push_items": [7]},
    {"push_items": [{"queue": "q", "messageId": "x"}]},
    {"push_items": [{"queue": "q", "partition": 7}]},
    {"ack": [1]},
    {"ack": {"leaseId": 7}},
    {"ack": {"count": "3"}},
    {"ack": {"status": 1}},
    {"release_lease": "no"},
    {"consumer_group": 7},
    {"query_id": "x"},
    {"query_id": None},
    {"partition_id": 42},
    {"partition_id": None},
]


@pytest.mark.parametrize("broken", BROKEN, ids=json.dumps)
def test_a_malformed_body_is_400_and_changes_nothing(broker, broken):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, lease, _ = take(broker)
    whole = {
        "query_id": query,
        "partition_id": partition,
        "consumer_group": "streams.sales",
        "state_ops": [upsert("k", 1)],
        "push_items": [{"queue": "out", "payload": 1}],
        "ack": ack_leg(lease),
    }
    response = broker.post("/streams/v1/cycle", {**whole, **broken})
    assert status_and_code(response) == (400, "bad_request"), response.text
    assert state(broker, query, partition) == {}
    assert broker.pop("out") is None
    assert take(broker) is None


def test_state_pushes_and_ack_commit_together(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 17)
    popped = broker.pop("in", "p", batch=100)
    partition, lease = popped["partitionId"], popped["leaseId"]
    item = str(uuid.uuid4())
    response = cycle(
        broker,
        query,
        partition,
        consumer_group="",
        state_ops=[upsert("a", 1), upsert("b", 2)],
        push_items=[
            {"queue": "out", "partition": "c", "payload": {"sum": 31}},
            {"queue": "out", "data": [1]},
            {"queue": "out", "messageId": item},
        ],
        ack=ack_leg(lease, 3),
    )
    body = response.json()
    pushed = body.pop("push_results")
    assert body == {
        "success": True,
        "query_id": query,
        "partition_id": partition,
        "queueName": "in",
        "state_ops_applied": 2,
        "ack_result": {"success": True, "count": 17, "lease_released": True, "dlq": False},
    }
    assert [list(p) for p in pushed] == [["queueName", "messageId", "transactionId", "status"]] * 3
    assert [(p["queueName"], p["status"]) for p in pushed] == [("out", "created")] * 3
    assert all(p["transactionId"] == p["messageId"] for p in pushed)
    assert pushed[2]["messageId"] == item
    assert [m["data"] for m in broker.pop("out", "c", batch=9)["messages"]] == [{"sum": 31}]
    assert [(m["data"], m["id"] == item) for m in broker.pop("out", "Default", batch=9)["messages"]] == [
        ([1], False),
        ({}, True),
    ]
    assert broker.pop("in", "p") is None


def test_a_lease_that_is_not_live_rejects_the_whole_cycle(broker, clock):
    """A retry of what was committed is refused too."""
    query = query_of(broker)
    broker.post("/api/v1/configure", {"queue": "in", "options": {"leaseTime": 1}})
    push_numbered(broker, "in", 2)
    partition, lease, _ = take(broker)
    more = {"state_ops": [upsert("k", 1)], "push_items": [{"queue": "out", "payload": 1}]}
    assert_rejected(broker, query, partition, "bad_lease", ack=ack_leg(UNKNOWN), **more)
    assert_rejected(broker, query, partition, "bad_lease", ack=ack_leg(lease), consumer_group="another", **more)
    clock.advance(1.2)
    assert_rejected(broker, query, partition, "bad_lease", ack=ack_leg(lease), **more)
    assert state(broker, query, partition) == {}
    assert broker.pop("out") is None
    partition, lease, again = take(broker, leaseSeconds=60)
    assert again == [0, 1]
    committed(broker, query, partition, ack=ack_leg(lease), **more)
    assert_rejected(broker, query, partition, "bad_lease", ack=ack_leg(lease), **more)
    assert len(broker.pop("out", batch=9)["messages"]) == 1


def test_a_nack_brings_the_messages_back_and_keeps_the_rest(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 3)
    broker.post("/api/v1/configure", {"queue": "in", "options": {"retryDelay": 0}})
    for status in ("retry", "failed"):
        partition, lease, data = take(broker)
        assert data == [0, 1, 2]
        body = committed(broker, query, partition, state_ops=[upsert(status, 1)], ack=ack_leg(lease, 3, status))
        assert body["ack_result"] == {"success": True, "count": 0, "lease_released": True, "dlq": False}
    assert len(state(broker, query, partition)) == 2
    for status in ("acked", "ok", "success", "", None):
        partition, lease, data = take(broker, batch=1)
        committed(broker, query, partition, ack=ack_leg(lease, 1, status))
        push_numbered(broker, "in", 1, first=10 + len(str(status)))
    assert take(broker)[2][0] != 0


def test_a_kept_lease_moves_by_count_and_no_further(broker, clock):
    query = query_of(broker)
    broker.post("/api/v1/configure", {"queue": "in", "options": {"leaseTime": 2}})
    push_numbered(broker, "in", 5)
    partition, lease, _ = take(broker)
    assert committed(broker, query, partition, ack=ack_leg(lease, 0), release_lease=False)["ack_result"]["count"] == 0
    assert cycle(broker, query, partition, ack=ack_leg(lease, -1), release_lease=False).status_code == 400
    body = committed(broker, query, partition, ack=ack_leg(lease, 2), release_lease=False)
    assert body["ack_result"] == {"success": True, "count": 2, "lease_released": False, "dlq": False}
    assert take(broker) is None
    clock.advance(2.2)
    partition, lease, data = take(broker)
    assert data == [2, 3, 4]
    push_numbered(broker, "in", 1, first=9)
    assert committed(broker, query, partition, ack=ack_leg(lease, 99), release_lease=False)["ack_result"]["count"] == 3
    assert take(broker)[2] == [9]


def test_without_a_leased_batch_there_is_nothing_to_ack(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition = broker.pop("in", "p", consumerGroup="someone", subscriptionMode="all")["partitionId"]
    assert_rejected(broker, query, partition, "no_batch", ack=ack_leg(""), state_ops=[upsert("j", 1)])
    _, lease, _ = take(broker)
    committed(broker, query, partition, ack=ack_leg(lease), state_ops=[upsert("k", 1)])
    assert_rejected(broker, query, partition, "no_batch", ack=ack_leg(""), state_ops=[upsert("k", 2)])
    assert state(broker, query, partition) == {"k": 1}
    assert committed(broker, query, partition, state_ops=[upsert("k", 3)], ack=None)["ack_result"] is None


def test_a_stored_transaction_id_rolls_the_cycle_back(broker):
    """A duplicate within one cycle is stored once."""
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    push_numbered(broker, "out", 1, partition="Default")
    partition, lease, _ = take(broker)
    assert_rejected(
        broker,
        query,
        partition,
        "duplicate",
        ack=ack_leg(lease),
        state_ops=[upsert("k", 1)],
        push_items=[
            {"queue": "out", "transactionId": "new", "payload": 1},
            {"queue": "out", "transactionId": "m0", "payload": 1},
        ],
    )
    assert state(broker, query, partition) == {}
    assert len(broker.pop("out", batch=9)["messages"]) == 1
    twice = [{"queue": "twice", "transactionId": "t", "payload": n} for n in range(2)]
    results = committed(broker, query, partition, ack=ack_leg(lease), push_items=twice)["push_results"]
    assert [r["status"] for r in results] == ["created", "duplicate"]
    assert results[0]["messageId"] == results[1]["messageId"]
    assert [m["data"] for m in broker.pop("twice", batch=9)["messages"]] == [0]


def test_pushes_into_an_encrypted_sink_are_encrypted(make_broker):
    """Without a key, the cycle is rejected."""
    broker = make_broker(QUEEN_ENCRYPTION_KEY=KEY, QUEEN_RAFT_QLOG_ZSTD_LEVEL="0").start()
    set_encryption(broker, "out")
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, lease, _ = take(broker)
    items = [{"queue": "out", "partition": "p", "payload": {"secret": "plain-as-day"}}]
    committed(broker, query, partition, ack=ack_leg(lease), push_items=items)
    assert broker.pop("out", "p")["messages"][0]["data"] == {"secret": "plain-as-day"}
    assert broker.terminate() == 0
    assert_nowhere(broker, "plain-as-day")
    broker.settings["QUEEN_ENCRYPTION_KEY"] = ""
    broker.start()
    assert_rejected(broker, query, partition, "encryption_required", push_items=items, state_ops=[upsert("k", 1)])
    assert state(broker, query, partition) == {}


def test_state_is_deleted_with_its_queue(broker):
    query = query_of(broker)
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    committed(broker, query, partition, state_ops=[upsert(f"k{n}", n) for n in range(2000)])
    assert broker.session.delete(broker.url("/api/v1/resources/queues/in")).status_code == 200
    assert cycle(broker, query, partition).status_code == 404
    push_numbered(broker, "in", 1)
    partition, _, _ = take(broker)
    assert state(broker, query, partition) == {}


# ---- exactly-once processing across crashes ----


@pytest.mark.on_disk
def test_state_matches_the_committed_input_across_kills(make_broker):
    """Workers count and forward messages, retrying unknown outcomes, while the node is killed repeatedly.

    The final state must match the output, which must contain every message once."""
    broker = make_broker().start()
    broker.post("/api/v1/configure", {"queue": "in", "options": {"leaseTime": 1}})
    query = query_of(broker)
    push_numbered(broker, "in", 300)
    done = threading.Event()

    def work(seed):
        chance = random.Random(seed)
        while not done.is_set():
            try:
                got = take(broker, batch=chance.randint(1, 20))
                if got is None:
                    time.sleep(0.05)
                    continue
                partition, lease, data = got
                before = state(broker, query, partition).get("sum", {"n": 0, "sum": 0})
                kept = chance.random() < 0.3
                used = data[: chance.randint(1, len(data))] if kept else data
                cycle(
                    broker,
                    query,
                    partition,
                    ack=ack_leg(lease, len(used)),
                    release_lease=not kept,
                    state_ops=[upsert("sum", {"n": before["n"] + len(used), "sum": before["sum"] + sum(used)})],
                    push_items=[{"queue": "out", "partition": "p", "payload": n} for n in used],
                )
            except Exception:  # the node is down or the response was lost; retry
                time.sleep(0.05)

    workers = [threading.Thread(target=work, args=(seed,)) for seed in range(2)]
    for worker in workers:
        worker.start()
    for _ in range(3):
        time.sleep(0.7)
        broker.kill9()
        broker.start()
    partition = broker.get("/api/v1/messages", queue="in", limit=1).json()["messages"][0]["partitionId"]
    try:
        wait_until(lambda: state(broker, query, partition).get("sum", {}).get("n", 0), lambda n: n >= 300, interval=0.2)
    finally:
        done.set()
    for worker in workers:
        worker.join()
    assert state(broker, query, partition) == {"sum": {"n": 300, "sum": sum(range(300))}}
    assert [r["payload"] for r in broker.fetch_all("out", "p")] == list(range(300))
