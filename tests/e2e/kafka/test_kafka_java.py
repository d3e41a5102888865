"""The Java client, and Kafka's tools for groups."""

import datetime
import pathlib
import re
import subprocess
import time

import pytest

from kafka_support import Kafka, java
from test_kafka_share_groups import keyed_topic, settle, worker

pytestmark = pytest.mark.full


def output_of(*command) -> str:
    return subprocess.check_output(java(*command), text=True, timeout=240).strip()


def scenario(kafka: Kafka, *arguments: str) -> str:
    return output_of(pathlib.Path(__file__).parent / "java/Clients.java", kafka.bootstrap, *arguments)


def tool(kafka: Kafka, name: str, arguments: str) -> str:
    return output_of(
        f"org.apache.kafka.tools.consumer.group.{name}", "--bootstrap-server", kafka.bootstrap, *arguments.split()
    )


@pytest.fixture
def keyed(kafka) -> str:
    topic = kafka.topic(config={"queen.partitioning": "key"} if kafka.queen else {})
    kafka.configure_group(topic, {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "15000"})
    return topic


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_copies_each_record_once_in_transactions(kafka, protocol):
    source, target = kafka.topic(3), kafka.topic()
    scenario(kafka, "copy", source, target, protocol)
    assert [int(record.value()) for record in kafka.read(target, 6)] == list(range(6))


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_a_consumer_gets_batches_in_the_compression_of_the_topic(kafka, codec):
    topic = kafka.topic(config={"compression.type": codec})
    kafka.produce(topic, [{"value": "x" * 100_000}] * 5)
    output = output_of(
        "org.apache.kafka.tools.ConsumerPerformance",
        "--bootstrap-server",
        kafka.bootstrap,
        "--topic",
        topic,
        "--num-records",
        5,
        "--timeout",
        60_000,
        "--print-metrics",
    )
    metrics = dict(re.findall(r"^(consumer[\w:-]+):\{.*: (\d+)", output, re.M))
    assert metrics["consumer-fetch-manager-metrics:records-consumed-total"] == "5"
    assert int(metrics["consumer-metrics:incoming-byte-total"]) < 100_000


def test_share_consumers_get_twenty_keys_in_order(kafka, keyed):
    in_order = int(scenario(kafka, "order", keyed))
    assert in_order == 20 if kafka.queen else in_order < 20
    assert re.search(rf"{keyed} .* Empty +0", tool(kafka, "ShareGroupCommand", f"--describe --state --group {keyed}"))
    assert "was successful" in tool(kafka, "ShareGroupCommand", f"--delete --group {keyed}")


def test_a_share_consumer_renews_a_record(kafka, keyed):
    assert scenario(kafka, "renew", keyed) == "1"


def test_kafka_share_groups_resets_describes_and_deletes_offsets(kafka):
    def run(arguments: str) -> str:
        return tool(kafka, "ShareGroupCommand", f"{arguments} --group jobs")

    def described() -> dict[str, tuple[str, str]]:
        return {
            number: (start, lag)
            for number, start, lag in re.findall(rf"^jobs +{topic} +(\d) +(\S+) +(\S+)", run("--describe"), re.M)
        }

    topic = kafka.topic(2)
    kafka.produce(topic, [{"value": "old", "partition": 0}] * 3)
    time.sleep(0.01)
    between = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3]
    kafka.produce(topic, [{"value": "new", "partition": 0}] * 2)
    for target, start in [("--to-earliest", 0), ("--to-latest", 5), (f"--to-datetime {between}", 3)]:
        run(f"--reset-offsets --topic {topic} {target} --execute")
        assert described() == {"0": (str(start), str(5 - start)), "1": ("0", "0")}
    assert "Successful" in run(f"--delete-offsets --topic {topic}")


def test_kafka_share_groups_shows_the_lag_of_a_keyed_topic_and_cannot_reset_it(queen_kafka):
    topic = keyed_topic(queen_kafka, "a0 a1 a2 b0 b1")
    with worker(queen_kafka, topic) as consumer:
        settle(consumer)
    assert re.search(
        rf"{topic} +{topic} +0 +0 +3\b", tool(queen_kafka, "ShareGroupCommand", f"--describe --group {topic}")
    )
    reset = subprocess.run(
        java(
            "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
            "--bootstrap-server",
            queen_kafka.bootstrap,
            "--reset-offsets",
            "--group",
            topic,
            "--topic",
            topic,
            "--to-latest",
            "--execute",
        ),
        capture_output=True,
        text=True,
        timeout=240,
    )
    assert "queenctl cg seek" in reset.stdout + reset.stderr


def test_kafka_consumer_groups_resets_describes_and_deletes(kafka):
    def run(arguments: str) -> str:
        return tool(kafka, "ConsumerGroupCommand", arguments)

    one, two = kafka.topic(), kafka.topic()
    kafka.produce(one, [{"value": "1"}] * 5)
    run(f"--reset-offsets --group reports --topic {one} --topic {two} --to-offset 2 --execute")
    assert "reports" in run("--list").split()
    assert "Successful" in run(f"--delete-offsets --group reports --topic {two}")
    described = run("--describe --group reports")
    assert re.search(rf"reports +{one} +0 +2 +5 +3 ", described)
    assert two not in described
    assert "was successful" in run("--delete --group reports")
