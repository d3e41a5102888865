"""The HTTP contract of KV, reads by offset, queues, health and settings."""

import json
import re
import socket
import subprocess
import time

import pytest

from api_errors import status_and_code
from kv_ops import delete, get, kv, put
from queue_ops import item, message_counts

TIMESTAMP = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$")
KV_TIMESTAMP = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{0,5}[1-9])?\+00:00$")


# ---- KV ----


def test_elements_have_their_fields_in_order(broker):
    rows = kv(
        broker,
        put("a", {"x": 1.50}),
        put("b", 1, expect=7),
        get("a"),
        get("none"),
        {"op": "getMany", "ns": "n", "keys": ["a", "z"]},
        {"op": "getPrefix", "ns": "n", "prefix": "a"},
        delete("c"),
    )
    names = [
        ["index", "op", "applied", "key", "value", "version"],
        ["index", "op", "applied", "reason", "key", "value", "version"],
        ["index", "op", "found", "key", "value", "version", "expiresAt", "updatedAt"],
        ["index", "op", "found", "key"],
        ["index", "op", "rows", "missing", "truncated"],
        ["index", "op", "rows", "truncated", "nextAfter"],
        ["index", "op", "applied", "reason", "key", "value", "version"],
    ]
    assert [list(r) for r in rows] == names
    assert [r["index"] for r in rows] == list(range(7))
    assert rows[1]["reason"] == "absent"
    assert rows[1]["value"] is None
    assert rows[1]["version"] == 0
    assert rows[6]["reason"] == "absent"
    assert rows[2]["expiresAt"] is None
    assert KV_TIMESTAMP.match(rows[2]["updatedAt"])
    assert list(rows[4]["rows"][0]) == ["key", "value", "version", "expiresAt", "updatedAt"]
    assert rows[4]["missing"] == ["z"]
    assert rows[5]["nextAfter"] is None
    assert rows[5]["truncated"] is False


def test_bodies_and_the_empty_call(broker):
    """The body is an array or an object. An empty call returns []."""
    assert broker.post("/api/v1/kv", [put()]).json()["results"][0]["applied"] is True
    for body in ([], {"operations": []}):
        assert broker.post("/api/v1/kv", body).json() == {"results": []}


def test_a_value_keeps_its_text(broker):
    broker.post("/api/v1/kv", '[{"op":"put","ns":"n","key":"k","value":{"a":1.50, "b":1e2},"forever":true}]')
    assert '"value":{"a":1.50, "b":1e2}' in broker.post("/api/v1/kv", [get()]).text


