"""`queen --lake s3://bucket/prefix`, and queenctl with the same URL and variables."""

import json
import re
import shlex
import subprocess

import pytest

import lake_query
from harness import BINARY, QUEENCTL
from iceberg_readers import wait_committed
from sink_settings import FAST

PROFILES = """
[default]
region = eu-north-1

[profile store]
region = mars-1
endpoint_url = http://store:9000
"""


def run(*command, home, **variables) -> subprocess.CompletedProcess:
    """Runs it without the variables and the profiles of whoever runs the tests."""
    return subprocess.run(command, env={"HOME": str(home), **variables}, capture_output=True, text=True, timeout=60)


def effective(work, url: str, **variables) -> dict[str, str]:
    """The sink's settings, by their names without QUEEN_S3_."""
    done = run(BINARY, "--check-config", "--lake", url, home=work, **variables)
    assert done.returncode == 0, done.stderr
    return dict(re.findall(r"^QUEEN_S3_(\w+)=(\S*)", done.stdout, re.M))


def test_the_url_sets_the_defaults_of_a_table_in_a_bucket(work):
    expected = {
        "EMBEDDED": "true",
        "QUEUES": "*",
        "START": "earliest",
        "FORMAT": "parquet",
        "TABLE": "iceberg",
        "MAINTENANCE": "true",
        "COLUMNS": "new",
        "BUCKET": "sales",
        "PREFIX": "a/b",
        "REGION": "eu-west-1",
        "ENDPOINT": "https://s3.eu-west-1.amazonaws.com",
        "PATH_STYLE": "false",
        "CREDENTIALS": "chain",
        "MAX_WINDOW_MS": "60000",
        "SAFE_GUARD_MS": "5000",
    }
    settings = effective(work, "s3://sales/a/b/", AWS_REGION="eu-west-1")
    assert {name: settings[name] for name in expected} == expected


@pytest.mark.parametrize(
    "variables,region,endpoint,path_style",
    [
        ({}, "eu-north-1", "https://s3.eu-north-1.amazonaws.com", "false"),
        ({"AWS_DEFAULT_REGION": "cn-north-1"}, "cn-north-1", "https://s3.cn-north-1.amazonaws.com.cn", "false"),
        (
            {"AWS_REGION": "us-west-2", "AWS_DEFAULT_REGION": "other"},
            "us-west-2",
            "https://s3.us-west-2.amazonaws.com",
            "false",
        ),
        (
            {"QUEEN_S3_REGION": "us-west-2", "AWS_REGION": "other"},
            "us-west-2",
            "https://s3.us-west-2.amazonaws.com",
            "false",
        ),
        ({"AWS_PROFILE": "store"}, "mars-1", "http://store:9000", "true"),
        ({"AWS_PROFILE": "store", "AWS_ENDPOINT_URL": "http://any/"}, "mars-1", "http://any", "true"),
        ({"AWS_ENDPOINT_URL": "http://any", "AWS_ENDPOINT_URL_S3": "http://s3"}, "eu-north-1", "http://s3", "true"),
        ({"AWS_ENDPOINT_URL": "invalid", "QUEEN_S3_ENDPOINT": "http://own"}, "eu-north-1", "http://own", "true"),
        ({"AWS_ENDPOINT_URL": "http://any", "QUEEN_S3_PATH_STYLE": "false"}, "eu-north-1", "http://any", "false"),
    ],
)
def test_settings_win_over_aws_variables_and_those_over_the_profile(work, variables, region, endpoint, path_style):
    (work / ".aws").mkdir()
    (work / ".aws/config").write_text(PROFILES)

    settings = effective(work, "s3://sales", **variables)
    assert settings["REGION"] == region
    assert settings["ENDPOINT"] == endpoint
    assert settings["PATH_STYLE"] == path_style


