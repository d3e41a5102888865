"""Table maintenance through its routes, `queenctl lake` and the examples of docs/guides/lake-maintenance.md."""

import contextlib
import json
import subprocess

import pytest

from guides import code_blocks
from harness import QUEENCTL, ROOT
from iceberg_readers import ICEBERG, TABLES, DuckDb, PyIceberg, Spark
from lake import LakeLocation
from s3_proxy import ErrorResponse, Proxy
from test_lake_verify import ctl
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

GUIDE = (ROOT / "docs/guides/lake-maintenance.md").read_text()
PLACE = LakeLocation("orders")
ROUTES = "/api/v1/lake/queues/orders"
PLAIN = {
    **ICEBERG,
    "QUEEN_S3_MAX_WINDOW_MS": "100",
    "QUEEN_S3_DISCOVERY_INTERVAL_MS": "30",
    "QUEEN_S3_LEASE_TTL_MS": "1000",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "100",
}


MAINTAINED = {
    **PLAIN,
    **dict(line.split("=") for line in code_blocks(GUIDE, "ini")[0].split()),
    "QUEEN_S3_SNAPSHOT_DAYS": "0",
    "QUEEN_S3_DELETE_GRACE_MS": "300",
}


def run_ctl_example(broker, *words: str) -> None:
    [block] = [block for block in code_blocks(GUIDE, "bash") if " ".join(words) in block]
    for line in block.splitlines():
        subprocess.run([QUEENCTL, *line.split()[1:], "--server", broker.url("")], check=True, capture_output=True)


def wait_table(broker, reached) -> dict:
    return wait_until(
        lambda: broker.get("/api/v1/lake").json()["queues"],
        lambda found: found and found[0]["contents"] and reached(found[0]),
        explain=broker.log_tail,
    )[0]


def commit(broker, numbers: range) -> None:
    for n in numbers:
        broker.push([{"queue": "orders", "transactionId": f"t{n}", "payload": n}])
        wait_table(broker, lambda queue: queue["contents"]["rows"] == n + 1)


def wait_idle(broker, bucket) -> None:
    wait_table(
        broker,
        lambda queue: (
            queue["contents"]["files"] <= 2
            and queue["maintenance"]["sweptWindow"] == queue["maintenance"]["lastWindow"] - 1
            and len(data_files(bucket)) == queue["contents"]["files"]
        ),
    )


def data_files(bucket) -> list[str]:
    return [key for key in bucket.keys() if key.endswith(".parquet")]


def findings(bucket, *arguments: str) -> list[str]:
    return [
        finding["reason"]
        for finding in json.loads(ctl(bucket, "verify", "orders", "--json", *arguments).stdout)["findings"]
    ]


def test_a_table_is_compacted_cleaned_up_restored_and_expired(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    commit(broker, range(4))
    run_ctl_example(broker, "lake", "compact")
    run_ctl_example(broker, "lake", "retention")
    wait_idle(broker, bucket)
    assert len(bucket.keys()) <= 20
    assert not bucket.keys(PLACE.manifest_key(1))
    readers = [kind(broker.url(""), broker.settings) for kind in (PyIceberg, DuckDb)]
    assert [reader.rows("orders", ["offset"]) for reader in readers] == [[(n,) for n in range(4)]] * 2
    assert findings(bucket) == findings(bucket, "--url", broker.url("")) == []
    assert [json.loads(line)["payload"] for line in ctl(bucket, "cat", "orders").stdout.splitlines()] == [0, 1, 2, 3]
    windows = broker.get(f"{ROUTES}/windows").json()
    assert windows["windows"][0]["operation"] == "summarize"
    assert windows["unreadable"] == []
    assert windows["next"] is None
    assert "twice" in ctl(bucket, "restore", "orders", "--server", broker.url("")).stderr
    for _ in range(2):
        assert ctl(bucket, "restore", "orders", "--into", "copy", "--server", broker.url("")).returncode == 0
    assert [record["payload"] for record in broker.fetch_all("copy", "Default")] == [0, 1, 2, 3]

    assert broker.session.delete(broker.url(f"{ROUTES}/table")).json()["code"] == "table_conflict"
    for body in ({}, {"retentionSeconds": -1}):
        assert broker.session.put(broker.url(f"{ROUTES}/retention"), json=body).status_code == 400
    assert broker.post("/api/v1/lake/queues/copy/compact", {}).status_code == 404
    assert wait_table(broker, bool)["retentionSeconds"] == 365 * 86400
    assert broker.session.put(broker.url(f"{ROUTES}/retention"), json={"retentionSeconds": 1}).ok
    wait_until(lambda: not data_files(bucket), explain=broker.log_tail)
    assert [reader.rows("orders", ["offset"]) for reader in readers] == [[], []]
    assert findings(bucket, "--url", broker.url("")) == []


def test_a_missing_file_is_reported_skipped_by_verify_and_repaired(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **PLAIN)).start()
    commit(broker, range(2))
    oldest = data_files(bucket)[0]
    bucket.client.delete_object(Bucket=bucket.name, Key=oldest)
    wait_table(broker, lambda queue: queue["contents"]["missingFiles"] == [oldest])
    assert not broker.get("/api/v1/lake").json()["ok"]
    assert findings(bucket) == ["object"]
    assert (
        findings(
            bucket, "--url", broker.url(""), "--from", broker.get(f"{ROUTES}/windows").json()["windows"][0]["start"]
        )
        == []
    )
    assert broker.post(f"{ROUTES}/repair", {}).json()["code"] == "lake_not_maintained"

    broker.terminate()
    run_ctl_example(broker.start(QUEEN_S3_MAINTENANCE="true"), "lake", "repair")
    wait_table(broker, lambda queue: queue["contents"]["rows"] == 1 and queue["healthy"])
    assert PyIceberg(broker.url(""), broker.settings).rows("orders", ["offset"]) == [(1,)]
    assert findings(bucket) == []