INVALID_REQUESTS = [
    ("{", "kv_bad_body"),
    ("7", "kv_bad_body"),
    ('{"operations":7}', "kv_bad_body"),
    ("{}", "kv_bad_body"),
    (b'["\xff"]', "kv_bad_body"),
    ([7], "kv_bad_request"),
    ([{"op": "nope"}], "kv_unknown_op"),
    ([{"ns": "n"}], "kv_unknown_op"),
    ([{**get(), "tenant": "x"}], "kv_tenant_not_an_input"),
    ([{**get(), "tenantId": None}], "kv_tenant_not_an_input"),
    ([{**get(), "_tenant": 1}], "kv_tenant_not_an_input"),
    ([{**get(), "ns": "Upper"}], "kv_bad_namespace"),
    ([{**get(), "ns": ".x"}], "kv_bad_namespace"),
    ([{**get(), "ns": "n" * 65}], "kv_bad_namespace"),
    ([{"op": "get", "key": "k"}], "kv_bad_namespace"),
    ([{**get(), "ns": ["n"]}], "kv_bad_request"),
    ([get("")], "kv_bad_key"),
    ([{"op": "get", "ns": "n"}], "kv_bad_key"),
    ([get("a\0b")], "kv_bad_key"),
    ([get({})], "kv_bad_request"),
    ([{"op": "getPrefix", "ns": "n"}], "kv_prefix_required"),
    ([{"op": "getPrefix", "ns": "n", "prefix": ""}], "kv_prefix_required"),
    ([{"op": "getMany", "ns": "n", "keys": "k"}], "kv_bad_request"),
    ([{"op": "put", "ns": "n", "key": "k", "value": 1}], "kv_expiry_not_specified"),
    ([put(ttlSeconds=5, forever=True)], "kv_expiry_not_specified"),
    ([{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": False}], "kv_expiry_not_specified"),
    *[([put(ttlSeconds=t)], "kv_bad_ttl") for t in (1.5, "30", None, 0, -1)],
    ([{"op": "put", "ns": "n", "key": "k", "forever": True}], "kv_bad_request"),
    *[([put(expect=e)], "kv_bad_expect") for e in (-1, 1.5, None, "1")],
    ([{**put(), "op": "putIfAbsent", "expect": 1}], "kv_bad_expect"),
    ([put(required="yes")], "kv_bad_request"),
    ([put(required=None)], "kv_bad_request"),
    ([{"op": "getPrefix", "ns": "n", "prefix": "a", "limit": "x"}], "kv_bad_request"),
    ([{"op": "getPrefix", "ns": "n", "prefix": "a", "keysOnly": 1}], "kv_bad_request"),
    ([get()] * 257, "kv_too_many_ops"),
    ([{"op": "getMany", "ns": "n", "keys": ["k"] * 1025}], "kv_too_many_keys"),
    ([put(), delete()], "kv_duplicate_key_in_call"),
]


def test_errors_name_their_reason(broker):
    """Returns 400 with a code and a reason, and writes nothing."""
    wrong = []
    for body, reason in INVALID_REQUESTS:
        ops = [put("canary"), *body] if isinstance(body, list) and len(body) < 250 else body
        response = broker.post("/api/v1/kv", ops)
        got = (response.status_code, response.json().get("error"), response.json().get("reason"))
        if got != (400, "kv_bad_request", reason):
            wrong.append((str(body)[:80], reason, got))
    assert wrong == []
    assert kv(broker, get("canary"))[0]["found"] is False


@pytest.mark.parametrize(
    "op,reason",
    [
        (put(value="x" * 65535), "kv_value_too_large"),
        (get("k" * 513), "kv_key_too_large"),
        (get("k" * 500), "kv_key_too_large"),
    ],
)
def test_oversized_input_is_413(broker, op, reason):
    response = broker.post("/api/v1/kv", [op])
    assert response.status_code == 413
    assert response.json()["error"] == "payload_too_large"
    assert response.json()["reason"] == reason
    assert kv(broker, put(value="x" * 65534))[0]["applied"] is True


def test_scalars_are_coerced(broker):
    """The number 7 is accepted as "7", and 30.0 as an integer."""
    kv(broker, {"op": "put", "ns": 7, "key": 7.5, "value": 1, "ttlSeconds": 30.0})
    assert kv(broker, {"op": "get", "ns": "7", "key": "7.5"})[0]["found"] is True
    assert kv(broker, {"op": "getMany", "ns": "7"})[0]["rows"] == []


def test_null_is_a_value_and_put_replaces_the_expiry(broker):
    kv(broker, put(value=None, ttlSeconds=60))
    row = kv(broker, get())[0]
    assert row["found"] is True
    assert row["value"] is None
    assert row["expiresAt"]
    kv(broker, put())
    assert kv(broker, get())[0]["expiresAt"] is None


def test_compare_and_set_chain(broker):
    v1 = kv(broker, put(value="one", expect=0))[0]["version"]
    lost = kv(broker, {**put(value="x"), "op": "putIfAbsent"})[0]
    assert lost["op"] == "putIfAbsent"
    assert lost["reason"] == "exists"
    assert lost["value"] == "one"
    assert lost["version"] == v1
    v2 = kv(broker, put(value="two", expect=v1))[0]["version"]
    lost = kv(broker, put(value="three", expect=v1))[0]
    assert v2 > v1
    assert lost["reason"] == "version"
    assert lost["value"] == "two"
    assert lost["version"] == v2
    assert kv(broker, delete(expect=0))[0]["reason"] == "exists"
    assert kv(broker, delete(expect=v1))[0]["reason"] == "version"
    gone = kv(broker, delete(expect=v2))[0]
    assert gone["applied"] is True
    assert gone["value"] == "two"
    assert gone["version"] == v2
    assert kv(broker, delete())[0]["reason"] == "absent"
    none = kv(broker, delete(expect=0))[0]
    assert none["applied"] is True
    assert none["version"] == 0
    assert none["value"] is None


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_versions_never_decrease(broker, how):
    """Covers deletion, restart and recreation."""
    last = kv(broker, put())[0]["version"]
    for _ in range(3):
        kv(broker, delete())
        getattr(broker, how)()
        broker.start()
        now = kv(broker, put())[0]["version"]
        assert now > last
        last = now


def test_an_expired_row_is_absent(broker, clock):
    """The row is invisible even before it is swept."""
    kv(broker, put(ttlSeconds=1))
    clock.advance(1.1)
    rows = kv(broker, get(), {"op": "getMany", "ns": "n", "keys": ["k"]}, {"op": "getPrefix", "ns": "n", "prefix": "k"})
    assert rows[0]["found"] is False
    assert rows[1]["missing"] == ["k"]
    assert rows[2]["rows"] == []
    assert kv(broker, {**put(), "op": "putIfAbsent"})[0]["applied"] is True


def test_a_failed_required_operation_writes_nothing(broker):
    """Checks the field order, the input index and an oversized result."""
    version = kv(broker, put("z", "x" * 5000))[0]["version"]
    assert [r["applied"] for r in kv(broker, put("a"), put("z", 1, expect=0))] == [True, False]
    long = broker.post("/api/v1/kv", [put("b"), put("z", 1, expect=0, required=True)]).json()
    assert long == {"ok": False, "reason": "kv_precondition"}
    kv(broker, put("z", "short"))
    short = broker.post("/api/v1/kv", [put("b"), put("z", 1, expect=0, required=True), put("c")]).json()
    assert list(short) == ["ok", "reason", "failedIndex", "kvReason", "version", "value"]
    assert short["failedIndex"] == 1
    assert short["kvReason"] == "exists"
    assert short["value"] == "short"
    assert short["version"] > version
    assert [r["found"] for r in kv(broker, get("b"), get("c"))] == [False, False]


def test_order_of_evaluation(broker):
    """A get sees only the writes that precede it in the call. A page sees all of the call's writes."""
    kv(broker, put("k", "old"))
    rows = kv(
        broker,
        {"op": "getPrefix", "ns": "n", "prefix": "k"},
        get(),
        put("k", "new"),
        get(),
        {"op": "getMany", "ns": "n", "keys": ["k"]},
    )
    assert rows[0]["rows"][0]["value"] == "new"
    assert rows[1]["value"] == "old"
    assert rows[3]["value"] == "new"
    assert rows[4]["rows"][0]["value"] == "new"


def test_pages_walk_every_key_once(broker):
    kv(broker, *[put(k) for k in ("scan/a", "scan/b", "scan/%", "scan/_", "scan/é", "scanX/1")])
    seen, after = [], None
    while True:
        page = kv(
            broker, {"op": "getPrefix", "ns": "n", "prefix": "scan/", "limit": 2, "after": after, "keysOnly": True}
        )[0]
        assert all("value" not in r for r in page["rows"])
        seen += [r["key"] for r in page["rows"]]
        if not page["truncated"]:
            break
        after = page["nextAfter"]
        assert len(page["rows"]) == 2
        assert after == seen[-1]
    assert seen == sorted(["scan/a", "scan/b", "scan/%", "scan/_", "scan/é"], key=str.encode)
    assert kv(broker, {"op": "getPrefix", "ns": "n", "prefix": "scan/", "after": "a"})[0]["rows"][0]["key"] == seen[0]
    assert kv(broker, {"op": "getPrefix", "ns": "n", "prefix": "scan/", "after": "z", "limit": -3})[0]["rows"] == []


def test_the_read_budget_truncates(broker):
    """A call returns at most 4 MiB of values."""
    for i in range(70):
        kv(broker, put(f"big{i:03}", "x" * 65000))
    page = kv(broker, {"op": "getPrefix", "ns": "n", "prefix": "big", "limit": 1000})[0]
    assert page["truncated"] is True
    assert len(page["rows"]) == 65
    assert page["nextAfter"] == "big064"
    many = kv(broker, {"op": "getMany", "ns": "n", "keys": [f"big{i:03}" for i in range(70)]})[0]
    assert many["truncated"] is True
    assert len(many["rows"]) == 65
    assert many["missing"] == []


def test_fetch_shape_and_defaults(broker):
    """Covers numeric partition names, `Default` and the field order."""
    broker.push([item(partition="7", transactionId="t", payload={"a": 1}), {"queue": "q", "payload": 2}])
    body = broker.post(
        "/api/v1/fetch",
        {"entries": [{"queue": "q", "partition": 7, "offset": 0}, {"queue": "q", "partition": None, "offset": 0}]},
    ).json()
    first, second = body["entries"]
    assert list(first) == ["queue", "partition", "records", "highWatermark", "logStartOffset"]
    assert first["partition"] == "7"
    assert list(first["records"][0]) == ["offset", "transactionId", "payload", "ts"]
    assert TIMESTAMP.match(first["records"][0]["ts"])
    assert second["partition"] == "Default"
    assert second["records"][0]["payload"] == 2
    for empty in ({}, {"entries": []}, {"entries": None}):
        assert broker.post("/api/v1/fetch", empty).json() == {"entries": []}


def test_fetch_errors(broker):
    for path, body in [
        ("fetch", {"entries": [{"queue": "q", "offset": -1}]}),
        ("fetch", {"entries": [{"queue": "q"}]}),
        ("fetch", {"entries": [{"offset": 0}]}),
        ("partitions/changed", {"entries": [{"queue": "q"}] * 1025}),
        ("partitions/changed", {"entries": [{"queue": "q", "since": 5}]}),
        ("partitions/changed", {"entries": [{"queue": "q", "since": "x"}]}),
    ]:
        response = broker.post("/api/v1/" + path, body)
        assert response.status_code == 400, (path, body)
        assert response.json()["error"], (path, body)


def test_fetch_bounds_a_partition_never_written(broker):
    broker.push([item()])
    entry = broker.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "no", "offset": 0}]}).json()[
        "entries"
    ][0]
    assert entry == {"queue": "q", "partition": "no", "records": [], "highWatermark": 0, "logStartOffset": 0}


