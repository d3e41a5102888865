"""Servers and helpers for the tests of Kafka clients.

With QUEEN_TEST_KAFKA=apache, the fixture `kafka` is Apache Kafka. That shows whether a test expects what Kafka does.
"""

import contextlib
import os
import pathlib
import secrets
import shutil
import subprocess
import time
from collections.abc import Sequence

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from harness import ROOT, Broker
from ports import free_port, is_listening
from requirements import require
from waiting import wait_until

AGAINST_APACHE = os.environ.get("QUEEN_TEST_KAFKA") == "apache"
JARS = ROOT / ".toolchain/kafka"


def kafka_env(**more: str) -> dict[str, str]:
    """The settings of one broker or node."""
    return {
        "QUEEN_KAFKA_EMBEDDED": "true",
        "QUEEN_KAFKA_PORT": str(free_port()),
        "QUEEN_KAFKA_GROUP_INITIAL_DELAY_MS": "0",
        **more,
    }


def bootstrap_of(*brokers: Broker) -> str:
    return ",".join(f"127.0.0.1:{broker.settings['QUEEN_KAFKA_PORT']}" for broker in brokers)


def class_path(jars: Sequence[str]) -> str:
    """`jars` are directories of .toolchain."""
    require(
        shutil.which("java") and all((JARS.parent / name).exists() for name in jars),
        f"Java and the jars of {', '.join(jars)} (scripts/setup full)",
    )
    return ":".join([*(f"{JARS.parent / name}/*" for name in jars), "."])


def java(main, *arguments, jars: Sequence[str] = ("kafka",)) -> list[str]:
    """The command that runs a class or a source file."""
    return [
        "java",
        "-Xmx768m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        class_path(jars),
        str(main),
        *map(str, arguments),
    ]


@contextlib.contextmanager
def application(directory: pathlib.Path, main, *arguments, jars: Sequence[str] = ("kafka", "kafka-applications")):
    """Runs a JVM, kills it at the end, and yields a function that returns the end of its log, which is java.log."""
    command = java(main, *arguments, jars=jars)
    command.insert(1, f"-Djava.io.tmpdir={directory}")
    path = directory / "java.log"
    with path.open("a") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield lambda: path.read_text()[-6000:]
        finally:
            process.kill()


class Kafka:
    """A server, as librdkafka sees it. `queen` is None for Apache Kafka; `options` go to every client."""

    def __init__(self, bootstrap: str, queen: Broker | None = None, options: dict | None = None):
        self.bootstrap, self.queen = bootstrap, queen
        self.options = {"bootstrap.servers": bootstrap, **(options or {})}

    def topic(self, partitions: int = 1, config: dict | None = None, name: str | None = None) -> str:
        """Creates a topic and returns its name."""
        name, admin = name or f"topic-{secrets.token_hex(4)}", AdminClient(self.options)
        admin.create_topics([NewTopic(name, partitions, config=config or {})])[name].result(60)
        wait_until(lambda: name in admin.list_topics(timeout=60).topics)
        return name

    def configure_group(self, group: str, config: dict[str, str]) -> None:
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in config.items()
        ]
        resource, admin = ConfigResource("group", group, incremental_configs=entries), AdminClient(self.options)
        admin.incremental_alter_configs([resource])[resource].result(60)

    def produce(self, topic: str, records: list[dict], options: dict | None = None) -> list:
        """Each record has the arguments of Producer.produce(). Returns the offset or the name of the error of each."""
        producer, results = Producer({**self.options, "message.timeout.ms": 60_000, **(options or {})}), {}

        # Records for a topic that the client does not know yet reach their partition one by one, when its metadata
        # arrives. During flush() each may be sent at once, which would split the batch that a long linger is to give.
        if "linger.ms" in (options or {}):
            producer.list_topics(topic, timeout=60)

        for index, record in enumerate(records):
            producer.produce(
                topic,
                **record,
                on_delivery=lambda error, sent, i=index: results.update({i: error.name() if error else sent.offset()}),
            )
        producer.flush()
        return [results[index] for index in range(len(records))]

    def consumer(self, options: dict | None = None):
        """A context manager for a consumer in a new group."""
        return contextlib.closing(
            Consumer(
                {
                    **self.options,
                    "group.id": secrets.token_hex(4),
                    "auto.offset.reset": "earliest",
                    "enable.auto.commit": False,
                    "fetch.wait.max.ms": 50,
                    "check.crcs": True,
                    **(options or {}),
                }
            )
        )

    def read(self, topic: str, count: int, partition: int = 0, offset: int = 0, options: dict | None = None) -> list:
        with self.consumer(options) as consumer:
            consumer.assign([TopicPartition(topic, partition, offset)])
            return poll(consumer, count)


def poll(consumer: Consumer, count: int) -> list:
    """Returns the next `count` messages, including errors."""
    messages = []
    wait_until(
        lambda: messages.extend(consumer.consume(count - len(messages), 0.05)) or len(messages),
        lambda got: got == count,
        interval=0,
    )
    return messages


@contextlib.contextmanager
def apache_kafka(directory: pathlib.Path, more: dict | None = None):
    """Runs one broker with `more` settings, and yields its address."""
    port, controller, path = free_port(), free_port(), directory / "server.properties"
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@127.0.0.1:{controller}",
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": directory / "logs",
        "group.initial.rebalance.delay.ms": 0,
        **(more or {}),
    }
    for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
        settings |= {f"{topic}.{name}": 1 for name in ("replication.factor", "min.isr", "num.partitions")}

    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    subprocess.run(
        java("kafka.tools.StorageTool", "format", "--cluster-id", "cXVlZW4tYmVuY2htYXJrcw", "--config", path),
        check=True,
    )

    with subprocess.Popen(java("kafka.Kafka", path)) as process:
        try:
            wait_until(lambda: is_listening(port), seconds=180, interval=0.2)
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


def start_kafka(make_broker, name: str = "data", **settings: str) -> Kafka:
    """Starts a broker with a Kafka listener on the data directory `name`."""
    broker = make_broker(name, **kafka_env(**settings)).start()
    return Kafka(bootstrap_of(broker), broker)


def now_ms() -> int:
    """The present time as a Kafka timestamp."""
    return int(time.time() * 1000)
