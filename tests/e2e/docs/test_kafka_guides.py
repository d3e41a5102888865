"""Runs the examples of docs/guides/kafka.md and kafka-to-duckdb.md."""

import json
import re
import subprocess
import sys

import pytest

import lake_query
from guides import Reader
from harness import ROOT, Broker
from iceberg_readers import wait_committed
from kafka_support import bootstrap_of, kafka_env
from sink_settings import FAST
from waiting import wait_until

GUIDES = ROOT / "docs/guides"


def blocks(guide: str, language: str) -> str:
    return "".join(re.findall(rf"^```{language}\n(.*?)^```$", (GUIDES / guide).read_text(), re.M | re.S))


def run_python(guide: str, broker) -> str:
    program = blocks(guide, "python").replace("localhost:9092", bootstrap_of(broker))
    return subprocess.check_output([sys.executable, "-c", program], text=True, timeout=120)


def test_kafka_guide_examples(make_broker):
    assert run_python("kafka.md", make_broker(**kafka_env()).start()) == blocks("kafka.md", "text")


def test_the_kafka_guide_lists_every_api_with_its_version():
    table = (GUIDES / "kafka.md").read_text().split("## What is supported")[1].split("\n## ")[0]
    offered = re.findall(r'kApi\{"(\w+)", \d+, \d+, (\d+)', (ROOT / "src/server/kafka/protocol/messages.h").read_text())
    assert sorted(re.findall(r"\b([A-Z]\w+) (\d+)", table)) == sorted(offered)


@pytest.mark.full
@pytest.mark.long
def test_an_avro_topic_is_queried_by_typed_columns_in_three_commands(registry, work):
    broker, script = Broker(work / "data", **kafka_env()), blocks("kafka-to-duckdb.md", "bash avro").replace("\\\n", "")
    for shown, real in {
        "http://localhost:8081": registry.direct_url,
        "localhost:9092": bootstrap_of(broker),
        "http://localhost:6632": broker.url(""),
    }.items():
        script = script.replace(shown, real)
    start, produce, query = re.findall(r".*<<'END'\n(?s:.*?)\nEND|.+", script)
    with Reader(broker.port, work) as reader:
        reader.shell.run(f"QUEEN_KAFKA_PORT={broker.settings['QUEEN_KAFKA_PORT']} {start} >{broker.log_path} 2>&1 &")
        wait_until(broker.is_healthy, explain=broker.log_tail)
        reader.shell.run(produce)
        wait_committed(broker, "sales", 3)
        assert json.loads(reader.shell.run(query)) == json.loads(blocks("kafka-to-duckdb.md", "json avro"))


@pytest.mark.xdist_group("readers")
def test_from_a_kafka_producer_to_duckdb(make_broker, bucket):
    guide, server = "kafka-to-duckdb.md", bucket.server_info
    lake = {"QUEEN_S3_FORMAT": "parquet", "QUEEN_S3_TABLE": "iceberg", "QUEEN_S3_COLUMNS": "new"}  # as with --lake
    broker = make_broker(**kafka_env(), **bucket.settings("sales", **FAST, **lake)).start()
    run_python(guide, broker)
    wait_committed(broker, "sales", 3)
    sql = blocks(guide, "sql").replace("<access key>", server["accessKey"]).replace("<secret key>", server["secretKey"])
    sql = sql.replace("127.0.0.1:9000", server["endpoint"].removeprefix("http://")).replace(
        "localhost:6632", f"127.0.0.1:{broker.port}"
    )
    rows = lake_query.with_extensions().execute(sql).fetchall()
    assert [",".join(map(str, row)) for row in rows] == blocks(guide, "csv").splitlines()