@pytest.mark.serial
@pytest.mark.parametrize(
    "more,least,most",
    [
        ({"maxWaitMs": 400}, 0.35, 0.6),
        ({"maxWaitMs": 5000, "minBytes": 0}, 0, 0.2),
        ({"maxWaitMs": 5000, "bad": True}, 0, 0.2),
        ({}, 0, 0.2),
    ],
)
def test_fetch_respects_its_wait_time(broker, more, least, most):
    """An entry's error ends the wait; 0 never waits."""
    broker.push([item()])
    entries = [{"queue": "q", "partition": "p", "offset": 9 if more.pop("bad", False) else 1}]
    started = time.monotonic()
    broker.post("/api/v1/fetch", {"entries": entries, **more})
    assert least <= time.monotonic() - started <= most


def test_changed_cursors_and_since(broker):
    """Covers the fields, error precedence, a full last page and the microsecond precision of `since`."""
    broker.push([item(partition=p) for p in "ab"])
    broker.push([item(partition="c")])

    def page(**entry):
        return broker.post("/api/v1/partitions/changed", {"entries": [{"queue": "q", **entry}]}).json()["entries"][0]

    rows = page(after="")["partitions"]
    assert [r["name"] for r in rows] == ["a", "b", "c"]
    assert list(rows[0]) == ["name", "id", "lastOffset", "logStart", "lastWriteAt"]
    assert [r["name"] for r in page(since=rows[2]["lastWriteAt"])["partitions"]] == ["c"]
    full = page(limit=3)
    assert full["next"]
    assert page(limit=3, after=full["next"]) == {"queue": "q", "partitions": [], "next": None}
    for cursor in ("x", "p", "p0", "p1x", 7, "p99999999999999999999999"):
        assert page(after=cursor) == {"queue": "q", "error": "BAD_CURSOR"}
    assert page(queue="none", after="x") == {"queue": "none", "error": "UNKNOWN_TOPIC_OR_PARTITION"}
    assert len(page(limit=0)["partitions"]) == 1


