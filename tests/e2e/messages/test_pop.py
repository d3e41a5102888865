"""Pop over HTTP: discovery, window buffer limits, repeated acks and edge cases."""

import json
import socket
import threading
import time

import pytest

from queue_ops import configure, ids_of, push_id_objects
from waiting import wait_until

LEASE = "00000000-0000-7000-8000-000000000000"


def discover(broker, **params) -> dict | None:
    response = broker.get("/api/v1/pop", **params)
    if response.status_code == 204:
        return None
    assert response.status_code == 200, response.text
    return response.json()


def ack_one(
    broker, message: dict, status: str = "completed", lease: str | None = None, group: str | None = None
) -> dict:
    body = {
        "transactionId": message["transactionId"],
        "partitionId": message["partitionId"],
        "status": status,
        "leaseId": message["leaseId"] if lease is None else lease,
    }
    if group:
        body["consumerGroup"] = group
    response = broker.post("/api/v1/ack", body)
    assert response.status_code == 200, response.text
    return response.json()[0]


# ---- discovery ----


def test_discovery_reads_every_queue_with_the_labels(broker):
    push_id_objects(broker, "acme.bill.x", "a")
    push_id_objects(broker, "acme.ship.x", "b")
    push_id_objects(broker, "other.bill.x", "c")
    assert ids_of(discover(broker, namespace="acme", task="bill")) == ["a"]
    got = discover(broker, namespace="acme", partitions=64)
    assert ids_of(got) == ["b"]
    assert got["queue"] == ""
    assert got["partitionsClaimed"] == 1
    assert "queue" not in got["messages"][0]
    assert ids_of(discover(broker, task="bill")) == ["c"]
    assert discover(broker, namespace="nobody") is None


def test_discovery_shares_batch_and_partitions(broker):
    for queue in ("ns.a", "ns.b", "ns.c"):
        push_id_objects(broker, queue, *(f"{queue}-{n}" for n in range(3)))
    got = discover(broker, namespace="ns", batch=5, partitions=3)
    assert len(got["messages"]) == 5
    assert got["partitionsClaimed"] == 2
    assert len({m["leaseId"] for m in got["messages"]}) == 1
    assert len({m["partitionId"] for m in got["messages"]}) == 2
    assert [r["success"] for r in broker.ack_all(got)] == [True] * 5


def test_discovery_serves_every_queue_in_turn(broker):
    for queue in ("ns.a", "ns.b", "ns.c"):
        for partition in ("p", "q"):
            push_id_objects(broker, queue, f"{queue}", partition=partition)
    received = [one for _ in range(3) for one in ids_of(discover(broker, namespace="ns"))]
    assert sorted(received) == ["ns.a", "ns.b", "ns.c"]


def test_discovery_serves_higher_priorities_first_unless_they_are_paused(broker):
    for queue, priority in (("ns.a", -1), ("ns.b", 3), ("ns.c", 3), ("ns.d", 9)):
        assert broker.post(
            "/api/v1/configure", {"queue": queue, "namespace": "ns", "options": {"priority": priority}}
        ).ok
        for partition in ("p", "q"):
            push_id_objects(broker, queue, queue, partition=partition)
    assert ids_of(discover(broker, namespace="ns")) == ["ns.d"]
    assert broker.post("/api/v1/resources/queues/ns.d/pause", {}).ok
    received = [one for _ in range(5) for one in ids_of(discover(broker, namespace="ns"))]
    assert received == [
        "ns.b",
        "ns.c",
        "ns.b",
        "ns.c",
        "ns.a",
    ]


@pytest.mark.serial
def test_discovery_creates_no_queue_and_does_not_wait(broker):
    started = time.monotonic()
    assert discover(broker, namespace="later", wait="true", timeout=5000) is None
    assert time.monotonic() - started < 2
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


def test_discovery_registers_the_group(broker):
    """A group that starts at its registration gets what is pushed from then on, in every queue with the label."""
    for queue in ("ns.a", "ns.b"):
        push_id_objects(broker, queue, "old")
    assert discover(broker, namespace="ns", consumerGroup="g") is None
    for queue in ("ns.a", "ns.b"):
        push_id_objects(broker, queue, f"new-{queue}")
    assert sorted(ids_of(discover(broker, namespace="ns", consumerGroup="g", partitions=2))) == ["new-ns.a", "new-ns.b"]


@pytest.mark.shares_broker
@pytest.mark.parametrize(
    "params,status",
    [
        ({}, 400),
        ({"namespace": "", "task": ""}, 400),
        ({"task": "t", "batch": "x"}, 400),
        ({"task": "t", "wait": "maybe"}, 400),
        ({"task": "t", "conflation": "true"}, 400),
        ({"task": "t", "consumerGroup": "g" * 412}, 413),
    ],
)
def test_discovery_errors(broker, params, status):
    response = broker.get("/api/v1/pop", **params)
    assert response.status_code == status, response.text
    if not params:
        assert response.json()["success"] is False
        assert response.json()["messages"] == []


