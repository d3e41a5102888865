"""Removals where they meet the lake, each other, and dead letters."""

import json
import subprocess

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from api_errors import status_and_code
from harness import QUEENCTL
from history import HISTORY, configure_history, drain, empty_the_log, numbers_of, push_history
from kafka_support import Kafka, bootstrap_of, kafka_env
from waiting import wait_until

QUEUE = "/api/v1/resources/queues/orders"
ONE_BATCH = {"linger.ms": 30_000}  # until the producer is flushed


def partition(broker) -> dict:
    return broker.get(f"{QUEUE}/partitions/0").json()


def set_options(broker, **options) -> None:
    response = broker.post("/api/v1/configure", {"queue": "orders", "options": options})
    assert response.ok, response.text


def delete_records(kafka: Kafka, before: int) -> int:
    admin = AdminClient(kafka.options)
    [deleted] = admin.delete_records([TopicPartition("orders", 0, before)]).values()
    return deleted.result(60).low_watermark


def verify(broker) -> list[dict]:
    assert broker.terminate() == 0
    return json.loads(subprocess.check_output([QUEENCTL, "data", "verify", broker.directory, "--json"]))["findings"]


@pytest.mark.parametrize("rows", ["in memory", "evicted"])
def test_retained_bytes_are_exact_after_delete_records_and_retention(make_broker, clock, rows):
    broker = make_broker(**kafka_env(RETENTION_INTERVAL="50", QUEEN_RAFT_TXN_WINDOW_MIN_S="1")).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    kafka.topic(name="orders")
    set_options(broker, dedupWindowSeconds=0 if rows == "evicted" else 86_400)
    sizes = [0]
    for count, size in ((2000, 1), (2, 200_000), (500, 1), (1, 300_000)):
        kafka.produce("orders", [{"value": b"x" * size}] * count, ONE_BATCH)
        sizes.append(partition(broker)["retainedBytes"])
        clock.advance(100)
    if rows == "evicted":
        wait_until(lambda: 'queen_dedup_memory_bytes{kind="rows"} 0' in broker.get("/metrics/prometheus").text)

    assert delete_records(kafka, 2001) == 2001
    assert partition(broker)["retainedBytes"] == sizes[4] - sizes[1]
    set_options(broker, retentionEnabled=True, retentionSeconds=150)
    wait_until(lambda: partition(broker)["logStartOffset"] == 2502)
    assert partition(broker)["retainedBytes"] == sizes[4] - sizes[3]
    assert verify(broker) == []


def test_a_purge_waits_for_the_sink_after_delete_records_and_retention(make_broker, bucket, clock):
    broker = make_broker(**bucket.settings("orders", **HISTORY), **kafka_env()).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    kafka.topic(name="orders")
    kafka.produce("orders", [{"value": "1"}] * 100, ONE_BATCH)
    wait_until(lambda: clock.advance(1) or delete_records(kafka, 99) == 99)
    broker.terminate()
    broker.start(QUEEN_S3_ENDPOINT="http://127.0.0.1:1")
    clock.advance(1000)
    kafka.produce("orders", [{"value": "1"}] * 80, ONE_BATCH)
    set_options(broker, retentionEnabled=True, retentionSeconds=500)
    wait_until(lambda: partition(broker)["logStartOffset"] == 100)

    refused = broker.post(f"{QUEUE}/purge", {})
    assert status_and_code(refused) == (409, "not_mirrored_yet")
    assert len(kafka.read("orders", 80, offset=100)) == 80


def test_a_redrive_delivers_dead_letters_that_are_the_only_copy(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **HISTORY), QUEEN_ENCRYPTION_KEY="7" * 64).start()
    configure_history(broker, encryptionEnabled=True)
    push_history(broker, ["ada", "bob"], range(7000, 7003), key="k")
    empty_the_log(broker)
    # An erasure rewrites every file of the log, without the records whose ids have been forgotten.
    wait_until(
        lambda: broker.post(f"{QUEUE}/partitions/bob/erasure", {}).ok and not broker.files_with("qlog", "t7002"),
        interval=1,
    )

    def fail_all() -> list[dict]:
        popped = wait_until(lambda: broker.pop("orders", "ada", consumerGroup="g", subscriptionMode="all", batch=3))
        assert [result["dlq"] for result in broker.ack_all(popped, "g", "dlq")] == [True] * 3
        return [(message["id"], message["key"], message["data"]) for message in popped["messages"]]

    def redrive() -> None:
        assert broker.post("/api/v1/redrives", {"queue": "orders"}).json()["total"] == 3
        wait_until(lambda: not broker.get("/api/v1/dlq", queue="orders").json()["messages"])

    originals = fail_all()
    assert broker.session.put(broker.url("/api/v1/lake/queues/orders/retention"), json={"retentionSeconds": 1}).ok
    entries = {"entries": [{"queue": "orders", "partition": "ada", "offset": 0}]}
    wait_until(lambda: broker.post("/api/v1/fetch", entries).json()["entries"][0]["logStartOffset"] == 3)
    redrive()
    assert fail_all() == originals
    redrive()
    assert [finding for finding in verify(broker) if finding["severity"] != "note"] == []
    assert numbers_of(drain(broker.start(), "g")) == {"ada": [7000, 7001, 7002]}