# ---- queues ----


def test_configure_shape(broker):
    response = broker.post(
        "/api/v1/configure",
        {"queue": "meters", "namespace": "acme", "task": "read", "options": {"leaseTime": 30, "retryLimit": 5}},
    )
    expected = json.loads(
        '{"priority":0,"leaseTime":30,"retryLimit":5,"retryDelay":1000,"maxDeliveries":0,'
        '"maxSize":0,"maxQueueSize":0,"ttl":3600,"deadLetterQueue":true,'
        '"dlqAfterMaxRetries":true,"delayedProcessing":0,"windowBuffer":0,"windowBufferMaxSeconds":0,"retentionSeconds":0,"completedRetentionSeconds":0,'
        '"retentionEnabled":false,"encryptionEnabled":false,"maxWaitTimeSeconds":0,"minPopWaitTime":0,"dedupWindowSeconds":3600,'
        '"retentionSinkHold":"","retentionSinkHoldMaxSeconds":604800,"retryMultiplier":1,"retryDelayMax":0,"retryJitter":0,"readBeyondRetention":false,'
        '"retentionMessages":0,"retentionBytes":0,"maxConcurrency":0,"rateLimit":null,"partitionRateLimit":null,"onExhausted":"advance",'
        '"deadLetterRetentionSeconds":0,"maxDeadLetters":0}'
    )
    body = response.json()
    assert list(body) == ["configured", "queueId", "partitionId", "queue", "namespace", "task", "storage", "options"]
    assert body["namespace"] == "acme"
    assert body["task"] == "read"
    assert body["partitionId"] is None
    assert body["storage"] == "segments"
    assert body["options"] == expected
    assert list(body["options"]) == list(expected)
    assert broker.get("/api/v1/resources/queues").json()["queues"][0]["partitions"] == 0


