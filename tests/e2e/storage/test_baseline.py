"""This build opens, serves, verifies and continues the directory and the lake that tests/golden/baseline/make.py wrote with d62cc889."""

import json
import tarfile

import pytest

from baseline_fixture import ARCHIVE, BUCKET, LAKES, MIRRORED, NODE, item
from ctl_runner import Ctl
from harness import Broker, data_keys
from iceberg_readers import PyIceberg, wait_committed
from lake import LakeLocation, assert_lake_valid
from test_lake_verify import ctl as lake_ctl
from waiting import wait_until

ctl = Ctl()


@pytest.fixture
def node(work):
    """Not started."""
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(work, filter="data")
    broker = Broker(work / "data", **NODE)
    yield broker
    broker.close()


def payloads(messages: list[dict], field: str = "data") -> list[int]:
    return [message[field]["n"] for message in messages]


def kv(broker, op: str, key: str, **more) -> dict:
    return broker.post("/api/v1/kv", [{"op": op, "ns": "app", "key": key, **more}]).json()["results"][0]


def test_the_data_directory_is_served_and_continued(node):
    assert len(list(node.directory.rglob("*.qlog"))) > len(list(node.directory.glob("qlog/q*"))), "some files are sealed"
    ctl("data", "verify", node.directory)
    node.start()
    for queue, count in (("jobs", 60), ("vault", 4), ("orders", MIRRORED)):
        for partition in (0, 1):
            records = node.fetch_all(queue, f"p{partition}")
            assert [record["payload"] for record in records] == [item(queue, n)["payload"] for n in range(partition, count, 2)]
    assert node.files_with("", "of vault") == []
    assert [(result["status"], result["offset"]) for result in node.push([item("jobs", 6), item("jobs", 60)])] == [("duplicate", 3), ("queued", 30)]

    assert payloads(node.pop("jobs", "p0", consumerGroup="workers", batch=1)["messages"]) == [12]
    assert node.pop("jobs", "p1", consumerGroup="workers") is None, "the lease holds"
    assert [result["success"] for result in node.ack_all({"messages": kv(node, "get", "lease")["value"]}, "workers")] == [True, True]
    assert payloads(node.pop("jobs", "p1", consumerGroup="workers", batch=1)["messages"]) == [5]

    for queue, n in (("jobs", 10), ("vault", 0)):
        [dead] = node.get("/api/v1/dlq", queue=queue).json()["messages"]
        assert dead["data"] == item(queue, n)["payload"]
        assert node.post(f"/api/v1/dlq/{dead['id']}/replay", {}).ok
        assert node.fetch_all(queue, "p0")[-1]["payload"] == dead["data"]

    assert kv(node, "incr", "counter", delta=1, forever=True)["value"] == 43
    assert kv(node, "get", "expires")["found"] is False
    assert [message["data"] for message in wait_until(lambda: node.pop("reminders"))["messages"]] == ["due"]

    query = node.post("/streams/v1/queries", {"name": "sums", "source_queue": "jobs", "config_hash": "h"}).json()["query_id"]
    popped = node.pop("jobs", "p0", consumerGroup="streams.sums", batch=1)
    assert payloads(popped["messages"]) == [6]
    rows = node.post("/streams/v1/state/get", {"query_id": query, "partition_id": popped["partitionId"]}).json()["rows"]
    assert [(row["key"], row["value"]) for row in rows] == [("sum", 6)]

    node.kill9()
    node.start()
    assert [row["timerKey"] for row in node.get("/api/v1/timers/reminders").json()["rows"]] == ["pending"]
    assert kv(node, "get", "counter")["value"] == 43 and len(node.fetch_all("jobs", "p0")) == 32
    assert node.terminate() == 0
    ctl("data", "verify", node.directory)


@pytest.mark.long
def test_the_lakes_verify_and_are_continued(node, work, bucket):
    bucket.name = BUCKET  # the fixture empties this one afterwards
    bucket.client.create_bucket(Bucket=BUCKET)
    old = {str(path.relative_to(work / "lake")): path.read_bytes() for path in (work / "lake").rglob("*") if path.is_file()}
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
        expected = {(one["partition"], n // 2): (one["transactionId"], json.dumps(one["payload"])) for n, one in enumerate(items)}
        assert_lake_valid(bucket.objects(), LakeLocation(queue, align="none"), expected)
        if sink.get("QUEEN_S3_TABLE") == "iceberg":
            assert PyIceberg(node.url(""), settings).rows(queue, ["n"]) == [(n,) for n in range(len(items))]
        assert node.terminate() == 0
    assert all(bucket.get(key) == old[key] for key in data_keys(old))
