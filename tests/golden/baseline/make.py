"""Writes d62cc889.tar.gz: `data/`, the directory of a single node, and `lake/`, the objects of its bucket.

    scripts/build baseline && scripts/setup test && source scripts/env.sh && python tests/golden/baseline/make.py

The node's clock is set to the start of 2026, so the archive is in the past wherever it is tested. moto accepts requests with that date.
"""

import base64
import contextlib
import io
import pathlib
import signal
import sys
import tarfile
import tempfile
import time

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[3] / folder) for folder in ("scripts", "tests/e2e/support", "tests/e2e/cluster")]

from baseline_fixture import ARCHIVE, BUCKET, LAKES, MIRRORED, NODE, YEARS_50, item
from campaign.host import Host, build_library
from harness import BASELINE, Broker, Bucket
from iceberg_readers import wait_committed
from waiting import wait_until

START_S = 1_767_225_600


def call(broker: Broker, path: str, body) -> dict:
    response = broker.post(path, body)
    assert response.ok and '"success":false' not in response.text, response.text
    return response.json()


def timer(key: str, delay_s: int) -> dict:
    return {"op": "schedule", "queue": "reminders", "timerKey": key, "txn": key, "delayMs": delay_s * 1000,
            "payload": base64.b64encode(f'"{key}"'.encode()).decode()}


def write_state(broker: Broker) -> None:
    call(broker, "/api/v1/configure", {"queue": "jobs", "options": {"leaseTime": YEARS_50, "dedupWindowSeconds": YEARS_50, "retryLimit": 7}})
    call(broker, "/api/v1/configure", {"queue": "vault", "options": {"encryptionEnabled": True}})
    for n in range(60):  # several files of log
        broker.push([item("jobs", n)])
    broker.push([item("vault", n) for n in range(4)])
    for queue, group, count, status in (("jobs", "workers", 5, "completed"), ("jobs", "workers", 1, "dlq"), ("vault", "workers", 1, "dlq")):
        broker.ack_all(broker.pop(queue, "p0", consumerGroup=group, subscriptionMode="all", batch=count), group, status)
    leased = broker.pop("jobs", "p1", consumerGroup="workers", subscriptionMode="all", batch=2)
    call(broker, "/api/v1/kv", [{"op": "put", "ns": "app", "key": "lease", "value": leased["messages"], "forever": True},
                                {"op": "incr", "ns": "app", "key": "counter", "delta": 41, "forever": True},
                                {"op": "put", "ns": "app", "key": "expires", "value": 1, "ttlSeconds": 3600}])
    call(broker, "/api/v1/timers", [timer("due", 3600), timer("pending", YEARS_50)])
    query = call(broker, "/streams/v1/queries", {"name": "sums", "source_queue": "jobs", "config_hash": "h"})["query_id"]
    popped = broker.pop("jobs", "p0", consumerGroup="streams.sums", subscriptionMode="all", batch=3)
    call(broker, "/streams/v1/cycle", {
        "query_id": query, "partition_id": popped["partitionId"], "consumer_group": "streams.sums",
        "state_ops": [{"type": "upsert", "key": "sum", "value": 6}],
        "ack": {"transactionId": "jobs-4", "leaseId": popped["leaseId"], "status": "completed", "count": 3}})


def write_lakes(broker: Broker, bucket: Bucket) -> None:
    """The last 10 records of `orders` are in a window whose upload a crash has interrupted."""
    for queue, settings in LAKES.items():
        broker.start(**bucket.settings(queue, **settings))
        if queue == "orders":
            columns = {"columns": [{"name": "n", "pointer": "/n", "type": "long"}]}
            wait_until(lambda: broker.session.put(broker.url("/api/v1/lake/queues/orders/columns"), json=columns).ok)
        for end in range(10, MIRRORED + (queue != "orders"), 10):
            broker.push([item(queue, n) for n in range(end - 10, end)])
            wait_committed(broker, queue, end)
        assert broker.terminate() == 0
    # Without a further checkpoint, the next start has to replay these entries.
    broker.start(**bucket.settings("orders", **LAKES["orders"]), QUEEN_S3_CRASH_AT="mid_upload", QUEEN_RAFT_DURABLE_EVERY_MS="3600000")
    call(broker, "/api/v1/kv", [{"op": "incr", "ns": "app", "key": "counter", "delta": 1, "forever": True}])
    broker.push([item("orders", n) for n in range(MIRRORED - 10, MIRRORED)])
    assert broker.wait_exit() == -signal.SIGABRT


def main() -> None:
    with tempfile.TemporaryDirectory() as work, contextlib.closing(Bucket(BUCKET, "moto")) as bucket:
        data = pathlib.Path(work) / "data"
        host = Host(build_library(data.parent), data)
        host.control.clock_offset_us = int((START_S - time.time()) * 1e6)
        with contextlib.closing(Broker(data, **NODE, **host.environment)) as broker:
            broker.binary = BASELINE / "queen"
            write_state(broker.start())
            assert broker.terminate() == 0
            write_lakes(broker, bucket)
        files = {f"data/{path.relative_to(data)}": path.read_bytes() for path in data.rglob("*") if path.is_file() and path.name != "reserve.bin"}
        files.update({f"lake/{key}": body for key, body in bucket.objects().items()})
        with tarfile.open(ARCHIVE, "w:gz") as archive:
            for name, content in sorted(files.items()):
                assert work.encode() not in content, name
                member = tarfile.TarInfo(name)
                member.size, member.mtime = len(content), START_S
                archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    main()