def test_configure_modes_and_nulls(broker):
    """Merge keeps, replace resets, null restores; top-level options; labels by default are empty."""

    def set_to(**body):
        response = broker.post("/api/v1/configure", {"queue": "q", **body})
        assert response.status_code == 200, response.text
        return response.json()

    first = set_to(leaseTime=10, retryLimit=9)
    assert first["options"]["leaseTime"] == 10
    assert first["namespace"] == ""
    assert first["task"] == ""
    assert set_to(options={"retryLimit": None})["options"]["retryLimit"] == 3
    assert set_to(options={}, mode=None)["options"]["leaseTime"] == 10
    assert set_to(options={"ttl": 5}, mode="replace")["options"]["leaseTime"] == 300
    assert set_to(namespace="top", options={"namespace": "inside"})["namespace"] == "inside"


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "body",
    [
        {"mode": "x"},
        {"options": {"leaseTime": 1.5}},
        {"options": {"leaseTime": 2**31}},
        {"options": {"retentionEnabled": 1}},
        {"options": {"retentionSinkHold": "a b"}},
        {"options": {"retentionSinkHold": "a" * 65}},
        {"options": {"retentionSinkHoldMaxSeconds": 59}},
        {"options": {"retentionSinkHoldMaxSeconds": 31536001}},
    ],
)
def test_configure_errors(broker, body):
    response = broker.post("/api/v1/configure", {"queue": "q", **body})
    assert status_and_code(response) == (400, "bad_request")
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


