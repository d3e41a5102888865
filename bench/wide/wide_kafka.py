"""The scenarios of `scripts/bench wide` for Kafka's clients."""

import itertools
from collections.abc import Callable, Iterator, Mapping

from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from wide_support import READ, WRITE, Figure, Floor, Node, Scenario, expect, order

SETTINGS = {"QUEEN_KAFKA_EMBEDDED": "true"}
PATIENCE_SECONDS = 30


def create_topics(node: Node, topics: list[NewTopic]) -> AdminClient:
    admin = AdminClient({"bootstrap.servers": node.kafka_address})
    for some in itertools.batched(topics, 100, strict=False):
        for created in admin.create_topics(list(some)).values():
            created.result()
    return admin


def waiting_consumer(node: Node, partitions: int) -> Iterator[Figure]:
    create_topics(node, [NewTopic("q", partitions)])
    node.push((partition, order(partition)) for partition in range(partitions))

    consumer = Consumer({"bootstrap.servers": node.kafka_address, "group.id": "g", "enable.auto.commit": False})
    consumer.assign([TopicPartition("q", partition, 1) for partition in range(partitions)])
    scattered = (number * 7919 % partitions for number in itertools.count())

    def deliver() -> None:
        node.push([(next(scattered), order(0))])
        record = consumer.poll(PATIENCE_SECONDS)
        expect(record is not None and record.error() is None, "the consumer has got no record")

    yield Figure("Push to a waiting consumer", {Floor.WRITE: 1, Floor.REQUEST: 1}, node.repeated(deliver), "Kafka")
    consumer.close()


def share_group(node: Node, partitions: int) -> Iterator[Figure]:
    """Each partition is a key of a queue, and has had a record that the group has accepted."""
    node.push((partition, order(partition)) for partition in range(partitions))
    while node.pop(batch=1000, options="&autoAck=true&partitions=64"):
        pass

    consumer = ShareConsumer({"bootstrap.servers": node.kafka_address, "group.id": "g"})
    consumer.subscribe(["q"])
    scattered = (number * 7919 % partitions for number in itertools.count())

    def deliver() -> None:
        node.push([(next(scattered), order(0))])
        expect(any(list(consumer.poll(1)) for _ in range(PATIENCE_SECONDS)), "the share group has got no record")
        consumer.commit_sync()

    yield Figure("Push to a share group, and accept", {Floor.WRITE: 3}, node.repeated(deliver), "Kafka")
    consumer.close()


def one_topic_of_many(node: Node, topics: int) -> Iterator[Figure]:
    """Each topic has four partitions, and a group that has committed an offset."""
    admin = create_topics(node, [NewTopic(f"q{number or ''}", 4) for number in range(topics)])
    for number in range(topics):
        node.push([(0, order(number))], queue=f"q{number or ''}")
        node.get(f"/api/v1/pop/queue/q{number or ''}?consumerGroup=h{number}&subscriptionMode=all&autoAck=true")

    client = {"bootstrap.servers": node.kafka_address, "linger.ms": 0}
    producer, transactor = Producer({**client}), Producer({**client, "transactional.id": "t"})
    transactor.init_transactions(PATIENCE_SECONDS)
    consumer = Consumer({"bootstrap.servers": node.kafka_address, "group.id": "g", "enable.auto.commit": False})
    first, offsets = TopicPartition("q", 0), itertools.cycle((0, 1))

    def produce() -> None:
        producer.produce("q", b"{}", partition=0)
        expect(producer.flush(PATIENCE_SECONDS) == 0, "a record was not delivered")

    def transact() -> None:
        transactor.begin_transaction()
        transactor.produce("q", b"{}", partition=1)
        transactor.commit_transaction(PATIENCE_SECONDS)

    def commit() -> None:
        consumer.commit(offsets=[TopicPartition("q", 0, next(offsets))], asynchronous=False)

    def describe_group() -> None:
        admin.describe_consumer_groups(["g"])["g"].result()

    steps: dict[str, tuple[Mapping[Floor, int], Callable[[], object]]] = {
        "Produce a record": (WRITE, produce),
        "A transaction of one record": ({Floor.WRITE: 3}, transact),
        "Commit an offset": (WRITE, commit),
        "Read a committed offset": (READ, lambda: consumer.committed([first], PATIENCE_SECONDS)),
        "Read a partition's bounds": ({Floor.REQUEST: 2}, lambda: consumer.get_watermark_offsets(first)),
        "Read a topic's metadata": (READ, lambda: admin.list_topics("q")),
        "Describe a group": ({Floor.REQUEST: 2}, describe_group),
    }
    for name, (floor, step) in steps.items():
        yield Figure(name, floor, node.repeated(step), "Kafka")

    yield Figure("List topics, for each", {Floor.MESSAGE: 1}, node.repeated(admin.list_topics, topics), "Kafka")
    cost = node.repeated(lambda: admin.list_consumer_groups().result(), topics)
    yield Figure("List groups, for each", {Floor.MESSAGE: 1}, cost, "Kafka")
    consumer.close()


SCENARIOS = {
    "kafka": Scenario(waiting_consumer, 100, "partitions", SETTINGS),
    "share-group": Scenario(share_group, 1000, "partitions", SETTINGS),
    "topics": Scenario(one_topic_of_many, 100, "topics", SETTINGS),
}
