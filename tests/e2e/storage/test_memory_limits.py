"""The deduplication budget and the memory watermark of one node."""

import base64
import concurrent.futures
import contextlib
import itertools
import json
import shutil
import socket
import struct
import uuid

import pytest

from api_errors import status_and_code
from eviction import IDS, TINY_BUDGET, check_duplicates, item, metric, push_until_evicted
from harness import new_session
from memory import allocator_arenas, anonymous_mib, large_kv_reads, peak_resident_mib, stalled_clients
from queue_ops import configure
from sink_settings import FAST
from waiting import wait_until


def test_evicted_ids_are_duplicates_after_a_crash_and_without_their_index(make_broker):
    broker = make_broker(**TINY_BUDGET).start()
    originals = push_until_evicted(broker)
    check_duplicates(broker, originals)
    assert metric(broker, "queen_dedup_lookups_total") >= len(originals)
    assert [result["status"] for result in broker.push([item(IDS), item(0, "other")])] == ["queued", "queued"]

    broker.kill9()
    check_duplicates(broker.start(), originals)

    broker.kill9()
    shutil.rmtree(broker.directory / "dedup")
    check_duplicates(broker.start(), originals)

    popped = broker.pop("q", "p0", batch=10)
    assert [message["data"] for message in popped["messages"]] == list(range(0, 20, 2))
    assert all(result["success"] for result in broker.ack_all(popped))


@pytest.mark.parametrize(
    "settings, arenas",
    [
        ({"QUEEN_MEMORY_LIMIT_MB": "256"}, 2),
        ({"QUEEN_MEMORY_LIMIT_MB": "2048"}, 4),
        ({"QUEEN_MEMORY_LIMIT_MB": "256", "MALLOC_ARENA_MAX": "5"}, 5),
    ],
)
def test_the_limit_bounds_the_arenas_of_the_allocator(make_broker, settings, arenas):
    broker = make_broker(**settings).start()
    broker.push([item(0)])
    assert allocator_arenas(broker) == arenas


def test_memory_pressure_rejects_new_data_while_consumers_go_on(make_broker):
    broker = make_broker().start()
    broker.push([item(0)])
    assert broker.terminate() == 0
    broker.start(QUEEN_MEMORY_LIMIT_MB="1")

    response = broker.post("/api/v1/push", {"items": [item(1)]})
    assert status_and_code(response) == (503, "memory_pressure")
    assert response.headers["Retry-After"] == "1"
    assert "QUEEN_MEMORY_LIMIT_MB" in response.json()["error"]
    health = broker.get("/health")
    assert health.status_code == 200
    assert "memory" in [warning["code"] for warning in health.json()["warnings"]]
    assert metric(broker, "queen_memory_pressure") == 1

    assert [result["success"] for result in broker.ack_all(broker.pop("q"))] == [True]
    assert broker.session.delete(broker.url("/api/v1/resources/queues/q")).status_code == 200


def test_writes_resume_once_the_data_is_deleted(make_broker):
    broker = make_broker(
        QUEEN_MEMORY_LIMIT_MB="100",
        QUEEN_TEST_MEMORY_HIGH_PCT="60",
        QUEEN_TEST_MEMORY_LOW_PCT="45",
        QUEEN_KV_WRITE_RATE="1000000",
        QUEEN_KV_WRITE_BURST="1000000",
    ).start()
    batches = itertools.count()

    def change(batch, **fields):
        keys = [{"ns": "a", "key": f"k{batch}-{i}", **fields} for i in range(100)]
        return broker.post("/api/v1/kv", {"operations": keys}).status_code

    while (status := change(next(batches), op="put", value="x" * 2000, forever=True)) != 503:
        assert status == 200
    assert {change(batch, op="delete") for batch in range(next(batches))} == {200}
    wait_until(lambda: broker.post("/api/v1/push", {"items": [item(0)]}).status_code == 201)