def test_list_of_queues(broker):
    """Checks the fields, the newest-first order and the KV statistics."""
    broker.push([item("old")])
    broker.push([item("new")])
    kv(broker, put(value="12345"))
    body = broker.get("/api/v1/resources/queues").json()
    assert list(body) == ["queues", "kvRows", "kvBytes", "timerRows", "timerBytes"]
    assert body["kvRows"] == 1
    assert body["kvBytes"] > 0
    assert [q["name"] for q in body["queues"]] == ["new", "old"]
    assert list(body["queues"][0]) == [
        "id",
        "name",
        "queue",
        "namespace",
        "task",
        "storage",
        "partitions",
        "segments",
        "messages",
        "retainedBytes",
        "options",
        "createdAt",
    ]
    assert list(body["queues"][0]["messages"]) == ["total", "pending", "processing", "completed", "deadLetter"]
    lanes = broker.get("/api/v1/resources/queues", stats="lanes").json()
    assert list(lanes) == ["queues", "stats"]
    assert list(lanes["queues"][0]) == ["id", "name", "queue", "partitions", "createdAt"]


def test_processing_ends_with_the_lease(broker, clock):
    """On a quiet node an expired lease is no longer `processing`."""
    broker.push([item(), item()])
    broker.pop("q", leaseSeconds=1)
    counts = message_counts(broker)
    assert counts["processing"] == 2
    assert counts["pending"] == 0
    clock.advance(1.5)
    counts = message_counts(broker)
    assert counts["processing"] == 0
    assert counts["pending"] == 2


def test_two_groups_do_not_count_a_message_twice(broker):
    """`processing` counts messages inside live leases, and there are two."""
    broker.push([item(), item()])
    for group in ("g", "h"):
        broker.pop("q", consumerGroup=group, subscriptionMode="all")
    assert message_counts(broker)["processing"] == 2


def test_counts_are_zero_after_expiry_and_nack(broker):
    broker.push([item(), item()])
    broker.pop("q", leaseSeconds=1)
    broker.ack_all(broker.pop("q", wait="true", timeout=20000), status="failed")
    broker.ack_all(broker.pop("q", wait="true", timeout=20000))
    assert message_counts(broker) == {"total": 2, "pending": 0, "processing": 0, "completed": 2, "deadLetter": 0}


# ---- operations and settings ----


@pytest.mark.single_node("a cluster node has another role and more fields")
def test_health_shape(broker):
    body = broker.get("/health").json()
    assert list(body["raft"]) == [
        "role",
        "leader",
        "term",
        "applied",
        "commit",
        "lag",
        "storageReady",
        "clusterVersion",
        "kinds",
        "apply",
    ]
    assert body["raft"]["role"] == "leader"
    assert body["raft"]["leader"] is True
    assert body["raft"]["lag"] == 0
    assert body["raft"]["storageReady"] is True


@pytest.mark.full
def test_the_port_responds_during_log_replay(make_broker):
    broker = make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="3600000").start()
    for _ in range(60):
        broker.push([item(partition=f"p{i % 500}") for i in range(5000)])
    broker.kill9()
    broker.spawn()
    seen = []
    while not seen or seen[-1].status_code == 503:
        try:
            seen.append(broker.session.get(broker.url("/api/v1/resources/queues"), timeout=20))
        except OSError:
            assert broker.process.poll() is None
    starting = [a for a in seen if a.status_code == 503]
    assert starting, "the replay was over before the port opened"
    assert list(starting[0].json()) == ["status", "progress"]
    assert starting[0].json()["status"] == "starting"
    assert starting[0].headers["Retry-After"] == "1"
    assert 0 <= starting[-1].json()["progress"] <= 1


