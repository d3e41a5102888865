"""Runs the examples of docs/guides/iceberg.md. sink/test_catalog_readers.py runs Spark with the guide's settings."""

import re

import pytest

import lake_query
from guides import Reader
from harness import ROOT
from sink_settings import FAST
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

GUIDE = (ROOT / "docs/guides/iceberg.md").read_text()


def test_iceberg_guide_examples(make_broker, bucket, work):
    def blocks(language: str) -> list[str]:
        text = (
            GUIDE.replace("<access key>", server["accessKey"])
            .replace("<secret key>", server["secretKey"])
            .replace("<token>", "unchecked")
        )
        text = text.replace("127.0.0.1:9000", server["endpoint"].removeprefix("http://")).replace(
            "localhost:6632", f"127.0.0.1:{broker.port}"
        )
        text = text.replace("s3://lake/", f"s3://{bucket.name}/")
        return re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)

    server, broker = bucket.server_info, make_broker(**bucket.settings("orders", **{**FAST, "QUEEN_S3_ALIGN": "hour"}))
    broker.start(**dict(line.split("=") for line in blocks("ini")[0].splitlines()))
    with Reader(broker.port, work) as reader:
        assert reader.follow("guides/iceberg.md") == 1

    names: dict = {}
    exec(blocks("python")[0], names)
    assert names["rows"]["transaction_id"].to_pylist() == ["order-1", "order-2"]

    duckdb = lake_query.with_extensions()
    by_city, time_travel, bucket_alone = blocks("sql")
    assert duckdb.execute(by_city).fetchall() == [("Oslo", 2, 49.5), (None, 1, 3)]
    assert duckdb.execute(time_travel).fetchall() == [(3,)]
    wait_until(lambda: any(key.endswith("version-hint.text") for key in bucket.keys()))
    broker.kill9()
    assert duckdb.execute(bucket_alone).fetchall() == [(3,)]


@pytest.mark.full
def test_duckdb_opens_by_folder_the_tables_that_it_cannot_name(make_broker, bucket):
    queues, server = ["orders", "Orders", ".", ".."], bucket.server_info
    broker = make_broker(**bucket.settings("*", **FAST, QUEEN_S3_FORMAT="parquet", QUEEN_S3_TABLE="iceberg")).start()
    broker.push([{"queue": queue, "transactionId": queue, "payload": 1} for queue in queues])
    wait_until(lambda: sum(key.endswith("version-hint.text") for key in bucket.keys()) == len(queues))
    duckdb = lake_query.with_extensions()
    duckdb.execute(
        "CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, REGION 'us-east-1', ENDPOINT ?, USE_SSL false, URL_STYLE 'path')",
        [server["accessKey"], server["secretKey"], server["endpoint"].removeprefix("http://")],
    )
    scan = re.search(r"iceberg_scan\(.*\)", GUIDE)[0].replace("s3://lake/", f"s3://{bucket.name}/")
    for queue in queues:
        assert duckdb.execute(f"SELECT transaction_id FROM {scan.replace('=orders', f'={queue}')}").fetchall() == [
            (queue,)
        ]
