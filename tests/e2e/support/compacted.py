"""Writes updates to a compacted topic, and knows what must be left of them."""

import random
import re

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from kafka_support import Kafka
from waiting import wait_until

PROMPT = {"cleanup.policy": "compact", "max.compaction.lag.ms": "500"}
# With dedupWindowSeconds=0, removed records leave the disk within seconds.
RECLAIMING = {
    "RETENTION_INTERVAL": "100",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
    "QUEEN_QLOG_SEAL_AGE_S": "1",
    "QUEEN_RAFT_SEGMENT_BYTES": "1048576",
    "QUEEN_RAFT_DURABLE_EVERY_MS": "100",
}
FIRST_MS = 1_700_000_000_000


def set_configs(kafka: Kafka, topic: str, configs: dict[str, str]) -> None:
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in configs.items()]
    resource, admin = ConfigResource("topic", topic, incremental_configs=entries), AdminClient(kafka.options)
    admin.incremental_alter_configs([resource])[resource].result(60)


def cleaner_metric(broker, name: str) -> float:
    return float(re.search(rf"^queen_log_cleaner_{name}\S* (\S+)$", broker.get("/metrics/prometheus").text, re.M)[1])


def row_of(message) -> tuple:
    assert not message.error(), message.error()
    value = message.value()
    return (
        message.offset(),
        message.timestamp()[1],
        message.key().decode(),
        value and value.decode(),
        message.headers()[0][1].decode(),
    )


def read_to_end(kafka: Kafka, topic: str, partition: int = 0, offset: int | None = None) -> list:
    with kafka.consumer() as consumer:
        start, end = consumer.get_watermark_offsets(TopicPartition(topic, partition), 60)
        consumer.assign([TopicPartition(topic, partition, start if offset is None else offset)])
        messages = []
        wait_until(
            lambda: (
                start == end
                or messages.extend(consumer.consume(10_000, 0.02))
                or (messages and messages[-1].offset() >= end - 1)
            ),
            interval=0,
        )
        return messages


class Updates:
    """The only writer of a topic with one partition. A row is a record's offset, timestamp, key, value and header."""

    def __init__(self, kafka: Kafka, topic: str, keys: int, options: dict | None = None):
        self.kafka, self.topic, self.keys, self.count = kafka, topic, keys, 0
        self.latest: dict[str, tuple] = {}
        self.random = random.Random(1)
        self.producer = Producer({**kafka.options, "enable.idempotence": True, "linger.ms": 20, **(options or {})})

    def send(self, count: int, size: int = 10) -> list[tuple]:
        """One in ten is a tombstone. The values do not compress much."""
        rows = []
        for offset in range(self.count, self.count + count):
            key = f"key-{self.random.randrange(self.keys)}"
            value = self.random.randbytes(size // 2).hex() if self.random.random() >= 0.1 else None
            self.producer.produce(self.topic, value, key, timestamp=FIRST_MS + offset, headers={"n": str(offset)})
            rows.append((offset, FIRST_MS + offset, key, value, str(offset)))
            self.latest[key] = rows[-1]
        assert self.producer.flush(120) == 0
        self.count += count
        return rows

    def survivors(self) -> list[tuple]:
        return sorted(self.latest.values())

    def read(self, offset: int | None = None) -> list[tuple]:
        return [row_of(message) for message in read_to_end(self.kafka, self.topic, offset=offset)]

    def wait_compacted(self) -> None:
        rows = wait_until(self.read, lambda found: len(found) <= len(self.latest), seconds=120, interval=0.3)
        assert rows == self.survivors()