@pytest.mark.parametrize(
    "name,value",
    [
        ("JWT_ENABLED", "maybe"),
        ("JWT_ENABLED", "true"),
        ("QUEEN_BIND_ADDR", "0.0.0.0:7000"),
        ("QUEEN_BIND_ADDR", ""),
        ("QUEEN_TENANCY_HEADER", "1"),
        ("QUEEN_LOG_JSON", "x"),
        ("QUEEN_RAFT_PEERS", "1=a:1"),
    ],
)
@pytest.mark.single_node("replaces the settings of the cluster")
def test_settings_that_stop_the_boot(make_broker, name, value):
    """The broker must not start with an unprotected port when protection was requested."""
    broker = make_broker().spawn(**{name: value})
    try:
        code = broker.process.wait(60)
    except subprocess.TimeoutExpired:
        code = None
    assert code == 1
    log = broker.log()
    assert "FATAL: " in log
    assert name in log


@pytest.mark.serial
def test_default_timeout_wins(make_broker):
    broker = make_broker(DEFAULT_TIMEOUT="500", POP_DEFAULT_TIMEOUT_MS="9000").start()
    started = time.monotonic()
    assert broker.pop("q", wait="true") is None
    assert time.monotonic() - started < 0.6


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_the_disk_watermark_rejects_writes_that_add_data(make_broker):
    """Pops, acks, deletes and reads work."""
    broker = make_broker(QUEEN_RAFT_DISK_HIGH_PCT="100").start()
    broker.push([item(transactionId="t")])
    kv(broker, put())
    broker.kill9()
    broker.start(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1")
    for path, body in (("/api/v1/push", {"items": [item()]}), ("/api/v1/kv", [put()])):
        response = broker.post(path, body)
        assert status_and_code(response) == (507, "storage_full")
        assert "Retry-After" not in response.headers
    assert broker.post("/api/v1/push", {"items": []}).status_code == 201
    assert broker.ack_all(broker.pop("q"))[0]["success"] is True
    assert kv(broker, delete())[0]["applied"] is True


def test_a_body_above_the_limit_is_413_before_it_is_read(make_broker):
    """Covers Content-Length, chunked encoding and Expect."""
    broker = make_broker(QUEEN_MAX_BODY_BYTES="1000").start()
    head = b"POST /api/v1/push HTTP/1.1\r\nHost: localhost\r\n"
    for rest in (
        b"Content-Length: 5000\r\n\r\n",
        b"Content-Length: 5000\r\nExpect: 100-continue\r\n\r\n",
        b"Transfer-Encoding: chunked\r\n\r\n1388\r\n" + b"x" * 5000,
    ):
        with socket.create_connection(("127.0.0.1", broker.port), timeout=20) as line:
            line.sendall(head + rest)
            assert line.recv(4096).startswith(b"HTTP/1.1 413"), rest[:40]


@pytest.mark.full
@pytest.mark.serial
def test_slow_readers_do_not_delay_other_clients(make_broker):
    """Forty clients ask for 8 MiB each and read nothing."""
    broker = make_broker(QUEEN_TEST_HTTP_WRITE_TIMEOUT_MS="3000").start()
    broker.push([item(payload="x" * 4_000_000) for _ in range(2)])
    body = json.dumps({"entries": [{"queue": "q", "partition": "p", "offset": 0, "maxBytes": 8388608}]}).encode()
    lines = []
    for _ in range(40):
        line = socket.create_connection(("127.0.0.1", broker.port))
        line.sendall(
            b"POST /api/v1/fetch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
        )
        lines.append(line)
    took = []
    for _ in range(100):
        started = time.monotonic()
        broker.push([item("calm")])
        took.append(time.monotonic() - started)
    for line in lines:
        line.close()
    assert sorted(took)[98] < 0.25
    assert broker.get("/health").status_code == 200