@pytest.mark.full
def test_deleting_a_large_queue_under_pressure_stays_within_the_limit(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="100", QUEEN_TEST_MEMORY_HIGH_PCT="78", DEFAULT_TIMEOUT="300000").start()

    def push_to_new_partitions() -> int:
        items = [{"queue": "q", "partition": uuid.uuid4().hex * 3, "payload": 1} for _ in range(1000)]
        return broker.post("/api/v1/push", {"items": items}).status_code

    def fill_and_delete():
        while (status := push_to_new_partitions()) != 503:
            assert status == 201
        assert broker.session.delete(broker.url("/api/v1/resources/queues/q")).status_code == 200
        wait_until(lambda: push_to_new_partitions() == 201)

    peak_mib = 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        work = pool.submit(fill_and_delete)
        while concurrent.futures.wait([work], timeout=0.01).not_done:
            peak_mib = max(peak_mib, anonymous_mib(broker))
        work.result()
    assert 75 < peak_mib < 100


def test_timers_fire_under_memory_pressure(make_broker, clock):
    broker = make_broker().start()
    timer = {
        "op": "schedule",
        "queue": "q",
        "timerKey": "t",
        "txn": "t",
        "delayMs": 2000,
        "payload": base64.b64encode(b"7").decode(),
    }
    assert broker.post("/api/v1/timers", {"operations": [timer]}).status_code == 200
    broker.kill9()
    broker.start(QUEEN_MEMORY_LIMIT_MB="1")
    wait_until(lambda: metric(broker, "queen_memory_pressure") == 1)
    clock.advance(2.1)
    assert wait_until(lambda: (broker.pop("q") or {}).get("messages"))[0]["data"] == 7


def restart_under_pressure(broker, **settings):
    assert broker.terminate() == 0
    broker.start(QUEEN_MEMORY_LIMIT_MB="1", **settings)
    wait_until(lambda: metric(broker, "queen_memory_pressure") == 1)


def test_a_large_push_is_rejected_under_memory_pressure_before_it_is_parsed(broker):
    restart_under_pressure(broker)
    without_queue = {"items": [{"payload": "x" * (1 << 20)}]}
    assert broker.post("/api/v1/push", without_queue).json()["code"] == "memory_pressure"


def test_a_large_transaction_is_rejected_under_memory_pressure_only_if_it_pushes(make_broker):
    def transaction(*operations):
        return broker.post("/api/v1/transaction", json.dumps({"operations": operations}) + " " * (1 << 20))

    broker = make_broker().start()
    broker.push([item(0)])
    restart_under_pressure(broker)
    rejected = transaction({"type": "push", "items": [item(1)]})
    assert rejected.status_code == 503
    assert rejected.headers["Retry-After"]
    assert "retry later, or raise the limit" in rejected.text  # the broker's later check has a longer message
    (message,) = broker.get("/api/v1/pop/queue/q").json()["messages"]
    ids = {name: message[name] for name in ("transactionId", "partitionId", "leaseId")}
    assert transaction({"type": "ack", "status": "completed", **ids}).json()["success"]


def test_the_sink_commits_under_memory_pressure(make_broker, bucket):
    broker = make_broker().start()
    broker.push([item(number) for number in range(10)])
    restart_under_pressure(broker, **{**bucket.settings("q"), **FAST, "QUEEN_S3_START": "earliest"})
    broker.wait_sink("q", lambda row: row["records"] == 10 and row["state"] == "filling")


def test_a_lock_can_be_renewed_but_not_acquired_under_memory_pressure(make_broker):
    def lock(**operation):
        return broker.post("/api/v1/locks", {"operations": [{"ttlSeconds": 600, **operation}]})

    broker = make_broker().start()
    token = lock(op="acquire", name="held").json()["results"][0]["token"]
    restart_under_pressure(broker)
    assert lock(op="renew", name="held", token=token).json()["results"][0]["renewed"]
    assert lock(op="acquire", name="new").status_code == 503


