"""The HTTP contract of push and pop."""

import json
import re
import socket
import threading
import time

import pytest

from api_errors import status_and_code
from memory import resident_bytes
from queue_ops import data_of, item
from waiting import wait_until

TIMESTAMP = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$")
UUID7 = re.compile(r"^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$")


def raw(broker, request: bytes, seconds: float = 20) -> bytes:
    """Uses a new connection and returns everything that the broker sends until it closes."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=seconds) as line:
        line.sendall(request)
        out = b""
        while True:
            piece = line.recv(65536)
            if not piece:
                return out
            out += piece


def in_background(call):
    got = []
    thread = threading.Thread(target=lambda: got.append((call(), time.monotonic())))
    thread.start()
    return thread, got


# ---- shared rules ----


def test_a_204_has_no_body_framing(broker):
    response = raw(broker, b"GET /api/v1/pop/queue/none HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
    head, body = response.split(b"\r\n\r\n", 1)
    assert head.startswith(b"HTTP/1.1 204")
    assert body == b""
    assert b"content-length" not in head.lower()
    assert b"transfer-encoding" not in head.lower()
    assert b"content-type:" not in head.lower()


@pytest.mark.parametrize(
    "segment,name",
    [("a%2Fb", "a/b"), ("a%zz", "a%zz"), ("a+b", "a+b"), ("a%20b", "a b"), ("%C3%A9", "é"), ("50%", "50%")],
)
def test_path_segments_are_percent_decoded(broker, segment, name):
    """A percent sign without two hex digits is kept."""
    broker.push([item(name)])
    response = raw(
        broker, f"GET /api/v1/pop/queue/{segment} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode()
    )
    assert json.loads(response.split(b"\r\n\r\n", 1)[1])["queue"] == name


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "method,path",
    [
        ("GET", "/api/v1/push"),
        ("POST", "/api/v1/pop/queue/q"),
        ("DELETE", "/api/v1/queues/q/clear"),
        ("GET", "/api/v1/system/maintenance"),
        ("GET", "/api/nothing"),
    ],
)
def test_unknown_routes_return_their_error_code(broker, method, path):
    response = broker.session.request(method, broker.url(path))
    assert response.status_code == 404
    assert response.json() == {"code": "no_such_route", "error": "not found", "path": path}


def test_head_never_consumes_messages(broker):
    """Only the methods of the route index exist; a HEAD must not consume."""
    broker.push([item()])
    broker.session.head(broker.url("/api/v1/pop/queue/q?commitOnDelivery=true"))
    assert data_of(broker.pop("q")) == [1]


def test_reserved_tenant_is_rejected(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    response = broker.session.get(
        broker.url("/api/v1/resources/queues"), headers={"x-queen-tenant": "00000000-0000-0000-0000-00000000fffe"}
    )
    assert status_and_code(response) == (403, "reserved_tenant")


@pytest.mark.parametrize("tenant, status", [("abc", 400), ("00000000-0000-0000-0000-000000000001", 200)])
def test_tenant_header_may_name_only_the_default_tenant_when_off(broker, tenant, status):
    response = broker.session.get(broker.url("/api/v1/resources/queues"), headers={"x-queen-tenant": tenant})
    assert response.status_code == status


@pytest.mark.parametrize("queue,partition,fits", [(400, 11, True), (400, 12, False), (411, 0, True), (412, 0, False)])
def test_name_budget(broker, queue, partition, fits):
    """411 bytes remain to the default tenant; `Default` counts when no partition is named."""
    default_name_bytes = 7 if partition == 0 else 0
    response = broker.post(
        "/api/v1/push",
        {"items": [{"queue": "n" * (queue - default_name_bytes), "partition": "p" * partition, "payload": 1}]},
    )
    assert response.status_code == (201 if fits else 413)
    if not fits:
        assert response.json()["code"] == "name_too_long"


def test_name_budget_of_a_pop_counts_the_group(broker):
    assert broker.get("/api/v1/pop/queue/" + "n" * 400, consumerGroup="g" * 12).status_code == 413
    assert broker.get("/api/v1/pop/queue/" + "n" * 411).status_code == 204


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "path,code",
    [
        ("/api/v1/push", "bad_body"),
        ("/api/v1/ack", "bad_body"),
        ("/api/v1/configure", "bad_body"),
        ("/api/v1/fetch", "bad_body"),
        ("/api/v1/partitions/changed", "bad_body"),
    ],
)
def test_a_body_that_is_not_utf8_is_rejected(broker, path, code):
    response = broker.post(path, b'{"queue":"q\xff","items":[],"entries":[],"transactionId":"\xff","partitionId":"1"}')
    assert status_and_code(response) == (400, code)


# ---- push ----


def test_items_keep_their_order_without_gaps(broker):
    """Duplicates consume no offset."""
    first = broker.push([item(transactionId=t) for t in "abacab"])
    assert [(r["status"], r["offset"]) for r in first] == [
        ("queued", 0),
        ("queued", 1),
        ("duplicate", 0),
        ("queued", 2),
        ("duplicate", 0),
        ("duplicate", 1),
    ]
    assert [r["index"] for r in first] == list(range(6))
    assert broker.push([item(transactionId="d")])[0]["offset"] == 3


def test_timestamps_are_shared_by_a_push_and_ascend(broker):
    for _ in range(5):
        broker.push([item(), item(), item(partition="other")])
    timestamps = [r["ts"] for r in broker.fetch_all("q", "p")]
    assert all(TIMESTAMP.match(s) for s in timestamps)
    assert timestamps[0::2] == timestamps[1::2]
    assert sorted(set(timestamps)) == timestamps[0::2]
    assert [r["ts"] for r in broker.fetch_all("q", "other")] == timestamps[0::2]


def test_message_ids_are_uuid7_and_distinct(broker):
    ids = [r["message_id"] for r in broker.push([item() for _ in range(100)])]
    assert len(set(ids)) == 100
    assert all(UUID7.match(i) for i in ids)


def test_a_rejected_push_creates_nothing(broker):
    """One invalid item rejects the whole request."""
    bad = [{"queue": "fine", "payload": 1}, {"queue": "broken"}]
    assert broker.post("/api/v1/push", {"items": bad}).status_code == 400
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


@pytest.mark.parametrize(
    "queue,labels", [("acme.bill.x", ("acme", "bill")), ("orders", ("orders", None)), ("a.b", ("a", "b"))]
)
def test_labels_come_from_the_name(broker, queue, labels):
    """Covers queues created by a push and by a pop."""
    broker.push([item(queue)])
    broker.pop(queue + "2")
    rows = {r["name"]: r for r in broker.get("/api/v1/resources/queues").json()["queues"]}
    assert (rows[queue]["namespace"], rows[queue]["task"]) == labels
    assert rows[queue + "2"]["options"]["leaseTime"] == 60
    assert rows[queue]["options"]["leaseTime"] == 60


def test_the_same_id_elsewhere_is_another_message(broker):
    got = broker.push([item(transactionId="t"), item(partition="p2", transactionId="t"), item("q2", transactionId="t")])
    assert [r["status"] for r in got] == ["queued"] * 3


def test_dedup_window_ends(broker, clock):
    broker.post("/api/v1/configure", {"queue": "q", "options": {"dedupWindowSeconds": 1}})
    first = broker.push([item(transactionId="t")])[0]
    assert broker.push([item(transactionId="t")])[0]["status"] == "duplicate"
    clock.advance(1.1)
    again = broker.push([item(transactionId="t")])
    assert again[0]["offset"] == 1
    assert again[0]["message_id"] != first["message_id"]


def test_duplicates_within_a_request_are_merged_with_dedup_off(broker):
    broker.post("/api/v1/configure", {"queue": "q", "options": {"dedupWindowSeconds": 0}})
    first = broker.push([item(transactionId="t"), item(transactionId="t")])
    assert [r["status"] for r in first] == ["queued", "duplicate"]
    assert first[0]["message_id"] == first[1]["message_id"]
    assert broker.push([item(transactionId="t")])[0]["status"] == "queued"


def test_repeats_of_a_stored_id_carry_the_stored_message(broker):
    stored = broker.push([item(transactionId="t")])[0]
    again = broker.push([item(transactionId="t", payload=2), item(transactionId="t", payload=3)])
    assert [(r["status"], r["message_id"], r["offset"]) for r in again] == [("duplicate", stored["message_id"], 0)] * 2


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_dedup_survives_a_restart(make_broker, how):
    broker = make_broker().start()
    stored = broker.push([item(transactionId=f"t{i}") for i in range(50)])
    getattr(broker, how)()
    broker.start()
    again = broker.push([item(transactionId=f"t{i}") for i in range(50)])
    assert {r["status"] for r in again} == {"duplicate"}
    assert [r["message_id"] for r in again] == [r["message_id"] for r in stored]


def test_an_empty_transaction_id_is_a_key(broker):
    assert [r["status"] for r in broker.push([item(transactionId=""), item(transactionId="")])] == [
        "queued",
        "duplicate",
    ]


def test_trace_ids_are_kept_when_they_are_uuids(broker):
    trace = "0192d3a4-0001-7aaa-8bbb-000000000001"
    broker.push([item(traceId=trace), item(traceId=""), item(traceId=None)])
    assert [m["traceId"] for m in broker.pop("q")["messages"]] == [trace, None, None]


def test_an_oversize_partition_fails_alone(make_broker):
    broker = make_broker(QUEEN_RAFT_ENTRY_MAX_BYTES="10000").start()
    got = broker.push([item(partition="a"), item(partition="b", payload="x" * 20000), item(partition="c")])
    assert [r["status"] for r in got] == ["queued", "error", "queued"]
    assert "offset" not in got[1]
    assert UUID7.match(got[1]["message_id"])
    assert broker.push([item(partition="b")])[0]["offset"] == 0


def test_a_queue_with_encryption_rejects_plaintext(broker):
    """Without a key, the whole push is rejected."""
    broker.post("/api/v1/configure", {"queue": "secret", "options": {"encryptionEnabled": True}})
    response = broker.post("/api/v1/push", {"items": [item("open"), item("secret")]})
    assert response.status_code == 400, response.text
    assert response.json()["code"] == "encryption_required"
    assert broker.pop("open") is None


# ---- long poll ----


@pytest.mark.serial
@pytest.mark.parametrize("timeout", [pytest.param(40, marks=pytest.mark.full), 400, 1500])
def test_the_204_comes_no_later_than_the_timeout(broker, timeout):
    broker.pop("q")
    started = time.monotonic()
    assert broker.pop("q", wait="true", timeout=timeout) is None
    took = (time.monotonic() - started) * 1000
    assert timeout - min(250, timeout / 4) - 5 <= took <= timeout + 30


@pytest.mark.serial
def test_a_pinned_long_poll_waits_for_its_creation(broker):
    thread, got = in_background(lambda: broker.pop("new", "part", wait="true", timeout=20000))
    broker.wait_parked("new")
    sent = time.monotonic()
    broker.session.__class__().post(broker.url("/api/v1/push"), json={"items": [item("new", "part")]})
    thread.join(10)
    assert data_of(got[0][0]) == [1]
    assert got[0][1] - sent < 0.5


@pytest.mark.serial
@pytest.mark.parametrize("option,value", [("delayedProcessing", 1), ("windowBuffer", 1)])
def test_the_end_of_a_delay_or_window_wakes_the_long_poll(broker, option, value):
    broker.post("/api/v1/configure", {"queue": "q", "options": {option: value}})
    started = time.monotonic()
    broker.push([item(), item()])
    assert broker.pop("q") is None
    got = broker.pop("q", wait="true", timeout=10000)
    assert len(got["messages"]) == 2
    assert 0.98 <= time.monotonic() - started < 1.5


@pytest.mark.serial
def test_an_expired_lease_wakes_the_long_poll(broker):
    broker.push([item()])
    started = time.monotonic()
    broker.pop("q", leaseSeconds=1)
    got = broker.pop("q", wait="true", timeout=10000)
    assert got["messages"][0]["deliveryAttempt"] == 2
    assert time.monotonic() - started < 1.5


def test_a_client_that_leaves_takes_no_lease(broker):
    broker.pop("q", consumerGroup="g", subscriptionMode="all")
    for _ in range(3):
        line = socket.create_connection(("127.0.0.1", broker.port))
        line.sendall(
            b"GET /api/v1/pop/queue/q?consumerGroup=g&wait=true&timeout=60000 HTTP/1.1\r\nHost: localhost\r\n\r\n"
        )
        broker.wait_parked("q")
        line.close()
        broker.wait_parked("q", 0)
    broker.push([item()])
    assert wait_until(lambda: broker.pop("q", consumerGroup="g"), seconds=30)["messages"][0]["deliveryAttempt"] == 1


# ---- choice of partitions ----


def test_sizes_are_clamped(broker):
    """`batch` is at least 1, and `partitions` is between 1 and 64."""
    broker.push([item(partition=f"p{i}") for i in range(70)])
    assert len(broker.pop("q", batch=-5)["messages"]) == 1
    assert broker.pop("q", batch=1000, partitions=500)["partitionsClaimed"] == 64
    assert broker.pop("q", batch=1000, partitions=0)["partitionsClaimed"] == 1


def test_without_partitions_one_partition_is_claimed(broker):
    """Every ready partition is served eventually."""
    broker.push([item(partition=f"p{p}", payload=p) for p in range(4) for _ in range(5)])
    seen = []
    for _ in range(4):
        got = broker.pop("q")
        assert len(got["messages"]) == 5
        assert got["partitionsClaimed"] == 1
        seen.append(got["partition"])
    assert sorted(seen) == ["p0", "p1", "p2", "p3"]
    assert broker.pop("q") is None


def test_a_busy_partition_starves_none(broker):
    """A partition that still has data goes to the back."""
    broker.push([item(partition="busy", payload="b") for _ in range(50)] + [item(partition="calm", payload="c")])
    seen = []
    for _ in range(3):
        got = broker.pop("q", batch=1)
        seen += data_of(got)
        broker.ack_all(got)
    assert "c" in seen


def test_a_batch_spans_appends(broker):
    for count in (2, 1, 2):
        broker.push([item() for _ in range(count)])
    got = broker.pop("q", batch=4)
    assert [m["offset"] for m in got["messages"]] == [0, 1, 2, 3]
    broker.ack_all(got)
    assert [m["offset"] for m in broker.pop("q", batch=4)["messages"]] == [4]


def test_no_partition_is_held_twice(broker):
    broker.push([item(partition=f"p{p}", payload=[p, i]) for p in range(8) for i in range(3)])
    seen = [tuple(d) for _ in range(20) for d in data_of(broker.pop("q", batch=2, partitions=3))]
    assert len(seen) == len(set(seen))
    assert {d for d in seen if d[1] == 0} == {(p, 0) for p in range(8)}


def test_the_first_pop_stores_the_subscription(broker):
    """The modes of later pops are ignored."""
    broker.push([item(payload="old")])
    assert broker.pop("q", consumerGroup="g") is None
    assert broker.pop("q", consumerGroup="g", subscriptionMode="all") is None
    broker.push([item(payload="new")])
    assert data_of(broker.pop("q", consumerGroup="g", subscriptionMode="all")) == ["new"]


def test_mode_new_delivers_all_of_a_later_partition(broker):
    broker.push([item(partition="old")])
    assert broker.pop("q", consumerGroup="g", partitions=64) is None
    broker.kill9()
    broker.start()
    broker.push([item(partition="later", payload="n")])
    assert data_of(broker.pop("q", consumerGroup="g", partitions=64)) == ["n"]


@pytest.mark.parametrize(
    "word,old",
    [
        ("new", False),
        (" NEW-only ", False),
        ("new_only", False),
        ("newonly", False),
        ("all", True),
        ("earliest", True),
        ("from_beginning", True),
        ("", False),
    ],
)
def test_subscription_mode_values(broker, word, old):
    broker.push([item()])
    assert (broker.pop("q", consumerGroup="g", subscriptionMode=word) is not None) == old


def test_subscription_from_a_timestamp(broker):
    """A timestamp takes precedence over the mode."""
    broker.push([item(payload=0)])
    timestamp = broker.fetch_all("q", "p")[0]["ts"]
    time.sleep(0.01)
    broker.push([item(payload=1)])
    assert data_of(broker.pop("q", consumerGroup="a", subscriptionFrom=timestamp, subscriptionMode="new")) == [0, 1]
    later = broker.fetch_all("q", "p")[1]["ts"]
    assert data_of(broker.pop("q", consumerGroup="b", subscriptionFrom=later, subscriptionMode="all")) == [1]
    assert broker.pop("q", consumerGroup="c", subscriptionFrom="NOW", subscriptionMode="all") is None
    assert (
        broker.get(
            "/api/v1/pop/queue/q", consumerGroup="d", subscriptionFrom="never", subscriptionMode="all"
        ).status_code
        == 400
    )
    assert broker.pop("q", consumerGroup="e", subscriptionFrom="2099-01-01T00:00:00Z", subscriptionMode="all") is None


def test_queue_mode_starts_at_the_oldest(broker):
    """An empty group name is the same as no group."""
    broker.push([item(payload=0)])
    got = broker.pop("q", subscriptionMode="new", consumerGroup="")
    assert data_of(got) == [0]
    assert got["consumerGroup"] == "__QUEUE_MODE__"


def test_a_pinned_pop_registers_nothing(broker):
    assert broker.pop("nowhere", "p") is None
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []
    broker.push([item(partition="a", payload="a"), item(partition="b", payload="b")])
    assert broker.pop("q", "a", consumerGroup="g") is None
    broker.push([item(partition="a", payload="a2")])
    got = broker.pop("q", consumerGroup="g", subscriptionMode="all", partitions=9)
    assert sorted(data_of(got)) == ["a2", "b"]


def test_default_subscription_mode(make_broker):
    for word, old in (("New-Only", False), ("all", True)):
        broker = make_broker(word, DEFAULT_SUBSCRIPTION_MODE=word).start()
        broker.push([item()])
        assert (broker.pop("q", consumerGroup="g") is not None) == old


# ---- conflation, autopilot, commit at delivery ----


def test_conflation_leases_the_span(broker):
    """One message is delivered per partition, and the stored policy takes precedence."""
    broker.push([item(partition=p, payload=i, transactionId=f"{p}{i}") for p in "ab" for i in range(5)])
    got = broker.pop("q", consumerGroup="g", conflation="true", subscriptionMode="all")
    assert data_of(got) == [4, 4]
    assert got["partitionsClaimed"] == 2
    assert list(got)[-1] == "conflation"
    assert all(r["success"] and r["leaseReleased"] for r in broker.ack_all(got, "g"))
    empty = broker.get("/api/v1/pop/queue/q", consumerGroup="g", conflation="false")
    assert empty.status_code == 200
    assert empty.json()["conflation"] is True
    assert empty.json()["conflationConflict"] is True


def test_conflation_errors(broker):
    """Conflation requires a group and cannot be combined with commit on delivery."""
    for query in ({"conflation": "true"}, {"conflation": "true", "consumerGroup": "g", "autoAck": "true"}):
        response = broker.get("/api/v1/pop/queue/q", **query)
        assert response.status_code == 400
        assert list(response.json()) == ["success", "error", "code", "messages"]
    assert "commitOnDelivery" in response.json()["error"]
    assert "autoAck" in response.json()["error"]


def test_autopilot_reports_its_choices(broker):
    broker.push([item() for _ in range(300)])
    got = broker.pop("q", autopilot="true")
    assert list(got)[-1] == "autopilot"
    assert list(got["autopilot"]) == ["partitions", "batch"]
    assert 100 <= got["autopilot"]["batch"] <= 1000
    assert len(got["messages"]) <= got["autopilot"]["batch"]
    sent = broker.pop("q", autopilot="true", batch=3, partitions=2)
    assert sent is None or "autopilot" not in sent


@pytest.mark.parametrize("name", ["commitOnDelivery", "autoAck"])
def test_commit_at_delivery(broker, name):
    broker.push([item(payload=i) for i in range(4)])
    got = broker.pop("q", batch=2, **{name: "true"})
    assert data_of(got) == [0, 1]
    assert got["leaseId"] == ""
    assert {m["leaseId"] for m in got["messages"]} == {""}
    assert data_of(broker.pop("q", batch=2)) == [2, 3]


def resident_mib(broker) -> int:
    return resident_bytes(broker) >> 20


@pytest.mark.full
def test_unread_pop_responses_use_bounded_memory(broker):
    """Six groups ask for 100 MB each and read nothing."""
    for i in range(25):
        broker.push([item(payload=str(i) + "x" * 4_000_000)])
    lines = [socket.create_connection(("127.0.0.1", broker.port)) for _ in range(6)]
    for group, line in enumerate(lines):
        line.sendall(
            (
                b"GET /api/v1/pop/queue/q?consumerGroup=g%d&subscriptionMode=all&batch=1000000 HTTP/1.1\r\nHost: "
                b"localhost\r\n\r\n"
            )
            % group
        )
    most, end = 0, time.monotonic() + 3
    while time.monotonic() < end:
        most = max(most, resident_mib(broker))
        time.sleep(0.02)
    for line in lines:
        line.close()
    assert most < 400, f"{most} MiB"


@pytest.mark.serial
def test_a_parked_pop_returns_on_sigterm(broker):
    """The pop returns 204 immediately, and the broker exits with status 0."""
    got = []
    thread = threading.Thread(
        target=lambda: got.append(
            broker.session.__class__()
            .get(broker.url("/api/v1/pop/queue/q?wait=true&timeout=60000"), timeout=70)
            .status_code
        )
    )
    thread.start()
    broker.wait_parked("q")
    started = time.monotonic()
    assert broker.terminate() == 0
    thread.join(5)
    assert got == [204]
    assert time.monotonic() - started < 3
