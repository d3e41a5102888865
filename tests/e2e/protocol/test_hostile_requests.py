"""Requests that once stopped the node or starved other clients."""

import concurrent.futures
import contextlib
import pathlib
import re
import socket
import struct

import pytest
import xxhash
import zstandard

from api_errors import status_and_code

MIB = 1 << 20


def survives_a_restart(broker):
    broker.push([{"queue": "probe", "payload": 1}])
    broker.kill9()
    return len(broker.start().fetch_all("probe", "Default")) == 1


def announce(broker, path, length):
    client = socket.create_connection(("127.0.0.1", broker.port), timeout=60)
    client.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{{".encode())
    return client


def peak_memory(broker):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{broker.process.pid}/status").read_text())[1]) * 1024


def cpu_ticks(broker):
    return sum(map(int, pathlib.Path(f"/proc/{broker.process.pid}/stat").read_text().split()[13:15]))


def test_an_ephemeral_queue_whose_name_cannot_be_stored_is_rejected(broker):
    assert broker.post("/api/v1/ephemeral/configure", {"queue": "a" * 471}).status_code == 201
    response = broker.post("/api/v1/ephemeral/configure", {"queue": "a" * 472})
    assert status_and_code(response) == (413, "name_too_long")
    assert "queue" in response.text
    assert "511" in response.text
    assert survives_a_restart(broker)


@pytest.mark.parametrize("group_bytes", [165, 400])
def test_a_pop_by_namespace_cannot_combine_a_long_group_with_a_long_queue(broker, group_bytes):
    queue = "q" * 300
    broker.post("/api/v1/configure", {"queue": queue, "namespace": "n"})
    response = broker.get("/api/v1/pop", namespace="n", consumerGroup="g" * group_bytes, wait="false")
    broker.push([{"queue": queue, "payload": 1}])
    assert response.status_code == 413
    assert "consumerGroup" in response.text
    assert survives_a_restart(broker)


@pytest.mark.parametrize("route", ["ack/batch", "transaction"])
def test_one_error_text_is_not_multiplied_into_an_oversized_entry(broker, route):
    broker.push([{"queue": "q", "payload": n} for n in range(300)])
    acks = [
        {"type": "ack", "status": "dlq", **{key: message[key] for key in ("transactionId", "partitionId", "leaseId")}}
        for message in broker.pop("q", batch=300)["messages"]
    ]
    acks[0]["error"] = "e" * MIB
    response = broker.post(f"/api/v1/{route}", {"operations" if route == "transaction" else "acknowledgments": acks})
    assert "QUEEN_RAFT_ENTRY_MAX_BYTES" in response.text
    assert survives_a_restart(broker)


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    "route,field",
    [
        ("/api/v1/push", "items"),
        ("/api/v1/ack/batch", "acknowledgments"),
        ("/api/v1/transaction", "operations"),
        ("/api/v1/transaction", "requiredLeases"),
        ("/api/v1/transaction", "positions"),
        ("/api/v1/traces", "traceNames"),
        ("/api/v1/ephemeral/push", "messages"),
        ("/streams/v1/cycle", "state_ops"),
        ("/streams/v1/cycle", "push_items"),
    ],
)
def test_every_list_is_bounded(broker, route, field):
    response = broker.post(route, {field: [{"queue": "q", "payload": 1}] * 100_001})
    assert response.status_code == 413
    assert f"body.{field} has more than 100000" in response.text


def test_fields_are_bounded_and_payloads_are_exempt(broker):
    fields = dict.fromkeys(map(str, range(100_001)), 1)
    response = broker.post("/api/v1/configure", {"queue": "q", "options": fields})
    assert response.status_code == 413
    assert "body.options has more than 256 fields" in response.text
    items = [{"queue": "q", "payload": payload} for payload in (fields, list(fields))]
    assert broker.post("/api/v1/transaction", {"operations": [{"type": "push", "items": items}]}).json()["success"]


def test_a_position_cannot_be_requested_over_and_over(broker):
    response = broker.post(
        "/api/v1/consumer-groups/positions",
        {"consumerGroup": "g", "entries": [{"queue": "q", "partition": "p"}] * 1026},
    )
    assert response.status_code == 400
    assert "1024 duplicates" in response.text


@pytest.mark.full
def test_a_small_body_that_expands_is_not_decoded_on_a_server_thread(broker):
    payload = b"[" + b"0," * (20 * MIB) + b"x]"
    groups = struct.pack("<IH1sH1sII", 1, 1, b"q", 1, b"p", 1, len(payload)) + payload
    for _ in range(3):
        assert (
            broker.post(
                "/api/v1/push", b"QPB1\1" + struct.pack("<I", len(groups)) + zstandard.compress(groups)
            ).status_code
            == 400
        )
    threads = [path.read_text().split() for path in pathlib.Path(f"/proc/{broker.process.pid}/task").glob("*/stat")]
    assert sum(int(stat[13]) + int(stat[14]) for stat in threads if "queen-parse" in stat[1]) > cpu_ticks(broker) / 2


def test_a_push_to_too_many_queues_is_rejected(broker):
    response = broker.post("/api/v1/push", {"items": [{"queue": str(n), "payload": 1} for n in range(4097)]})
    assert response.status_code == 400
    assert "queues and the limit is 4096" in response.text
    assert broker.get("/api/v1/resources/queues").json()["queues"] == []


@pytest.mark.parametrize("field,count", [("partition", 10_001), ("queue", 513)])
def test_a_wide_push_is_sliced_and_a_wide_transaction_is_rejected(broker, field, count):
    items = [{"queue": "q", "payload": 1, "transactionId": str(n), field: str(n)} for n in range(count)]
    response = broker.post("/api/v1/transaction", {"operations": [{"type": "push", "items": items}]})
    assert f"{field}s and the limit is {count - 1}" in response.text
    assert [item["status"] for item in broker.push(items)] == ["queued"] * count
    assert [item["status"] for item in broker.push(items)] == ["duplicate"] * count


def test_a_label_is_bounded(broker):
    response = broker.post("/api/v1/configure", {"queue": "q", "task": "t" * 513})
    assert response.status_code == 400
    assert "task" in response.text
    assert "512" in response.text


def test_announced_bodies_do_not_block_other_pushes(make_broker):
    broker = make_broker(QUEEN_RAFT_ADMIT_HOLD_MS="100").start()
    with announce(broker, "/api/v1/push", 64 * MIB) as first, announce(broker, "/api/v1/push", 64 * MIB) as second:
        broker.wait_read(first)
        broker.wait_read(second)
        for size in (1, MIB):
            assert broker.push([{"queue": "q", "payload": "x" * size}])[0]["status"] == "queued"


@pytest.mark.full
def test_unfinished_bodies_share_one_budget(broker):
    body = b" " * (59 * MIB)

    def upload(client):
        with contextlib.suppress(OSError):  # the broker closes those that it refuses
            client.sendall(body)

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(announce(broker, "/api/v1/ack/batch", 60 * MIB)) for _ in range(20)]
        with concurrent.futures.ThreadPoolExecutor(20) as pool:
            for _ in concurrent.futures.as_completed([pool.submit(upload, client) for client in clients]):
                broker.push([{"queue": "q", "payload": 1}])
        broker.push([{"queue": "q", "payload": "x" * MIB}])
    assert peak_memory(broker) < 700 * MIB


@pytest.mark.full
def test_transaction_ids_with_similar_hashes_cost_no_more_than_others(broker):
    """These ids fall into one sixteenth of a table that is indexed by the low bits of their stored hash."""
    count, slots = 100_000, 1 << 18
    candidates = (str(n) for n in range(100 * count))
    similar = (
        text
        for text in candidates
        if int.from_bytes(xxhash.xxh3_128_digest(text.encode())[:8], "little") % slots < slots // 16
    )

    def cost(queue, ids):
        items = [{"queue": queue, "transactionId": text, "payload": 1} for text, _ in zip(ids, range(count))]
        before = cpu_ticks(broker)
        broker.push(items)
        return cpu_ticks(broker) - before

    assert cost("similar", similar) < 10 * (cost("plain", map(str, range(count))) + 10)