def test_dead_letters_can_be_replayed_but_not_created_under_memory_pressure(make_broker):
    broker = make_broker().start()
    for queue, options in (
        ("q", {"retryLimit": 1}),
        ("drops", {"retryLimit": 0, "deadLetterQueue": False, "dlqAfterMaxRetries": False}),
    ):
        configure(broker, queue, **options)
    broker.push([item(0), item(1), item(0, "drops")])
    broker.ack_all(broker.pop("q", "p0"), status="dlq")
    restart_under_pressure(broker)

    assert broker.ack_all(broker.pop("drops"), status="failed")[0]["success"]
    assert broker.ack_all(broker.pop("q", "p1"), status="failed")[0]["success"]  # uses the only retry
    (message,) = wait_until(lambda: broker.pop("q", "p1"))["messages"]
    for status in ("failed", "dlq"):
        ack = {"status": status, **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}}
        for path, body in (("ack", ack), ("transaction", {"operations": [{"type": "ack", **ack}]})):
            response = broker.post(f"/api/v1/{path}", body)
            assert response.status_code == 503
            assert "memory_pressure" in response.text

    (dead_letter,) = broker.get("/api/v1/dlq").json()["messages"]
    assert broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", "").json()["result"] == "moved"


def test_a_new_group_that_does_not_fit_in_memory_is_rejected(make_broker):
    broker = make_broker().start()
    assert broker.post("/api/v1/configure", {"queue": "q", "namespace": "shop"}).status_code == 200
    broker.push([{"queue": "q", "partition": str(number), "payload": 1} for number in range(12_000)])
    assert broker.pop("q", consumerGroup="old", subscriptionMode="all")
    restart_under_pressure(broker)

    needed = 4 * 12_000 * 24  # for the ready set
    for path, query in (
        ("pop/queue/q", {}),
        ("pop", {"namespace": "shop"}),
        ("pop/queue/q/partition/1", {"conflation": "true"}),
    ):
        response = broker.get(f"/api/v1/{path}", consumerGroup="new", subscriptionMode="all", **query)
        assert status_and_code(response) == (503, "memory_pressure")
        assert f"the request needs {needed} bytes of memory" in response.json()["error"]
    seek = broker.post("/api/v1/consumer-groups/new/queues/q/seek", {"toEnd": True})
    assert status_and_code(seek) == (503, "memory_pressure")
    # The request needs memory for the cursors of all its steps.
    assert f"the request needs {12_000 * 96} bytes of memory" in seek.json()["error"]
    assert broker.pop("q", consumerGroup="old")
    assert broker.pop("q", "1", consumerGroup="new", subscriptionMode="all")
    # The group has a cursor, so this pop registers nothing.
    assert broker.pop("q", "1", consumerGroup="new", conflation="true")["success"]


@pytest.mark.full
def test_the_workers_of_a_new_group_can_start_together(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="128").start()
    for first in range(0, 40_000, 5000):
        broker.push([{"queue": "q", "partition": str(number), "payload": 1} for number in range(first, first + 5000)])
    with stalled_clients(broker, ["GET /api/v1/pop/queue/q"] * 40) as statuses:
        assert statuses == {200}


@pytest.mark.full
def test_delayed_rows_are_evicted_under_pressure_without_further_pushes(make_broker):
    broker = make_broker(**TINY_BUDGET).start()
    configure(broker, "q", delayedProcessing=15)
    for first in range(0, IDS, 4000):
        broker.push([item(number) for number in range(first, first + 4000)])
    restart_under_pressure(broker)
    wait_until(lambda: metric(broker, 'queen_dedup_memory_bytes{kind="rows"}') < IDS, seconds=60, interval=0.2)


@pytest.mark.parametrize("mode", [{}, {"autoAck": "true"}])
def test_pops_that_the_response_budget_shortens_deliver_every_message_once(make_broker, mode):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    broker.push([{**item(number), "payload": [number, "x" * 10_000]} for number in range(200)])
    delivered = []
    while popped := broker.pop("q", batch=200, partitions=2, **mode):
        assert len(popped["messages"]) < 30
        assert {message["deliveryAttempt"] for message in popped["messages"]} == {1}
        delivered += [message["data"][0] for message in popped["messages"]]
        assert mode or all(result["success"] for result in broker.ack_all(popped))
    assert sorted(delivered, key=lambda number: number % 2) == [*range(0, 200, 2), *range(1, 200, 2)]


