"""Writes the archive of the baseline: `data/`, the directory of a single node that was killed, `backup.tar`, and
`lake/`, the objects of its bucket.

    scripts/build baseline && scripts/setup test && source scripts/env.sh && python tests/golden/baseline/make.py

The node's clock is set to the start of 2026, so the archive is in the past wherever it is tested. moto accepts
requests with that date.
"""

import base64
import contextlib
import io
import pathlib
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests/e2e/cluster"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests/e2e/support"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "scripts"))

from confluent_kafka import Producer, TopicPartition

from baseline_fixture import (
    ARCHIVES,
    BUCKET,
    ERASED,
    ERASURE,
    FILLERS,
    LAKES,
    MAINTAINED,
    MIRRORED,
    NODE,
    START_S,
    YEARS_50,
    item,
)
from campaign.host import Host, build_library
from harness import BASELINE, Broker, Bucket
from iceberg_readers import wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from waiting import wait_until


def call(broker: Broker, path: str, body) -> dict:
    response = broker.post(path, body)
    assert response.ok, response.text
    assert '"success":false' not in response.text, response.text
    return response.json()


def queenctl(*arguments) -> str:
    return subprocess.run([BASELINE / "queenctl", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def timer(key: str, delay_s: int) -> dict:
    return {
        "op": "schedule",
        "queue": "reminders",
        "timerKey": key,
        "txn": key,
        "delayMs": delay_s * 1000,
        "payload": base64.b64encode(f'"{key}"'.encode()).decode(),
    }


def write_state(broker: Broker) -> None:
    call(
        broker,
        "/api/v1/configure",
        {"queue": "jobs", "options": {"leaseTime": YEARS_50, "dedupWindowSeconds": YEARS_50, "retryLimit": 7}},
    )
    call(broker, "/api/v1/configure", {"queue": "vault", "options": {"encryptionEnabled": True}})
    for n in range(60):  # several files of log
        broker.push([item("jobs", n)])
    broker.push([item("vault", n) for n in range(4)])
    for queue, group, count, status in (
        ("jobs", "workers", 5, "completed"),
        ("jobs", "workers", 1, "dlq"),
        ("vault", "workers", 1, "dlq"),
    ):
        broker.ack_all(broker.pop(queue, "p0", consumerGroup=group, subscriptionMode="all", batch=count), group, status)
    broker.push([item("retries", 0)])
    broker.ack_all(broker.pop("retries", consumerGroup="workers", subscriptionMode="all"), "workers", "dlq")
    redrive = call(broker, "/api/v1/redrives", {"queue": "retries"})["id"]
    wait_until(lambda: broker.get(f"/api/v1/redrives/{redrive}").json()["state"] == "completed")
    leased = broker.pop("jobs", "p1", consumerGroup="workers", subscriptionMode="all", batch=2)
    call(
        broker,
        "/api/v1/kv",
        [
            {"op": "put", "ns": "app", "key": "lease", "value": leased["messages"], "forever": True},
            {"op": "incr", "ns": "app", "key": "counter", "delta": 41, "forever": True},
            {"op": "put", "ns": "app", "key": "expires", "value": 1, "ttlSeconds": 3600},
        ],
    )
    call(broker, "/api/v1/timers", [timer("due", 3600), timer("pending", YEARS_50)])
    query = call(broker, "/streams/v1/queries", {"name": "sums", "source_queue": "jobs", "config_hash": "h"})[
        "query_id"
    ]
    popped = broker.pop("jobs", "p0", consumerGroup="streams.sums", subscriptionMode="all", batch=3)
    call(
        broker,
        "/streams/v1/cycle",
        {
            "query_id": query,
            "partition_id": popped["partitionId"],
            "consumer_group": "streams.sums",
            "state_ops": [{"type": "upsert", "key": "sum", "value": 6}],
            "ack": {"transactionId": "jobs-4", "leaseId": popped["leaseId"], "status": "completed", "count": 3},
        },
    )


def write_kafka(broker: Broker) -> None:
    """Leaves the transaction `open` with a record and an offset."""
    kafka, stamp = Kafka(bootstrap_of(broker)), {"timestamp": START_S * 1000}
    kafka.topic(2, {"retention.ms": "-1"}, "numbered")
    kafka.topic(1, {"retention.ms": "-1", "queen.partitioning": "key"}, "keyed")
    records = [
        {"key": f"k{n % 2}", "value": b"\xff%d" % n, "headers": [("h", b"v")], "partition": 0, **stamp}
        for n in range(3)
    ]
    for topic in ("numbered", "keyed"):
        assert not any(
            isinstance(result, str) for result in kafka.produce(topic, records, {"enable.idempotence": True})
        )
    producer = Producer({**kafka.options, "transactional.id": "open", "transaction.timeout.ms": 3_600_000})
    producer.init_transactions(60)
    with kafka.consumer({"group.id": "readers"}) as consumer:
        consumer.commit(offsets=[TopicPartition("numbered", 0, 1)], asynchronous=False)
        producer.begin_transaction()
        producer.produce("numbered", "staged", partition=1, **stamp)
        producer.send_offsets_to_transaction([TopicPartition("numbered", 0, 2)], consumer.consumer_group_metadata(), 60)
        assert producer.flush(60) == 0


def write_lakes(broker: Broker, bucket: Bucket) -> None:
    """Leaves out the last 10 records of `orders`."""
    for queue, settings in LAKES.items():
        broker.start(**bucket.settings(queue, **settings))
        if queue == "orders":
            columns = {"columns": [{"name": "n", "pointer": "/n", "type": "long"}]}
            wait_until(lambda: broker.session.put(broker.url("/api/v1/lake/queues/orders/columns"), json=columns).ok)
        for end in range(10, MIRRORED + (queue != "orders"), 10):
            broker.push([item(queue, n) for n in range(end - 10, end)])
            wait_committed(broker, queue, end)
        assert broker.terminate() == 0
    broker.start(**bucket.settings("customers", **MAINTAINED))
    broker.push(
        [item("customers", 0), item("customers", 1), {"queue": "customers", "partition": "gone", "payload": ERASED}]
    )
    wait_committed(broker, "customers", 3)
    call(broker, ERASURE, {})
    wait_until(lambda: broker.get(ERASURE).json()["state"] == "completed", seconds=180, interval=0.2)
    assert broker.terminate() == 0


def start_journal(broker: Broker, work: pathlib.Path) -> None:
    """Small changes to many pages go to the journal, and so does every later checkpoint. A backup waits for one."""
    for name, suffix, value in (("pages", "-page", "x" * 4096), ("changes", "", 0)):
        for first in range(0, FILLERS, 100):
            call(
                broker,
                "/api/v1/kv",
                [
                    {"op": "put", "ns": "fill", "key": f"{n:04}{suffix}", "value": value, "forever": True}
                    for n in range(first, first + 100)
                ],
            )
        queenctl("backup", work / f"{name}.tar", "--server", broker.url(""))


def write_node(broker: Broker, bucket: Bucket, work: pathlib.Path) -> None:
    write_lakes(broker, bucket)
    broker.settings["QUEEN_RAFT_DURABLE_EVERY_MS"] = "3600000"
    broker.settings.update(kafka_env())
    start_journal(broker.start(), work)
    write_state(broker)
    write_kafka(broker)
    queenctl("backup", work / "backup.tar", "--server", broker.url(""))
    broker.kill9()
    # The rest is only in the logs. A crash interrupts the upload of the last window of `orders`.
    broker.start(**bucket.settings("orders", **LAKES["orders"]), QUEEN_S3_CRASH_AT="mid_upload")
    broker.push([item("orders", n) for n in range(MIRRORED - 10, MIRRORED)])
    assert broker.wait_exit() == -signal.SIGABRT
    call(broker.start(), "/api/v1/kv", [{"op": "incr", "ns": "app", "key": "counter", "delta": 1, "forever": True}])
    broker.kill9()


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Bucket(BUCKET, "moto")) as bucket:
        work = pathlib.Path(folder)
        data = work / "data"
        host = Host(build_library(work), data)
        host.control.clock_offset_us = int((START_S - time.time()) * 1e6)
        with contextlib.closing(Broker(data, **NODE, **host.environment)) as broker:
            broker.binary = BASELINE / "queen"
            write_node(broker, bucket, work)
        queenctl("data", "verify", data)
        files = {
            f"data/{path.relative_to(data)}": path.read_bytes()
            for path in data.rglob("*")
            if path.is_file() and path.name != "reserve.bin"
        }
        files["backup.tar"] = (work / "backup.tar").read_bytes()
        files.update({f"lake/{key}": body for key, body in bucket.objects().items()})
        with tarfile.open(list(ARCHIVES.values())[-1], "w:gz") as archive:
            for name, content in sorted(files.items()):
                assert folder.encode() not in content, name
                assert socket.gethostname().encode() not in content, name
                member = tarfile.TarInfo(name)
                member.size, member.mtime = len(content), START_S
                archive.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    main()
