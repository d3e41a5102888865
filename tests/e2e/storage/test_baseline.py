"""This build opens, verifies and continues the directory, the backup and the lake that tests/golden/baseline/make.py
wrote with each release."""

import contextlib
import json
import socket
import struct
import tarfile

import pytest
from confluent_kafka import TopicPartition

from backups import restore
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
    item,
)
from ctl_runner import Ctl
from harness import Broker, data_keys
from iceberg_readers import PyIceberg, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from lake import LakeLocation, assert_lake_valid
from test_lake_verify import ctl as lake_ctl
from waiting import wait_until

ctl = Ctl()


@pytest.fixture(params=ARCHIVES)
def node(request, work):
    """Not started."""
    with tarfile.open(ARCHIVES[request.param]) as archive:
        archive.extractall(work, filter="data")
    broker = Broker(work / "data", **NODE)
    yield broker
    broker.close()


@pytest.fixture(params=["killed", "restored"])
def origin(request, node, work) -> str:
    """Makes `node` the one that was killed, or one that is restored from its backup."""
    if request.param == "restored":
        node.directory = work / "restored"
        restore(work / "backup.tar", node)
    return request.param


def payloads(messages: list[dict], field: str = "data") -> list[int]:
    return [message[field]["n"] for message in messages]


def kv(broker, op: str, key: str, **more) -> dict:
    return broker.post("/api/v1/kv", [{"op": op, "ns": "app", "key": key, **more}]).json()["results"][0]


def dumped_rows(node, keyspace: str) -> list[dict]:
    lines = map(json.loads, ctl("data", "dump", "--json", node.directory).stdout.splitlines())
    return [line for line in lines if line["line"] == "row" and line["keyspace"] == keyspace]


def commit_transaction(node, transactional_id: str, producer_id: int, epoch: int) -> int:
    """Sends EndTxn, because a client cannot adopt the transaction of another. Returns the error code."""
    request = (
        struct.pack(">hhihh", 26, 0, 1, -1, len(transactional_id))
        + transactional_id.encode()
        + struct.pack(">qh?", producer_id, epoch, True)
    )
    with socket.create_connection(tuple(bootstrap_of(node).split(":")), timeout=60) as connection:
        connection.sendall(len(request).to_bytes(4) + request)
        return struct.unpack(">iiih", connection.recv(14, socket.MSG_WAITALL))[-1]


def test_the_checkpoint_has_a_journal(node):
    [journal] = [line["row"] for line in dumped_rows(node, "meta") if line["key"] == {"name": "journal"}]
    assert len(journal["blocks"]) > 2, "at least two runs"


def test_the_data_directory_is_served_and_continued(node, origin):
    # The backup lacks what was written after it.
    counter, orders = (42, MIRRORED) if origin == "killed" else (41, MIRRORED - 10)
    assert len(list(node.directory.rglob("*.qlog"))) > len(list(node.directory.glob("qlog/q*"))), (
        "some files are sealed"
    )
    ctl("data", "verify", node.directory)
    node.start()
    for queue, count in (("jobs", 60), ("vault", 4), ("orders", orders)):
        for partition in (0, 1):
            records = node.fetch_all(queue, f"p{partition}")
            assert [record["payload"] for record in records] == [
                item(queue, n)["payload"] for n in range(partition, count, 2)
            ]
    assert node.files_with("", "of vault") == []
    assert [(result["status"], result["offset"]) for result in node.push([item("jobs", 6), item("jobs", 60)])] == [
        ("duplicate", 3),
        ("queued", 30),
    ]

    assert payloads(node.pop("jobs", "p0", consumerGroup="workers", batch=1)["messages"]) == [12]
    assert node.pop("jobs", "p1", consumerGroup="workers") is None, "the lease holds"
    assert [
        result["success"] for result in node.ack_all({"messages": kv(node, "get", "lease")["value"]}, "workers")
    ] == [True, True]
    assert payloads(node.pop("jobs", "p1", consumerGroup="workers", batch=1)["messages"]) == [5]

    for queue, n in (("jobs", 10), ("vault", 0)):
        [dead] = node.get("/api/v1/dlq", queue=queue).json()["messages"]
        assert dead["data"] == item(queue, n)["payload"]
        assert node.post(f"/api/v1/dlq/{dead['id']}/replay", {}).ok
        assert node.fetch_all(queue, "p0")[-1]["payload"] == dead["data"]

    assert payloads(node.pop("retries", consumerGroup="workers")["messages"]) == [0], "it was redriven"
    assert node.get(ERASURE).json()["state"] == "completed"
    assert node.files_with("", ERASED) == []

    assert node.get(f"/api/v1/kv/fill/{FILLERS - 1:04}").json()["value"] == 0
    assert kv(node, "incr", "counter", delta=1, forever=True)["value"] == counter + 1
    assert kv(node, "get", "expires")["found"] is False
    assert [message["data"] for message in wait_until(lambda: node.pop("reminders"))["messages"]] == ["due"]

    query = node.post("/streams/v1/queries", {"name": "sums", "source_queue": "jobs", "config_hash": "h"}).json()[
        "query_id"
    ]
    popped = node.pop("jobs", "p0", consumerGroup="streams.sums", batch=1)
    assert payloads(popped["messages"]) == [6]
    rows = node.post("/streams/v1/state/get", {"query_id": query, "partition_id": popped["partitionId"]}).json()["rows"]
    assert [(row["key"], row["value"]) for row in rows] == [("sum", 6)]

    node.kill9()
    node.start()
    assert [row["timerKey"] for row in node.get("/api/v1/timers/reminders").json()["rows"]] == ["pending"]
    assert kv(node, "get", "counter")["value"] == counter + 1
    assert len(node.fetch_all("jobs", "p0")) == 32
    assert node.terminate() == 0
    ctl("data", "verify", node.directory)


