"""The Iceberg table as PyIceberg and DuckDB read it from the bucket alone, without a catalog."""

import decimal

import lake_query
from iceberg_readers import ICEBERG, keys_of, static_table
from lake import LakeLocation, PushRecorder, encoded
from waiting import wait_until

QUEUE = "rides & caffè/1"
PLACE = LakeLocation(QUEUE)
TABLE = {**ICEBERG, "QUEEN_S3_ALIGN": "hour"}


def open_table(bucket, records: int):
    """Waits until the version hint names a snapshot with this many records."""
    settings = bucket.settings(QUEUE)
    properties = {**keys_of(settings), "s3.endpoint": settings["QUEEN_S3_ENDPOINT"], "s3.region": "us-east-1"}
    wait_until(lambda: bucket.keys(f"{PLACE.side}iceberg/metadata/version-hint.text"), bool)
    return wait_until(
        lambda: static_table(f"s3://{bucket.name}/{PLACE.side}iceberg", properties),
        lambda table: int(table.current_snapshot().summary["total-records"]) == records,
    )


def test_an_existing_lake_is_adopted_and_grows_through_new_columns_merges_and_alignments(make_broker, bucket):
    broker = make_broker(**bucket.settings(QUEUE, **TABLE)).start(QUEEN_S3_TABLE="none")
    PushRecorder(QUEUE).push(broker, [(name, None, "{}") for name in ["bike-7"] * 2 + ['caffè "1"'] * 2])
    broker.wait_sink(QUEUE, lambda row: row["records"] == 4)
    broker.terminate()
    broker.start()
    assert open_table(bucket, 4).scan().to_arrow()["partition"].to_pylist() == ["bike-7"] * 2 + ['caffè "1"'] * 2

    columns = {"columns": [{"name": "km", "pointer": "/km", "type": "decimal(6,2)"}]}
    assert (
        broker.session.put(broker.url(f"/api/v1/lake/queues/{encoded(QUEUE)}/columns"), json=columns).status_code == 200
    )
    pushed = PushRecorder(QUEUE)
    for n in range(1, 9):
        pushed.push(broker, [("p", f"t{n}", '{"km":%d.25}' % n)])
        broker.wait_sink(QUEUE, lambda row: row["records"] == n)
    for n, align in ((9, "day"), (10, "none")):
        broker.terminate()
        broker.start(QUEEN_S3_ALIGN=align)
        pushed.push(broker, [("p", f"t{n}", '{"km":"far"}')])
        table = open_table(bucket, 4 + n)
    assert broker.sink_row(QUEUE)["misfits"] == 2

    rows = table.scan(row_filter="partition = 'p'").to_arrow().sort_by("offset").to_pylist()
    assert {("p", row["offset"]): (row["transaction_id"], row["payload"]) for row in rows} == pushed.records
    distances = [decimal.Decimal(f"{n}.25") for n in range(1, 9)]
    assert [row["km"] for row in rows] == [*distances, None, None]
    assert table.scan(row_filter="partition = 'bike-7'").to_arrow()["km"].to_pylist() == [None, None]
    assert len(table.scan(row_filter="partition = 'p' AND km > 7.50").plan_files()) == 1
    assert len(table.scan(row_filter=f"ts = '{rows[2]['ts'].isoformat()}'").plan_files()) == 1
    third = table.snapshot_as_of_timestamp(table.snapshot_by_id(3).timestamp_ms)
    assert third.summary["queen.window"] == "3"
    assert len(table.scan(snapshot_id=third.snapshot_id).to_arrow()) == 6

    found = (
        lake_query.connect(bucket.settings(QUEUE))
        .execute(f"SELECT count(*), count(partition), sum(km) FROM iceberg_scan('{table.location()}')")
        .fetchall()
    )
    assert found == [(14, 14, sum(distances))]