def test_shortened_pops_do_not_starve_a_partition(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    busy = {"queue": "q", "partition": "busy", "payload": "x" * 100_000}
    broker.push([busy] * 10)
    broker.push([{"queue": "q", "partition": "quiet", "payload": 1}])
    for _ in range(40):
        popped = broker.pop("q", batch=100, partitions=4)
        if any(message["partition"] == "quiet" for message in popped["messages"]):
            return
        broker.ack_all(popped)
        broker.push([busy] * len(popped["messages"]))
    pytest.fail("the quiet partition was never delivered")


def test_shortened_fetches_do_not_starve_a_partition(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    broker.push([{"queue": "q", "partition": "busy", "payload": "x" * 600_000}] * 10)
    broker.push([{"queue": "q", "partition": "quiet", "payload": 1}])

    def quiet_records(busy_offset):
        entries = [
            {"queue": "q", "partition": "busy", "offset": busy_offset},
            {"queue": "q", "partition": "quiet", "offset": 0},
        ]
        return broker.post("/api/v1/fetch", {"entries": entries}).json()["entries"][1]["records"]

    assert any(quiet_records(offset) for offset in range(10))


def test_a_shortened_binary_pop_reports_the_last_offset_that_it_delivers(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    broker.push([{"queue": "q", "partition": "only", "payload": "x" * 200_000}] * 10)
    body = broker.get("/api/v1/pop/queue/q", batch=10, frames="true").content
    assert struct.unpack_from("<QQ", body, body.index(b"only") + 4) == (0, 0)


@pytest.mark.full
def test_a_read_does_not_hold_the_whole_push_of_each_message(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="128").start()
    for partition in range(40):
        broker.push(
            [{"queue": "q", "partition": str(partition), "payload": payload} for payload in (1, "x" * 5_000_000)]
        )
    assert broker.terminate() == 0
    broker.start()
    entries = [{"queue": "q", "partition": str(partition), "offset": 0, "maxBytes": 1} for partition in range(40)]
    response = broker.post("/api/v1/fetch", {"entries": entries})
    assert [len(entry["records"]) for entry in response.json()["entries"]] == [1] * 40
    assert peak_resident_mib(broker) < 160


@pytest.mark.full
@pytest.mark.parametrize("read", ["pop", "fetch"])
def test_large_messages_are_withheld_while_earlier_responses_are_unread(make_broker, read):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    broker.push([{"queue": "q", "payload": "x" * 16_000_000}])
    broker.push([{"queue": "small", "payload": 1}])
    pops = [f"GET /api/v1/pop/queue/q?subscriptionMode=all&consumerGroup=g{n}" for n in range(24)]
    requests = (
        (pops,)
        if read == "pop"
        else (["POST /api/v1/fetch"] * 24, json.dumps({"entries": [{"queue": "q", "offset": 0}]}))
    )
    with stalled_clients(broker, *requests) as statuses:
        assert statuses == {200, 503}
        assert anonymous_mib(broker) < 256
        assert len(broker.pop("small")["messages"]) == 1
    for group in range(24):
        wait_until(
            lambda: (
                broker.get("/api/v1/pop/queue/q", subscriptionMode="all", consumerGroup=f"g{group}").status_code == 200
            )
        )


def lease_large_messages(broker, count: int, size: int) -> list[dict]:
    """Returns an ack that dead-letters each message."""
    acks = []
    for partition in range(count):
        broker.push([{"queue": "q", "partition": str(partition), "payload": "x" * size}])
        (message,) = broker.pop("q", leaseSeconds=600)["messages"]
        acks.append({"status": "dlq", **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}})
    return acks


@pytest.mark.full
@pytest.mark.parametrize(
    "path, rows",
    [
        ("/api/v1/dlq?queue=q", "messages"),
        ("/api/v1/messages?queue=q", "messages"),
        ("/api/v1/traces/by-name/large?limit=100", "traces"),
    ],
)
def test_unread_pages_stay_within_the_memory_limit(make_broker, path, rows):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    for ack in lease_large_messages(broker, 40, 500_000):
        assert broker.post("/api/v1/ack/batch", {"acknowledgments": [ack]}).json()[0]["dlq"]
        trace = {
            "transactionId": ack["transactionId"],
            "partitionId": ack["partitionId"],
            "traceNames": ["large"],
            "data": "x" * 500_000,
        }
        assert broker.post("/api/v1/traces", trace).status_code == 201
    page = broker.get(path)
    assert page.json()[rows]
    assert len(page.content) < 12 << 20
    with stalled_clients(broker, [f"GET {path}"] * 24) as statuses:
        assert 200 in statuses
        assert statuses <= {200, 503}
        assert anonymous_mib(broker) < 256


@pytest.mark.full
def test_unread_responses_with_one_large_dead_letter_are_limited(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    assert broker.post("/api/v1/ack/batch", {"acknowledgments": lease_large_messages(broker, 1, 8_000_000)}).json()[0][
        "dlq"
    ]
    with stalled_clients(broker, ["GET /api/v1/dlq"] * 24) as statuses:
        assert statuses == {200, 503}
        assert anonymous_mib(broker) < 256
    wait_until(lambda: broker.get("/api/v1/dlq").status_code == 200)


@pytest.mark.full
@pytest.mark.parametrize("path, field", [("/api/v1/kv", "operations"), ("/api/v1/transaction", "kv")])
def test_unread_kv_results_are_limited_and_rejected_calls_write_nothing(make_broker, path, field):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256", QUEEN_KV_MAX_VALUE_BYTES="200000").start()
    increment = {"op": "incr", "ns": "n", "key": "count", "delta": 1, "forever": True}
    body = {field: [*large_kv_reads(broker), increment]}

    def count() -> int:
        return broker.post("/api/v1/kv", {"operations": [increment]}).json()["results"][0]["value"]

    with stalled_clients(broker, [f"POST {path}"] * 100, json.dumps(body)) as statuses:
        assert statuses == {200, 503}
        assert anonymous_mib(broker) < 256
        before = count()
        assert broker.post(path, body).json()["code"] == "memory_pressure"
        assert count() == before + 1
    wait_until(lambda: broker.post(path, body).status_code == 200)


@pytest.mark.full
def test_unread_ephemeral_pops_are_limited_and_lose_nothing(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    assert (
        broker.post(
            "/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": "x" * 1_000_000}] * 8}
        ).status_code
        == 201
    )
    late, *pops = [f"/api/v1/ephemeral/pop?queue=q&batch=100&group=g{n}" for n in range(50)]
    with stalled_clients(broker, [f"GET {pop}" for pop in pops]) as statuses:
        assert statuses == {200, 503}
        assert anonymous_mib(broker) < 256
        assert broker.get(late + "&autoAck=true").json()["code"] == "memory_pressure"
    for pop in [*pops, late]:
        wait_until(lambda: len(broker.get(pop).json().get("messages", [])) == 8)


@pytest.mark.full
def test_waiting_ephemeral_pops_without_leases_take_turns_within_the_limit(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    mapped_files_mib = peak_resident_mib(broker) - anonymous_mib(broker)

    def pop(group: int) -> int:
        with new_session() as session:
            parameters = {
                "queue": "q",
                "group": group,
                "batch": 100,
                "autoAck": "true",
                "wait": "true",
                "timeout": 60_000,
            }
            return session.get(broker.url("/api/v1/ephemeral/pop"), params=parameters, timeout=90).content.count(
                b'"attempts"'
            )

    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        counts = pool.map(pop, range(50))
        wait_until(lambda: len(broker.get("/api/v1/ephemeral/queues/q/depth").json().get("groups", [])) == 50)
        assert (
            broker.post(
                "/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": "x" * 1_000_000}] * 8}
            ).status_code
            == 201
        )
        assert list(counts) == [8] * 50
    assert peak_resident_mib(broker) - mapped_files_mib < 256