def test_kafka_topics_are_continued_and_the_open_transaction_commits(node, origin, clock):
    clock.advance(START_S + 1800 - clock.now())
    [transactor] = dumped_rows(node, "transactors")
    node.settings.update(kafka_env(**clock.settings))
    kafka = Kafka(bootstrap_of(node.start()))
    records = [(b"k%d" % (n % 2), b"\xff%d" % n, [("h", b"v")]) for n in range(3)]
    assert [(one.key(), one.value(), one.headers()) for one in kafka.read("numbered", 3)] == records
    assert [len(node.fetch_all("keyed", key)) for key in ("k0", "k1")] == [2, 1]
    assert kafka.produce("numbered", [{"value": "new", "partition": 1, "timestamp": START_S * 1000}]) == [0]
    assert (
        commit_transaction(node, "open", transactor["row"]["producer"]["id"], transactor["row"]["producer"]["epoch"])
        == 0
    )
    assert [one.value() for one in kafka.read("numbered", 2, partition=1)] == [b"new", b"staged"]
    with kafka.consumer({"group.id": "readers"}) as consumer:
        assert consumer.committed([TopicPartition("numbered", 0)], 60)[0].offset == 2
    assert node.terminate() == 0
    ctl("data", "verify", node.directory)


@pytest.mark.long
def test_the_lakes_verify_and_are_continued(node, work, bucket):
    bucket.name = BUCKET  # the fixture empties this one afterwards
    with contextlib.suppress(bucket.client.exceptions.BucketAlreadyOwnedByYou):
        bucket.client.create_bucket(Bucket=BUCKET)
    old = {
        str(path.relative_to(work / "lake")): path.read_bytes() for path in (work / "lake").rglob("*") if path.is_file()
    }
    for key, body in old.items():
        bucket.client.put_object(Bucket=BUCKET, Key=key, Body=body)

    def verified_records(queue: str, *more: str) -> int:
        done = lake_ctl(bucket, "verify", queue, "--json", *more)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)["records"]

    assert [verified_records(queue) for queue in LAKES] == [MIRRORED, MIRRORED, MIRRORED - 10]
    for queue, sink in LAKES.items():
        settings, items = bucket.settings(queue, **sink), [item(queue, n) for n in range(MIRRORED + 4)]
        node.start(**settings).push(items[MIRRORED:])
        wait_committed(node, queue, len(items))
        assert verified_records(queue, "--url", node.url("")) == len(items)
        expected = {
            (one["partition"], n // 2): (one["transactionId"], json.dumps(one["payload"]))
            for n, one in enumerate(items)
        }
        assert_lake_valid(bucket.objects(), LakeLocation(queue, align="none"), expected)
        if sink.get("QUEEN_S3_TABLE") == "iceberg":
            assert PyIceberg(node.url(""), settings).rows(queue, ["n"]) == [(n,) for n in range(len(items))]
        assert node.terminate() == 0
    assert all(bucket.get(key) == old[key] for key in data_keys(old))

    settings = bucket.settings("customers", **MAINTAINED)
    assert verified_records("customers") == 2
    node.start(**settings).push([item("customers", 2)])
    wait_until(
        lambda: (
            [
                (one["contents"] or {}).get("rows")
                for one in node.get("/api/v1/lake").json()["queues"]
                if one["name"] == "customers"
            ]
            == [3]
        )
    )
    assert PyIceberg(node.url(""), settings).rows("customers", ["transaction_id"]) == [
        (f"customers-{n}",) for n in range(3)
    ]
    assert node.get(ERASURE).json()["lake"]["state"] == "erased"
