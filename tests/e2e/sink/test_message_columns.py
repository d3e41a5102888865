"""All 256 byte values in a value, a key and a header, from the push to pop, to readers of the lake
and to `lake restore`."""

import json
import re

import pytest

import lake_query
from harness import ROOT
from iceberg_readers import ICEBERG, DuckDb, PyIceberg, Spark, wait_committed
from lake import LakeLocation
from queue_ops import b64
from test_lake_verify import ctl

pytestmark = pytest.mark.xdist_group("readers")  # one worker imports the readers

VALUE, KEY, HEADER = bytes(range(256)), bytes(reversed(range(256))), bytes((n + 128) % 256 for n in range(256))


# Three windows. Only the second has more than JSON values.
WINDOWS = [
    [{"payload": {"n": 1}}],
    [
        {
            "payload": None,
            "payloadBase64": b64(VALUE),
            "keyBase64": b64(KEY),
            "timestamp": 1_767_225_600_123,
            "headers": [
                {"name": "h", "valueBase64": b64(HEADER)},
                {"name": "é", "value": None},
                {"name": "h", "value": ""},
            ],
        },
        {"payload": None, "payloadBase64": "", "key": ""},
        {"payload": {"n": 2}, "key": "order-1", "headers": [{"name": "traceparent", "value": "00-abc"}]},
    ],
    [{"payload": {"n": 3}}],
]
PUSHED = [item for window in WINDOWS for item in window]
POPPED = [
    PUSHED[0],
    {**PUSHED[1], "headers": {"h": ""}, "headerList": PUSHED[1]["headers"]},
    PUSHED[2],
    {**PUSHED[3], "headers": {"traceparent": "00-abc"}},
    PUSHED[4],
]


def contents(records, value: str = "payload") -> list[dict]:
    names = ("payloadBase64", "key", "keyBase64", "headers", "headerList", "timestamp")
    return [
        {"payload": record[value], **{name: record[name] for name in names if name in record}} for record in records
    ]


def mirror(broker) -> list[int]:
    """Returns the numbers of the windows. A Parquet lake gets a typed column before the last."""
    numbers, records = [], 0
    for window in WINDOWS:
        if window is WINDOWS[-1] and broker.settings["QUEEN_S3_FORMAT"] == "parquet":
            columns = [{"name": "n", "pointer": "/n", "type": "long"}]
            assert broker.session.put(broker.url("/api/v1/lake/queues/orders/columns"), json={"columns": columns}).ok
        broker.push([{"queue": "orders", "partition": "p", **item} for item in window])
        records += len(window)
        numbers.append(wait_committed(broker, "orders", records))
    return numbers


def check_pop_and_tools(broker, bucket) -> None:
    def run(*arguments: str) -> str:
        done = ctl(bucket, *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    run("verify", "orders", "--url", broker.url(""))
    assert contents(map(json.loads, run("cat", "orders").splitlines())) == PUSHED
    run("restore", "orders", "--server", broker.url(""), "--into", "again")
    for queue in ("orders", "again"):
        assert contents(broker.pop(queue, batch=10)["messages"], "data") == POPPED


def check_table(reader) -> None:
    """PyIceberg returns a NULL list of structs as an empty one."""
    rows = reader.rows("orders", ["offset", "n", "_value", "_key", "_headers"])
    assert [(*row[1:4], [(header["name"], header["value"]) for header in row[4] or []]) for row in rows] == [
        (None, None, None, []),
        (None, VALUE, KEY, [("h", HEADER), ("é", None), ("h", b"")]),
        (None, b"", b"", []),
        (None, None, b"order-1", [("traceparent", b"00-abc")]),
        (3, None, None, []),
    ]


def test_parquet_and_its_table_keep_every_byte(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("orders"), **ICEBERG}).start()
    first, *_ = mirror(broker)
    check_pop_and_tools(broker, bucket)
    duckdb = DuckDb(broker.url(""), broker.settings)
    check_table(duckdb)
    check_table(PyIceberg(broker.url(""), broker.settings))
    sql = duckdb.connection.sql
    assert sql(f"FROM lake.queen.orders AT (VERSION => {first})").columns == [
        "partition",
        "offset",
        "transaction_id",
        "ts",
        "payload",
    ]
    assert sql(
        "SELECT epoch_ms(_timestamp), payload FROM lake.queen.orders WHERE _timestamp IS NOT NULL"
    ).fetchall() == [(1_767_225_600_123, None)]
    assert sql("SELECT count(_headers) FROM lake.queen.orders").fetchall() == [(2,)]
    example = re.search(r"^```sql headers\n(.*?)^```$", (ROOT / "docs/guides/iceberg.md").read_text(), re.M | re.S)[1]
    assert sql(example).fetchall() == [(3, "00-abc")]


def test_jsonl_keeps_every_byte(make_broker, bucket):
    broker = make_broker(
        **{**bucket.settings("orders"), **ICEBERG, "QUEEN_S3_FORMAT": "jsonl", "QUEEN_S3_TABLE": "none"}
    ).start()
    mirror(broker)
    check_pop_and_tools(broker, bucket)
    assert lake_query.connect(broker.settings).sql(f"""
        SELECT from_base64(payloadBase64), from_base64(keyBase64), from_base64(headers[1].valueBase64)
        FROM read_ndjson('s3://{bucket.name}/{LakeLocation("orders").data}**/*.jsonl*', union_by_name = true)
        WHERE "offset" = 1""").fetchall() == [(VALUE, KEY, HEADER)]


@pytest.mark.full
def test_spark_reads_the_message_columns(make_broker, bucket):
    broker = make_broker(**{**bucket.settings("orders"), **ICEBERG}).start()
    mirror(broker)
    spark = Spark(broker.url(""), broker.settings, "unused")
    try:
        check_table(spark)
    finally:
        spark.close()
