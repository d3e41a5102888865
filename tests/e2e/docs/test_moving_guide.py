"""Follows docs/guides/moving-from-kafka.md, from Apache Kafka to Queen."""

import re
import subprocess
import time

import pytest
from confluent_kafka import OFFSET_BEGINNING, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness import ROOT
from kafka_support import Kafka, apache_kafka, application, bootstrap_of, java, kafka_env, poll
from ports import free_port
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long]

DAY_MS = 86_400_000
YESTERDAY = int(time.time() * 1000) - DAY_MS
SETTINGS, EXACTLY_ONCE = re.findall(
    r"^```properties\n(.*?)^```$", (ROOT / "docs/guides/moving-from-kafka.md").read_text(), re.M | re.S
)


def orders(numbers: range) -> list[dict]:
    return [
        dict(
            partition=n % 3, key=b"%d" % n, value=b'{"n":%d}' % n, timestamp=YESTERDAY + n, headers=[("from", b"shop")]
        )
        for n in numbers
    ]


def configs(server: Kafka, topic: str) -> dict[str, str]:
    admin, resource = AdminClient(server.options), ConfigResource("topic", topic)
    return {name: entry.value for name, entry in admin.describe_configs([resource])[resource].result(60).items()}


def contents(server: Kafka, topic: str) -> list[tuple]:
    """All records, by partition, without their offsets. It is empty if the topic does not exist."""
    with server.consumer({"enable.partition.eof": True}) as consumer:
        found = consumer.list_topics(timeout=60).topics.get(topic)
        reading, messages = set(found.partitions if found else ()), []
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in reading])
        while reading:
            messages += poll(consumer, 1)
            reading -= {messages.pop().partition()} if messages[-1].error() else set()
    return sorted(
        ((one.partition(), one.key(), one.value(), one.timestamp(), one.headers()) for one in messages),
        key=lambda one: one[0],
    )


def consume(server: Kafka, group: str, done) -> list[int]:
    """Reads and commits orders as a member of the group until `done(numbers)`. Without an offset it fails."""
    numbers = []
    with server.consumer({"group.id": group, "auto.offset.reset": "error" if server.queen else "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        while not done(numbers):
            [message] = poll(consumer, 1)
            assert not message.error()
            numbers.append(int(message.key()))
        consumer.commit(asynchronous=False)
    return numbers


def lags(server: Kafka, group: str) -> list[int | None]:
    with server.consumer({"group.id": group}) as consumer:
        committed = consumer.committed([TopicPartition("orders", number) for number in range(3)], 60)
        return [
            consumer.get_watermark_offsets(one, 60)[1] - one.offset if one.offset >= 0 else None for one in committed
        ]


@pytest.mark.parametrize("exactly_once", [False, True], ids=["at_least_once", "exactly_once"])
def test_topics_configs_and_groups_move_and_consumers_continue(make_broker, tmp_path, exactly_once):
    broker = make_broker(**kafka_env()).start()
    queen = Kafka(bootstrap_of(broker), broker)
    with apache_kafka(tmp_path) as address:
        kafka = Kafka(address, options={"log_level": 0})  # some clients outlive it
        admin = AdminClient(kafka.options)
        kafka.topic(3, {"retention.ms": str(3 * DAY_MS)}, "orders")
        kafka.topic(2, {"cleanup.policy": "compact", "min.compaction.lag.ms": str(2 * DAY_MS)}, "prices")
        kafka.topic(name="plain")
        kafka.produce(
            "prices", [{"key": "tea", "value": "1"}, {"key": "milk", "value": "2"}, {"key": "tea", "value": None}]
        )
        # Deleted and aborted records make the offsets of the two sides differ.
        kafka.produce("orders", orders(range(-30, 0)))
        for deleted in admin.delete_records([TopicPartition("orders", number, 10) for number in range(3)]).values():
            deleted.result(60)
        aborting = Producer({**kafka.options, "transactional.id": "aborts"})
        aborting.init_transactions(60)
        aborting.begin_transaction()
        aborting.produce("orders", b"aborted", b"-1", 0)
        aborting.flush()
        aborting.abort_transaction(60)
        kafka.produce("orders", orders(range(600)))

        path = tmp_path / "mm2.properties"
        path.write_text(
            (SETTINGS + EXACTLY_ONCE * exactly_once)
            .replace("kafka:9092", address)
            .replace("queen:9092", queen.bootstrap)
            .replace("localhost:8083", f"127.0.0.1:{free_port()}")
        )
        with application(tmp_path, "org.apache.kafka.connect.mirror.MirrorMaker", path, jars=["mirror-maker"]) as log:

            def eventually(read, expected) -> None:
                wait_until(read, lambda found: found == expected, seconds=240, interval=1, explain=log)

            eventually(lambda: len(contents(queen, "orders")), 600)
            assert [configs(queen, topic)["retention.ms"] for topic in ("orders", "plain")] == [
                str(3 * DAY_MS),
                str(7 * DAY_MS),
            ]
            resource = ConfigResource(
                "topic",
                "orders",
                incremental_configs=[
                    ConfigEntry("retention.ms", str(30 * DAY_MS), incremental_operation=AlterConfigOpType.SET)
                ],
            )
            admin.incremental_alter_configs([resource])[resource].result(60)
            kafka.produce("orders", orders(range(600, 900)))

            assert sorted(consume(kafka, "billing", lambda numbers: len(numbers) == 900)) == list(range(900))
            with kafka.consumer({"group.id": "reports"}) as behind:  # it has read the orders below 750
                behind.commit(
                    offsets=[
                        TopicPartition(
                            "orders", n, behind.get_watermark_offsets(TopicPartition("orders", n), 60)[1] - 50
                        )
                        for n in range(3)
                    ],
                    asynchronous=False,
                )
            for topic in ("orders", "prices"):
                eventually(lambda name=topic: contents(queen, name), contents(kafka, topic))
            eventually(lambda: configs(queen, "orders")["retention.ms"], str(30 * DAY_MS))
            eventually(lambda: lags(queen, "billing"), [0, 0, 0])
            eventually(lambda: None in lags(queen, "reports"), False)
        complaints = re.findall(r"(?m)^.*(?:Could not|Unable to sync| ERROR ).*$", (tmp_path / "java.log").read_text())
        # A group that does not exist yet is reported, also if the target is Kafka.
        assert [line for line in complaints if "Error querying for consumer group" not in line] == []
        for topic, partitions in (("orders", 3), ("prices", 2), ("plain", 1)):
            assert len(AdminClient(queen.options).list_topics(timeout=60).topics[topic].partitions) == partitions
            assert configs(kafka, topic).items() - configs(queen, topic).items() == set(), topic

    described = subprocess.check_output(
        java(
            "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
            "--bootstrap-server",
            queen.bootstrap,
            "--describe",
            "--all-groups",
        ),
        text=True,
        timeout=240,
    )
    assert len(re.findall(r"billing +orders +\d +300 +300 +0 ", described)) == 3
    queen.produce("orders", orders(range(900, 930)))
    assert sorted(consume(queen, "billing", lambda numbers: len(numbers) == 30)) == list(range(900, 930))
    assert set(consume(queen, "reports", lambda numbers: {927, 928, 929} <= set(numbers))) >= set(range(750, 930))