@pytest.mark.full
def test_ephemeral_pops_that_wait_for_the_response_budget_leave_their_messages_in_the_queue(make_broker):
    # On a busy machine the pushes take longer than a client may leave its response unread by default.
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256", QUEEN_TEST_HTTP_WRITE_TIMEOUT_MS="300000").start()
    pops = {
        f"q{n}": f"/api/v1/ephemeral/pop?queue=q{n}&autoAck=true&wait=true&timeout=60000&batch=8" for n in range(50)
    }
    with contextlib.ExitStack() as stack:
        clients = {
            queue: stack.enter_context(socket.create_connection(("127.0.0.1", broker.port), timeout=60))
            for queue in pops
        }
        for queue, client in clients.items():
            client.sendall(f"GET {pops[queue]} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n".encode())
        wait_until(lambda: broker.get("/api/v1/ephemeral/queues").json()["count"] == len(pops))
        messages = [{"payload": "x" * 1_000_000}] * 8
        pushed = [
            queue for queue in pops if broker.post("/api/v1/ephemeral/push", {"queue": queue, "messages": messages}).ok
        ]
        assert 5 < len(pushed) < len(pops)
        assert anonymous_mib(broker) < 256
        with concurrent.futures.ThreadPoolExecutor(len(pushed)) as pool:
            responses = pool.map(lambda queue: clients[queue].makefile("rb").read(), pushed)
            assert [response.count(b'"attempts"') for response in responses] == [8] * len(pushed)


