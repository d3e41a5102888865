"""The deduplication budget and the memory watermark of one node."""

import base64
import concurrent.futures
import itertools
import pathlib
import re
import shutil
import uuid

import pytest

from eviction import IDS, TINY_BUDGET, check_duplicates, item, metric, push_until_evicted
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


def test_memory_pressure_rejects_new_data_while_consumers_go_on(make_broker):
    broker = make_broker().start()
    broker.push([item(0)])
    assert broker.terminate() == 0
    broker.start(QUEEN_MEMORY_LIMIT_MB="1")

    response = broker.post("/api/v1/push", {"items": [item(1)]})
    assert (response.status_code, response.json()["code"]) == (503, "memory_pressure")
    assert response.headers["Retry-After"] == "1" and "QUEEN_MEMORY_LIMIT_MB" in response.json()["error"]
    health = broker.get("/health")
    assert health.status_code == 200 and "memory" in [warning["code"] for warning in health.json()["warnings"]]
    assert metric(broker, "queen_memory_pressure") == 1

    assert [result["success"] for result in broker.ack_all(broker.pop("q"))] == [True]
    assert broker.session.delete(broker.url("/api/v1/resources/queues/q")).status_code == 200


def test_writes_resume_once_the_data_is_deleted(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="100", QUEEN_MEMORY_HIGH_PCT="60", QUEEN_MEMORY_LOW_PCT="45",
                         QUEEN_KV_WRITE_RATE="1000000", QUEEN_KV_WRITE_BURST="1000000").start()
    batches = itertools.count()

    def change(batch, **fields):
        keys = [{"ns": "a", "key": f"k{batch}-{i}", **fields} for i in range(100)]
        return broker.post("/api/v1/kv", {"operations": keys}).status_code

    while (status := change(next(batches), op="put", value="x" * 2000, forever=True)) != 503:
        assert status == 200
    assert {change(batch, op="delete") for batch in range(next(batches))} == {200}
    wait_until(lambda: broker.post("/api/v1/push", {"items": [item(0)]}).status_code == 201)


@pytest.mark.long
def test_deleting_a_large_queue_under_pressure_stays_within_the_limit(make_broker):
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="100", QUEEN_MEMORY_HIGH_PCT="78", DEFAULT_TIMEOUT="300000").start()

    def push_to_new_partitions() -> int:
        items = [{"queue": "q", "partition": uuid.uuid4().hex * 3, "payload": 1} for _ in range(1000)]
        return broker.post("/api/v1/push", {"items": items}).status_code

    def fill_and_delete():
        while (status := push_to_new_partitions()) != 503:
            assert status == 201
        assert broker.session.delete(broker.url("/api/v1/resources/queues/q")).status_code == 200
        wait_until(lambda: push_to_new_partitions() == 201)

    peak_kib, status_file = 0, pathlib.Path(f"/proc/{broker.process.pid}/status")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        work = pool.submit(fill_and_delete)
        while concurrent.futures.wait([work], timeout=0.01).not_done:
            peak_kib = max(peak_kib, int(re.search(r"RssAnon:\s+(\d+)", status_file.read_text())[1]))
        work.result()
    assert 75 < peak_kib / 1024 < 100


def test_timers_fire_under_memory_pressure(make_broker):
    broker = make_broker().start()
    timer = {"op": "schedule", "queue": "q", "timerKey": "t", "txn": "t", "delayMs": 2000, "payload": base64.b64encode(b"7").decode()}
    assert broker.post("/api/v1/timers", {"operations": [timer]}).status_code == 200
    broker.kill9()
    broker.start(QUEEN_MEMORY_LIMIT_MB="1")
    wait_until(lambda: metric(broker, "queen_memory_pressure") == 1)
    assert wait_until(lambda: (broker.pop("q") or {}).get("messages"))[0]["data"] == 7