def test_discovery_has_no_autopilot(broker):
    push_id_objects(broker, "ns.a", "a")
    assert "autopilot" not in discover(broker, namespace="ns", autopilot="true")


# ---- window buffer limit ----


def test_a_window_releases_messages_although_pushes_continue(broker, clock):
    configure(broker, "q", windowBuffer=2, windowBufferMaxSeconds=3)
    for name in "abcd":
        push_id_objects(broker, "q", name)
        assert broker.pop("q") is None
        clock.advance(0.9)
    assert ids_of(broker.pop("q")) == list("abcd")


def test_the_window_limit_is_a_queue_option(broker):
    assert configure(broker, "q", windowBuffer=5, windowBufferMaxSeconds=9)["options"]["windowBufferMaxSeconds"] == 9
    assert configure(broker, "q", windowBufferMaxSeconds=None)["options"]["windowBufferMaxSeconds"] == 0
    for wrong in (-3, "5", 1.5, 2**31, True):
        assert (
            broker.post("/api/v1/configure", {"queue": "q", "options": {"windowBufferMaxSeconds": wrong}}).status_code
            == 400
        )


# ---- repeated acks ----


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_a_repeated_ack_accounts_for_earlier_acks(make_broker, how):
    broker = make_broker().start()
    push_id_objects(broker, "q", "a", "b", "c", "d")
    got = broker.pop("q")
    first, _, third, last = got["messages"]
    assert ack_one(broker, first)["leaseReleased"] is False
    getattr(broker, how)()
    broker.start()
    assert ack_one(broker, third)["leaseReleased"] is False
    assert ack_one(broker, last)["leaseReleased"] is True
    getattr(broker, how)()
    broker.start()
    assert [(r["success"], r["leaseReleased"]) for r in broker.ack_all(got)] == [(True, True)] * 4


# ---- edge cases ----


def test_a_lease_excludes_its_group_alone(broker):
    push_id_objects(broker, "q", "a")
    assert ids_of(broker.pop("q", "p", consumerGroup="g", subscriptionMode="all")) == ["a"]
    assert broker.pop("q", "p", consumerGroup="g") is None
    assert broker.pop("q", consumerGroup="g", subscriptionMode="all") is None
    assert ids_of(broker.pop("q", consumerGroup="other", subscriptionMode="all")) == ["a"]


def test_twenty_pops_deliver_each_first_batch_once(broker):
    for p in range(8):
        push_id_objects(broker, "q", *(f"{p}-{n}" for n in range(3)), partition=f"p{p}")
    seen = [one for _ in range(20) for one in ids_of(broker.pop("q", batch=2, partitions=3))]
    # A pop of two takes two of one partition, so every pop serves one.
    assert sorted(seen) == sorted(f"{p}-{n}" for p in range(8) for n in range(2))


def test_a_batch_spans_appends(broker):
    for batch in (("a", "b"), ("c",), ("d", "e")):
        push_id_objects(broker, "q", *batch)
    got = broker.pop("q", batch=4)
    assert [m["offset"] for m in got["messages"]] == [0, 1, 2, 3]
    broker.ack_all(got)
    assert [m["offset"] for m in broker.pop("q", batch=4)["messages"]] == [4]