@pytest.mark.full
def test_the_table_of_a_deleted_queue_is_dropped_across_a_restart(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **MAINTAINED)).start()
    commit(broker, range(2))
    run_ctl_example(broker, "lake", "drop")
    broker.kill9()
    broker.start()
    wait_until(lambda: not data_files(bucket) and not bucket.keys(f"{PLACE.side}iceberg/"), explain=broker.log_tail)
    assert broker.get(f"{TABLES}/orders").status_code == 404
    assert broker.get(TABLES).json()["identifiers"] == []
    commit(broker, range(1))
    assert PyIceberg(broker.url(""), broker.settings).rows("orders", ["offset"]) == [(0,)]


@pytest.mark.full
def test_gc_deletes_what_the_broker_may_not_and_a_copy_of_the_lake_continues(make_broker, bucket, module_bucket):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        proxy.inject(ErrorResponse("DELETE", "", 10**6, status=403, code="AccessDenied"))
        broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start(QUEEN_S3_ENDPOINT=proxy.endpoint)
        commit(broker, range(4))
        wait_table(
            broker,
            lambda queue: (
                queue["contents"]["files"] <= 2
                and queue["contents"]["snapshots"] == 2
                and queue["maintenance"]["lastWindow"] > 5
            ),
        )
        commit(broker, range(4, 6))  # gc keeps what the metadata before the newest refers to
        assert wait_table(broker, lambda queue: "s3:DeleteObject" in (queue["maintenance"]["error"] or ""))["healthy"]
        broker.terminate()
    finally:
        proxy.stop()
    before = data_files(bucket)
    assert ctl(bucket, "gc", "orders", "--grace", "0s", "--delete").returncode == 0
    assert len(data_files(bucket)) < len(before)
    assert findings(bucket) == []

    for key, body in bucket.objects().items():
        module_bucket.client.put_object(Bucket=module_bucket.name, Key=key, Body=body)
    assert len(ctl(module_bucket, "cat", "orders").stdout.splitlines()) == 6
    commit(broker.start(**module_bucket.settings("orders", **MAINTAINED)), range(6, 7))
    wait_until(lambda: findings(module_bucket, "--url", broker.url("")), lambda found: found == [])


@pytest.mark.full
def test_the_streams_of_the_guide_get_every_row_of_an_older_table_once(make_broker, bucket, work):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    commit(broker, range(4))
    wait_idle(broker, bucket)
    broker.terminate()
    broker.start(QUEEN_S3_SNAPSHOT_DAYS="1")
    with contextlib.closing(Spark(broker.url(""), broker.settings, "unchecked")) as spark:
        names = {"spark": spark.session}
        exec("\n".join(code_blocks(GUIDE, "python")), names)
        table = PyIceberg(broker.url(""), broker.settings).catalog.load_table(("queen", "orders"))
        assert table.snapshot_by_id(1) is None
        first, after = names["new_rows"](table)
        assert len(names["new_rows"](table, after)[0]) == 0
        query = (
            names["stream"]
            .writeStream.format("memory")
            .queryName("streamed")
            .option("checkpointLocation", str(work / "stream"))
            .start()
        )
        commit(broker, range(4, 7))
        wait_table(broker, lambda queue: queue["maintenance"]["filesRemoved"] > 0)
        commit(broker, range(7, 8))
        assert sorted(first["offset"].to_pylist() + names["new_rows"](table, after)[0]["offset"].to_pylist()) == list(
            range(8)
        )
        query.processAllAvailable()
        query.stop()
        assert sorted(row.offset for row in names["backfill"].union(spark.session.table("streamed")).collect()) == list(
            range(8)
        )