@pytest.mark.parametrize(
    "url,variables,name,value",
    [
        ("s3://sales", {}, "REGION", "us-east-1"),
        ("s3://sales/", {}, "PREFIX", "queen"),
        ("s3://sales/", {"QUEEN_S3_PREFIX": "own"}, "PREFIX", "own"),
        ("s3://sales/a", {"QUEEN_S3_BUCKET": "sales", "QUEEN_S3_PREFIX": "a/"}, "BUCKET", "sales"),
        ("s3://sales", {"QUEEN_S3_MAX_WINDOW_MS": "700"}, "MAX_WINDOW_MS", "700"),
        ("s3://sales", {"QUEEN_S3_ACCESS_KEY": "key", "QUEEN_S3_SECRET_KEY": "secret"}, "CREDENTIALS", "static"),
        ("s3://sales.example", {"AWS_ENDPOINT_URL": "", "AWS_REGION": "eu-west-1"}, "PATH_STYLE", "true"),
        ("s3://sales", {"QUEEN_RAFT_REPLICATOR": "raft"}, "TABLE", "iceberg"),
    ],
)
def test_other_settings_complete_the_url(work, url, variables, name, value):
    assert effective(work, url, **{"AWS_ENDPOINT_URL": "http://store", **variables})[name] == value


@pytest.mark.parametrize(
    "url,variables,reason",
    [
        ("s3://sales", {"AWS_REGION": ""}, "set AWS_REGION"),
        ("gs://sales", {}, "must be a directory or s3://BUCKET/PREFIX"),
        ("s3:///prefix", {}, "must be a directory or s3://BUCKET/PREFIX"),
        ("s3://key:password@sales", {}, "must be a directory or s3://BUCKET/PREFIX"),
        ("s3://key/password@sales", {}, "must be a directory or s3://BUCKET/PREFIX"),
        ("s3://sales/a/../b", {}, "relative segment"),
        ("s3://sales", {"AWS_ENDPOINT_URL": "store:9000"}, "endpoint_url=store:9000 has no scheme"),
        ("s3://sales", {"QUEEN_S3_BUCKET": "other"}, "QUEEN_S3_BUCKET=other contradicts --lake"),
        ("s3://sales/a", {"QUEEN_S3_PREFIX": "b"}, "QUEEN_S3_PREFIX=b contradicts --lake"),
    ],
)
def test_refusals(work, url, variables, reason):
    done = run(BINARY, "--check-config", "--lake", url, home=work, **{"AWS_REGION": "eu-west-1", **variables})
    assert done.returncode == 1
    assert reason in done.stderr
    assert "password" not in done.stderr


def test_queenctl_reads_the_lake_with_the_variables_of_the_broker(make_broker, bucket, work):
    url, variables = f"s3://{bucket.name}/a/b", bucket.aws_variables()
    broker = make_broker(QUEEN_LAKE_DIR=url, **variables, **FAST).start()
    broker.push([{"queue": "orders", "payload": {"total": 42}}])
    wait_committed(broker, "orders", 1)
    assert {key[:4] for key in bucket.keys()} == {"a/b/"}

    records = run(QUEENCTL, "lake", "cat", "orders", "--lake", url, home=work, **variables)
    assert json.loads(records.stdout)["payload"] == {"total": 42}
    verified = run(
        QUEENCTL, "lake", "verify", "orders", "--url", broker.url(""), home=work, QUEEN_LAKE_DIR=url, **variables
    )
    assert verified.returncode == 0, verified.stdout + verified.stderr
    elsewhere = run(QUEENCTL, "lake", "cat", "orders", "--prefix", "other", home=work, QUEEN_LAKE_DIR=url, **variables)
    assert "contradicts" not in elsewhere.stderr
    assert elsewhere.stdout == ""


@pytest.mark.xdist_group("readers")
def test_the_logged_command_opens_the_tables_in_duckdb(make_broker, bucket):
    server = bucket.server_info
    keys = {"QUEEN_S3_ACCESS_KEY": server["accessKey"], "QUEEN_S3_SECRET_KEY": server["secretKey"]}
    broker = make_broker(
        QUEEN_LAKE_DIR=f"s3://{bucket.name}",
        QUEEN_S3_ENDPOINT=server["endpoint"],
        QUEEN_S3_REGION="us-east-1",
        **keys,
        **FAST,
    ).start()
    broker.push([{"queue": "orders", "payload": 42}])
    wait_committed(broker, "orders", 1)
    assert server["secretKey"] not in broker.log()

    [statements] = shlex.split(re.search(r" duckdb -cmd (.*)", broker.log())[1])
    for name, value in keys.items():  # only DuckDB's shell has getenv()
        statements = statements.replace(f"getenv('{name}')", f"'{value}'")
    assert lake_query.with_extensions().execute(statements).sql("SELECT payload FROM lake.queen.orders").fetchall() == [
        ("42",)
    ]