@pytest.mark.full
def test_concurrent_large_dead_letters_stay_within_the_memory_limit(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    acks = lease_large_messages(broker, 16, 15_000_000)
    assert broker.terminate() == 0
    broker.start()
    mapped_files_mib = peak_resident_mib(broker) - anonymous_mib(broker)

    def send(ack):
        with new_session() as session:
            return session.post(
                broker.url("/api/v1/ack/batch"), json={"acknowledgments": [ack]}, timeout=60
            ).status_code

    with concurrent.futures.ThreadPoolExecutor(len(acks)) as pool:
        statuses = list(pool.map(send, acks))
    assert set(statuses) == {200}
    assert peak_resident_mib(broker) - mapped_files_mib < 128
    assert broker.get("/api/v1/dlq", limit=1).json()["total"] == len(acks)


@pytest.mark.serial
def test_a_fetch_does_not_wait_for_more_than_the_response_budget_allows(make_broker):
    broker = make_broker(QUEEN_RESPONSE_BUDGET_MB="1").start()
    broker.push([{"queue": "q", "payload": "x" * 10_000}] * 100)
    body = {"entries": [{"queue": "q", "offset": 0}], "minBytes": 500_000, "maxWaitMs": 30_000}
    response = broker.post("/api/v1/fetch", body)
    assert response.json()["entries"][0]["records"]
    assert response.elapsed.total_seconds() < 25


@pytest.mark.sample(1)
@pytest.mark.parametrize("partitions, messages, payload_bytes", [(1, 1000, 10_000), (1, 40_000, 1), (20, 1, 500_000)])
@pytest.mark.parametrize("read", ["pop", "fetch"])
def test_clients_that_do_not_read_their_responses_stay_within_the_limit(
    make_broker, read, partitions, messages, payload_bytes
):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="128").start()
    for partition, _ in itertools.product(range(partitions), range(min(messages, 10))):
        broker.push(
            [{"queue": "q", "partition": str(partition), "payload": "x" * payload_bytes}] * max(messages // 10, 1)
        )
    pops = [
        f"GET /api/v1/pop/queue/q?batch=100000&partitions=64&subscriptionMode=all&consumerGroup=g{n}" for n in range(32)
    ]
    entries = [
        {"queue": "q", "partition": str(partition), "offset": 0, "maxBytes": 8 << 20} for partition in range(partitions)
    ]
    requests = (pops,) if read == "pop" else (["POST /api/v1/fetch"] * 32, json.dumps({"entries": entries}))
    with stalled_clients(broker, *requests) as statuses:
        assert statuses == {200}
        assert anonymous_mib(broker) < 128
