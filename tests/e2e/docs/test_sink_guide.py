"""Runs the settings, policy and command of docs/guides/s3-sink.md verbatim, and checks the figures of
docs/reference/sink.md."""

import json
import pathlib
import re
import subprocess

import boto3
import duckdb
import pytest

from guides import code_blocks
from harness import ROOT, Bucket, data_keys
from lake import LakeLocation, PushRecorder, assert_lake_valid
from s3_proxy import Proxy
from sink_settings import FAST
from test_s3_guide import FIELD_QUERY
from waiting import wait_until

GUIDE = (ROOT / "docs/guides/s3-sink.md").read_text()


def guide_settings(bucket: Bucket) -> dict[str, str]:
    """Returns the guide's settings with the test server's address, key and bucket."""
    settings = dict(line.split("=", 1) for line in code_blocks(GUIDE, "ini")[0].splitlines())
    return {
        **settings,
        "QUEEN_S3_ENDPOINT": bucket.server_info["endpoint"],
        "QUEEN_S3_ACCESS_KEY": bucket.server_info["accessKey"],
        "QUEEN_S3_SECRET_KEY": bucket.server_info["secretKey"],
        "QUEEN_S3_BUCKET": bucket.name,
    }


def shell(block: str, broker, directory: pathlib.Path) -> str:
    command = block.replace("localhost:6632", f"127.0.0.1:{broker.port}")
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", command], cwd=directory, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def local_copy(bucket: Bucket, directory: pathlib.Path) -> pathlib.Path:
    for key, body in bucket.objects("queen/").items():
        path = directory / "lake" / key.removeprefix("queen/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(body)
    return directory / "lake"


@pytest.fixture
def shipped(make_broker, bucket, work):
    """Ships two short windows of orders with the guide's settings and copies the bucket."""
    broker = make_broker(**{**FAST, **guide_settings(bucket), "QUEEN_S3_ALIGN": "hour"}).start()
    pushed = PushRecorder("orders")
    texts = [
        '{"total":42.00}',
        '{\n "total": 1e2,\r\n "note": ",\\"payload\\":" }',
        "null",
        '{"total":123456789012345678901234567890}',
    ]
    for window in (1, 2):
        pushed.push(broker, [(f'cust {n % 2}"', f"{window}.{n} é", text) for n, text in enumerate(texts)])
        broker.wait_sink("orders", lambda row: row["records"] == 4 * window)
    return broker, pushed, local_copy(bucket, work)


def test_the_query_reads_the_lake(shipped):
    _, pushed, lake = shipped
    connection = duckdb.connect()
    connection.execute(f"SET VARIABLE lake = '{lake}'")
    rows = connection.sql(FIELD_QUERY).fetchall()
    assert [(row[3], row[4]) for row in rows] == sorted(pushed.records)
    assert {row[0] for row in rows} == {"orders"}
    assert [str(row[6]) for row in rows[:2]] == ["42.00", "None"]


def test_complete_through_reaches_the_end_of_an_hour_without_new_records(shipped, work):
    broker, _, _ = shipped
    ask = next(block for block in code_blocks(GUIDE, "bash") if "completeThrough" in block)
    end = broker.sink_row("orders")["tEnd"]
    found = wait_until(lambda: shell(ask, broker, work).strip(), lambda through: through > end, interval=0.2)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", found)


def test_object_and_request_counts_match_the_formula(make_broker, bucket):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    settings = {
        **bucket.settings("count"),
        **FAST,
        "QUEEN_S3_ENDPOINT": proxy.endpoint,
        "QUEEN_S3_CHECKPOINT_EVERY": "3",
    }
    broker = make_broker(**settings).start(QUEEN_S3_EMBEDDED="false")
    pushed = PushRecorder("count")
    pushed.push_generated(broker, 5)
    assert broker.terminate() == 0
    broker.start()  # the queue already exists, so no request is repeated
    for window in range(1, 5):
        if window > 1:
            pushed.push_generated(broker, 5)
        broker.wait_sink("count", lambda row: row["k"] == window and row["state"] == "filling")
    assert broker.terminate() == 0
    methods = [request.method for request in proxy.requests]
    assert {method: methods.count(method) for method in set(methods)} == {
        "GET": 3,
        "HEAD": 2 * 4,
        "PUT": 2 * 4 + 4 // 3,
    }
    assert len(bucket.keys()) == 2 * 4 + 4 // 3
    proxy.requests.clear()
    broker.start()
    broker.wait_sink("count", lambda row: row["completeThrough"] is not None)
    [erasures] = wait_until(lambda: [request for request in proxy.requests if "/erasures/" in request.path])
    proxy.requests.remove(erasures)
    # The other requests are the probe, the checkpoint list, the newest checkpoint, the next manifest, the list of later
    # objects, and the last manifest, which must exist and whose path is compared with the alignment.
    assert [request.method for request in proxy.requests] == ["GET", "GET", "GET", "HEAD", "GET", "HEAD", "GET"]
    assert [
        ("list-type" in request.path, "/checkpoint/" in request.path, "/windows/" in request.path)
        for request in proxy.requests
    ][2:] == [(False, True, False), (False, False, True), (True, False, False), *[(False, False, True)] * 2]
    proxy.stop()


@pytest.mark.full
def test_the_minimal_policy_is_sufficient(make_broker):
    """Checks only the actions, because this server ignores a policy's resources and conditions."""
    bucket = Bucket(kind="moto", policy=json.loads(code_blocks(GUIDE, "json")[0]))
    try:
        pushed = PushRecorder("orders")
        with pytest.raises(boto3.exceptions.botocore.exceptions.ClientError, match="AccessDenied"):
            bucket.client.delete_object(Bucket="lake", Key="queen/anything")
        settings = {
            **FAST,
            **guide_settings(bucket),
            "QUEEN_S3_COMPRESSION": "none",
            "QUEEN_S3_MULTIPART_THRESHOLD_MB": "5",
            "QUEEN_S3_CHECKPOINT_EVERY": "1",
        }
        broker = make_broker(**settings).start()
        pushed.push_generated(broker, 6, 3, 1_000_000)
        broker.wait_sink("orders", lambda row: row["records"] == 6)
        assert broker.terminate() == 0
        broker.start()
        pushed.push_generated(broker, 6)
        broker.wait_sink("orders", lambda row: row["records"] == 6 and row["state"] == "filling")
        assert "checkpoint_unreadable" not in broker.log()
        assert len(data_keys(bucket.keys())) == 2
        assert_lake_valid(bucket.objects(), LakeLocation("orders", align="none"), pushed.records)
    finally:
        bucket.close()
