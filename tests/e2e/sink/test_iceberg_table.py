"""The Iceberg table as PyIceberg and DuckDB read it from the bucket alone, without a catalog."""

import decimal
import hashlib
import json
import pathlib

from pyiceberg.table import StaticTable

import lake_query
from iceberg_readers import ICEBERG, keys_of
from lake import LakeLocation, PushRecorder, encoded, micros
from waiting import wait_until

QUEUE = "rides & caffè/1"
PLACE = LakeLocation(QUEUE)
TABLE = {**ICEBERG, "QUEEN_S3_ALIGN": "hour"}
# Four records in a file without field ids, by writer generation 2.
OLD_OBJECT = bytes.fromhex((pathlib.Path(__file__).parents[2] / "golden/lake/parquet-zstd-v2.hex").read_text())
OLD_TS = micros("2026-11-07T09:04:50.991204Z")


def replace_with_old_window(bucket) -> None:
    """Makes window 1 look as an earlier version wrote it."""
    manifest = json.loads(bucket.get(PLACE.manifest_key(1)))
    key, sizes = manifest["objects"][0]["key"], {"records": 4, "bytes": len(OLD_OBJECT)}
    manifest.update(sizes, objects=[{"key": key, **sizes, "sha256": hashlib.sha256(OLD_OBJECT).hexdigest()}], partitions=2,
                    minTs=OLD_TS, maxTs=OLD_TS + 1, writer="queen-s3/0.1.0 parquet+zstd/2")
    bucket.client.put_object(Bucket=bucket.name, Key=key, Body=OLD_OBJECT)
    bucket.client.put_object(Bucket=bucket.name, Key=PLACE.manifest_key(1), Body=json.dumps(manifest))


def open_table(bucket, records: int) -> StaticTable:
    """Waits until the version hint names a snapshot with this many records."""
    settings = bucket.settings(QUEUE)
    properties = {**keys_of(settings), "s3.endpoint": settings["QUEEN_S3_ENDPOINT"], "s3.region": "us-east-1"}
    wait_until(lambda: bucket.keys(f"{PLACE.side}iceberg/metadata/version-hint.text"), bool)
    return wait_until(lambda: StaticTable.from_metadata(f"s3://{bucket.name}/{PLACE.side}iceberg", properties),
                      lambda table: int(table.current_snapshot().summary["total-records"]) == records)


def test_an_old_lake_is_adopted_and_grows_through_new_columns_merges_and_alignments(make_broker, bucket):
    broker = make_broker(**bucket.settings(QUEUE, **TABLE)).start(QUEEN_S3_TABLE="none")
    PushRecorder(QUEUE).push(broker, [("replaced", None, "{}")])
    broker.wait_sink(QUEUE, lambda row: row["k"] == 1)
    broker.terminate()
    replace_with_old_window(bucket)
    broker.start()
    assert open_table(bucket, 4).scan().to_arrow()["partition"].to_pylist() == ["bike-7"] * 2 + ['caffè "1"'] * 2

    columns = {"columns": [{"name": "km", "pointer": "/km", "type": "decimal(6,2)"}]}
    assert broker.session.put(broker.url(f"/api/v1/lake/queues/{encoded(QUEUE)}/columns"), json=columns).status_code == 200
    pushed = PushRecorder(QUEUE)
    for n in range(1, 9):
        pushed.push(broker, [("p", f"t{n}", '{"km":%d.25}' % n)])
        broker.wait_sink(QUEUE, lambda row: row["records"] == n)
    for n, align in ((9, "day"), (10, "none")):
        broker.terminate()
        broker.start(QUEEN_S3_ALIGN=align)
        pushed.push(broker, [("p", f"t{n}", '{"km":"far"}')])
        table = open_table(bucket, 4 + n)
    assert broker.sink_row(QUEUE)["misfits"] == 1

    rows = table.scan(row_filter="partition = 'p'").to_arrow().sort_by("offset").to_pylist()
    assert {("p", row["offset"]): (row["transaction_id"], row["payload"]) for row in rows} == pushed.records
    distances = [decimal.Decimal(f"{n}.25") for n in range(1, 9)]
    assert [row["km"] for row in rows] == [*distances, None, None]
    assert table.scan(row_filter="partition = 'bike-7'").to_arrow()["km"].to_pylist() == [None, None]
    assert len(table.scan(row_filter="partition = 'p' AND km > 7.50").plan_files()) == 2  # the old file has no bounds for either
    assert len(table.scan(row_filter=f"ts = '{rows[2]['ts'].isoformat()}'").plan_files()) == 1
    third = table.snapshot_as_of_timestamp(table.snapshot_by_id(3).timestamp_ms)
    assert (third.summary["queen.window"], len(table.scan(snapshot_id=third.snapshot_id).to_arrow())) == ("3", 6)

    found = lake_query.connect(bucket.settings(QUEUE)).execute(f"SELECT count(*), count(partition), sum(km) FROM iceberg_scan('{table.location()}')").fetchall()
    assert found == [(14, 14, sum(distances))]