def test_attempts_count_expiries_and_retries_but_not_lost_responses(broker, clock):
    broker.push([{"queue": "q", "payload": "x" * 16_000_000}])  # more than the buffers of a socket hold
    attempts = []
    for _ in range(3):
        clock.advance(1.1)
        got = broker.pop("q", leaseSeconds=1)
        attempts.append(got["messages"][0]["deliveryAttempt"])
    ack_one(broker, got["messages"][0], "retry")
    with socket.socket() as lost:
        lost.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        lost.connect(("127.0.0.1", broker.port))
        lost.sendall(b"GET /api/v1/pop/queue/q HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert lost.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"
    attempts.append(wait_until(lambda: broker.pop("q"))["messages"][0]["deliveryAttempt"])
    assert attempts == [1, 2, 3, 4]


@pytest.mark.serial  # the connection must close within the delay of a sync
def test_a_claim_in_flight_is_released_when_its_connection_closes(broker):
    push_id_objects(broker, "q", "a")
    assert broker.terminate() == 0
    broker.start(QUEEN_TEST_FSYNC_DELAY_MS="300")
    with socket.create_connection(("127.0.0.1", broker.port)) as lost:
        lost.sendall(
            b"GET /api/v1/pop/queue/q?consumerGroup=hangs-up&subscriptionMode=all HTTP/1.1\r\nHost: localhost\r\n\r\n"
        )
        wait_until(lambda: broker.files_with("qlog", "hangs-up"))
        lost.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\0\0\0\0\0\0\0")
    assert broker.pop("q", consumerGroup="hangs-up", wait="true", timeout=20000)["messages"][0]["deliveryAttempt"] == 1


@pytest.mark.parametrize("how", ["terminate", "kill9"])
def test_a_group_registered_by_an_empty_pop_survives(make_broker, how):
    broker = make_broker().start()
    push_id_objects(broker, "q", "a", partition="old")
    assert broker.pop("q", consumerGroup="g", subscriptionMode="new") is None
    getattr(broker, how)()
    broker.start()
    push_id_objects(broker, "q", "b", partition="young")
    assert ids_of(broker.pop("q", consumerGroup="g")) == ["b"]


def test_a_stored_mode_all_overrides_the_mode_of_a_pop(broker):
    push_id_objects(broker, "q", "a", "b")
    got = broker.pop("q", consumerGroup="g", subscriptionMode="all", batch=1)
    broker.ack_all(got, group="g")
    assert ids_of(broker.pop("q", consumerGroup="g", subscriptionMode="new")) == ["b"]


def test_a_pinned_pop_first_leaves_the_other_partitions_their_backlog(broker):
    push_id_objects(broker, "q", "a", partition="p1")
    push_id_objects(broker, "q", "b", partition="p2")
    assert broker.pop("q", "p1", consumerGroup="g", subscriptionMode="new") is None
    got = broker.pop("q", consumerGroup="g", subscriptionMode="all", partitions=64)
    assert ids_of(got) == ["b"]


def test_retention_moves_the_start_and_an_emptied_partition_the_cursor(make_broker, clock):
    broker = make_broker(RETENTION_INTERVAL="50").start()
    configure(broker, "q", retentionEnabled=True, retentionSeconds=2)
    push_id_objects(broker, "q", "a", "b")
    clock.advance(1.5)
    push_id_objects(broker, "q", "c", "d")

    def start() -> int:
        return broker.post(
            "/api/v1/fetch/offsets", {"entries": [{"queue": "q", "partition": "p", "timestamp": 0}]}
        ).json()["entries"][0]["logStartOffset"]

    clock.advance(1)
    wait_until(lambda: start() >= 2)
    got = broker.pop("q", batch=1, leaseSeconds=1)
    assert [m["offset"] for m in got["messages"]] == [2]
    clock.advance(1.1)
    wait_until(lambda: start() >= 4)
    assert broker.pop("q", "p") is None
    summary = next(q for q in broker.get("/api/v1/resources/queues").json()["queues"] if q["name"] == "q")
    assert summary["messages"]["pending"] == 0, summary


def test_two_groups_both_get_the_first_message_of_a_new_partition(broker):
    responses: dict[str, list[str]] = {}

    def wait_for(group: str):
        own = type(broker)(broker.directory)
        own.port = broker.port
        responses[group] = ids_of(own.pop("q", consumerGroup=group, wait="true", timeout=20000))

    threads = [threading.Thread(target=wait_for, args=(group,)) for group in ("one", "two")]
    for thread in threads:
        thread.start()
    broker.wait_parked("q", 2)
    push_id_objects(broker, "q", "a", partition="made-now")
    for thread in threads:
        thread.join()
    assert responses == {"one": ["a"], "two": ["a"]}


def test_one_wrong_lease_fails_its_partition_alone(broker):
    push_id_objects(broker, "q", "a", partition="p1")
    push_id_objects(broker, "q", "b", partition="p2")
    one, two = broker.pop("q", partitions=2)["messages"]
    body = {
        "acknowledgments": [
            {"transactionId": one["transactionId"], "partitionId": one["partitionId"], "leaseId": LEASE},
            {"transactionId": two["transactionId"], "partitionId": two["partitionId"], "leaseId": two["leaseId"]},
        ]
    }
    first, second = broker.post("/api/v1/ack/batch", body).json()
    assert first["index"] == 0
    assert first["success"] is False
    assert first["error"] == "invalid or expired lease"
    assert second["index"] == 1
    assert second["success"] is True
    assert second["leaseReleased"] is True


def test_a_partition_over_the_entry_limit_fails_alone(make_broker):
    broker = make_broker(QUEEN_RAFT_ENTRY_MAX_BYTES="100000").start()
    items = [
        {"queue": "q", "partition": p, "transactionId": f"{p}{n}", "payload": "x" * (60_000 if p == "big" else 10)}
        for p in ("one", "big", "two")
        for n in range(2)
    ]
    assert [(r["status"], "offset" in r) for r in broker.push(items)] == [("queued", True)] * 2 + [
        ("error", False)
    ] * 2 + [("queued", True)] * 2


def test_messages_above_the_entry_limit_can_be_dead_lettered(make_broker):
    broker = make_broker().start()
    configure(broker, "q", maxDeliveries=1, leaseTime=1)
    broker.push(
        [
            {"queue": queue, "partition": p, "payload": "x" * 5000}
            for queue, p in (("acked", "a"), ("q", "a"), ("q", "b"))
        ]
    )
    assert broker.terminate() == 0
    broker.start(QUEEN_RAFT_ENTRY_MAX_BYTES="4096")
    assert broker.ack_all(broker.pop("acked"), status="dlq")[0]["success"]
    assert len(broker.pop("q", partitions=2, batch=2)["messages"]) == 2

    def dead_letters_after_a_pop() -> int:
        assert broker.pop("q", partitions=2, batch=2) is None
        return len(broker.get("/api/v1/dlq").json()["messages"])

    wait_until(dead_letters_after_a_pop, lambda count: count == 3)


def test_a_full_scan_returns_each_partition_once_during_concurrent_creation(broker):
    push_id_objects(broker, "q", "x", partition="seed")
    for n in range(150):
        push_id_objects(broker, "q", "x", partition=f"before{n}")
    stop = threading.Event()

    def create():
        own = type(broker)(broker.directory)
        own.port = broker.port
        n = 0
        while not stop.is_set():
            push_id_objects(own, "q", "x", partition=f"during{n}")
            n += 1

    thread = threading.Thread(target=create)
    thread.start()
    names: list[str] = []
    after = None
    try:
        while True:
            page = broker.post(
                "/api/v1/partitions/changed", {"entries": [{"queue": "q", "limit": 7, "after": after}]}
            ).json()["entries"][0]
            names += [p["name"] for p in page["partitions"]]
            after = page["next"]
            if after is None or len(names) > 5000:
                break
            if len(names) > 200:
                stop.set()
    finally:
        stop.set()
        thread.join()
    assert len(names) == len(set(names))
    assert {"seed", *(f"before{n}" for n in range(150))} <= set(names)


# ---- conflation ----


def test_an_empty_response_with_a_conflation_flag_is_200(broker):
    push_id_objects(broker, "q", "a", "b")
    got = broker.pop("q", consumerGroup="g", subscriptionMode="all", conflation="true")
    assert ids_of(got) == ["b"]
    assert got["conflation"] is True
    assert "conflationConflict" not in got
    again = broker.pop("q", consumerGroup="g", conflation="false")
    assert again["messages"] == []
    assert again["conflation"] is True
    assert again["conflationConflict"] is True
    assert ack_one(broker, got["messages"][0], group="g")["leaseReleased"] is True


# ---- clients that do not read ----


def test_a_client_that_never_reads_is_disconnected_and_its_leases_are_released(make_broker):
    broker = make_broker(QUEEN_TEST_HTTP_WRITE_TIMEOUT_MS="1000").start()
    payload = "x" * 200_000
    for n in range(60):
        broker.push([{"queue": "big", "partition": "p", "transactionId": f"m{n}", "payload": payload}])
    with socket.socket() as stalled_client:
        stalled_client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        stalled_client.connect(("127.0.0.1", broker.port))
        stalled_client.sendall(b"GET /api/v1/pop/queue/big?leaseSeconds=600 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        stalled_client.settimeout(60)
        assert stalled_client.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 200"  # the messages are leased to it
        got = broker.pop("big", wait="true", timeout=20000, batch=1)
        assert got is not None
        assert got["messages"][0]["deliveryAttempt"] == 1
        line = next(line for line in broker.log().splitlines() if "http_write_timeout" in line)
        assert f"127.0.0.1:{stalled_client.getsockname()[1]}" in line
        assert "/api/v1/pop/queue/big" in line


# ---- admission before the body is read ----


def test_a_stalled_upload_gets_408_when_another_push_needs_its_memory(make_broker):
    broker = make_broker(QUEEN_HTTP_BODY_BUDGET_MB="1").start()
    body = json.dumps({"items": [{"queue": "q", "payload": "x" * 3_000_000}]}).encode()
    head = f"POST /api/v1/push HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n".encode()
    with socket.create_connection(("127.0.0.1", broker.port), timeout=20) as slow:
        slow.sendall(head + body[:2_000_000])
        broker.wait_read(slow)
        assert broker.post("/api/v1/push", body).status_code == 201
        assert slow.recv(4096).startswith(b"HTTP/1.1 408")
    assert broker.post("/api/v1/push", body).status_code == 201
    assert len(broker.fetch_all("q", "Default")) == 2
