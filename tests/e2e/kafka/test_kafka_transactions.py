"""Kafka transactions, with librdkafka."""

import concurrent.futures
import os

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition

from kafka_support import Kafka, bootstrap_of, kafka_env
from memory import anonymous_mib


def begin(kafka: Kafka, topic: str, *values, producer: Producer | None = None, options: dict | None = None) -> Producer:
    if producer is None:
        producer = Producer({**kafka.options, "transactional.id": topic, **(options or {})})
        producer.list_topics(topic, 60)
        producer.init_transactions(60)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, "key")
    producer.flush()
    return producer


def values(kafka: Kafka, topic: str, count: int) -> list[str]:
    return [message.value().decode() for message in kafka.read(topic, count)]


def test_records_and_offsets_commit_or_abort_together(kafka):
    topic, producer = kafka.topic(), None
    with kafka.consumer() as consumer:
        for offset, commits in ((1, False), (2, True), (3, False)):
            producer = begin(kafka, topic, str(offset), producer=producer)
            producer.send_offsets_to_transaction(
                [TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata(), 60
            )
            if offset == 3:
                with pytest.raises(KafkaException):  # the offset is not stable
                    consumer.committed([TopicPartition(topic, 0)], 0.3)
            (producer.commit_transaction if commits else producer.abort_transaction)(60)
        assert consumer.committed([TopicPartition(topic, 0)], 60)[0].offset == 2
    begin(kafka, topic, "4", producer=producer).commit_transaction(60)
    assert values(kafka, topic, 2) == ["2", "4"]


def test_produce_returns_the_offset_that_a_record_gets_unless_another_writer_comes_first(queen_kafka):
    topic, told = queen_kafka.topic(), []

    def send(*batches: str) -> None:
        for value in batches:
            producer.produce(topic, value, on_delivery=lambda _, sent: told.append(sent.offset()))
            producer.flush()

    producer = begin(queen_kafka, topic, "aborted", "aborted")
    producer.abort_transaction(60)
    producer.begin_transaction()
    send("a", "b")
    producer.commit_transaction(60)
    producer.begin_transaction()
    send("c")
    assert queen_kafka.produce(topic, [{"value": "first"}]) == [2]
    send("d")
    producer.commit_transaction(60)
    assert told == [0, 1, 2, 4]
    assert values(queen_kafka, topic, 5) == ["a", "b", "first", "c", "d"]


def test_a_new_producer_fences_the_old_one(kafka):
    topic = kafka.topic()
    old, new = begin(kafka, topic, "old"), begin(kafka, topic, "new")
    with pytest.raises(KafkaException, match="FENCED"):
        old.commit_transaction(60)
    new.commit_transaction(60)
    assert values(kafka, topic, 1) == ["new"]


@pytest.mark.full
def test_the_broker_aborts_a_transaction_after_its_timeout(kafka):
    topic = kafka.topic()
    with kafka.consumer() as consumer:
        producer = begin(kafka, topic, "late", options={"transaction.timeout.ms": 5000})
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, 1)], consumer.consumer_group_metadata(), 60)
        assert consumer.committed([TopicPartition(topic, 0)], 60)[0].offset < 0  # waits until the transaction has ended
    with pytest.raises(KafkaException):
        producer.commit_transaction(60)


@pytest.mark.parametrize("stop", ["kill9", "terminate"])
def test_an_open_transaction_is_encrypted_and_invisible_and_survives_a_restart(make_broker, stop):
    broker = make_broker(**kafka_env(QUEEN_ENCRYPTION_KEY="ab" * 32)).start()
    kafka = Kafka(bootstrap_of(broker))
    broker.post("/api/v1/configure", {"queue": "orders", "options": {"encryptionEnabled": True}}).raise_for_status()
    producer = begin(kafka, kafka.topic(name="orders", config={"queen.partitioning": "key"}), '"a secret"', "2")
    assert broker.pop("orders") is None
    getattr(broker, stop)()
    assert not broker.files_with(".", "a secret")
    broker.start()
    producer.commit_transaction(60)
    assert [(one["partition"], one["data"]) for one in broker.pop("orders", batch=10)["messages"]] == [
        ("key", "a secret"),
        ("key", 2),
    ]


def test_an_oversized_transaction_fails_at_produce(make_broker):
    kafka = Kafka(bootstrap_of(make_broker(**kafka_env(QUEEN_RAFT_ENTRY_MAX_BYTES=str(1 << 20))).start()))
    topic, errors = kafka.topic(), []
    producer = begin(kafka, topic, bytes(600_000))
    producer.produce(topic, bytes(600_000), on_delivery=lambda error, _: errors.append(error.code()))
    producer.flush()
    assert errors == [KafkaError.RECORD_LIST_TOO_LARGE]
    producer.abort_transaction(60)
    begin(kafka, topic, "small").commit_transaction(60)
    assert values(kafka, topic, 1) == ["small"]


@pytest.mark.full
def test_large_transactions_commit_one_at_a_time_under_a_memory_limit(make_broker):
    broker = make_broker(**kafka_env(QUEEN_MEMORY_LIMIT_MB="256")).start()
    kafka, value = Kafka(bootstrap_of(broker)), os.urandom(900_000)
    topic = kafka.topic()
    oversized = begin(kafka, topic, *[value] * 19)
    with pytest.raises(KafkaException, match="RECORD_LIST_TOO_LARGE"):
        oversized.commit_transaction(60)
    oversized.abort_transaction(60)

    producers = [
        begin(kafka, topic, *[value] * 17, options={"transactional.id": str(n), "transaction.timeout.ms": 600_000})
        for n in range(9)
    ]
    staged_mib = anonymous_mib(broker)
    with concurrent.futures.ThreadPoolExecutor(len(producers)) as threads:
        commits = [threads.submit(producer.commit_transaction, 60) for producer in producers]
        while concurrent.futures.wait(commits, 0.002).not_done:
            assert anonymous_mib(broker) < staged_mib + 56  # two copies of one transaction, and the entry of the last
    assert kafka.produce(topic, [{"value": "next"}]) == [9 * 17]


def test_encryption_is_not_turned_on_while_a_transaction_has_plaintext_for_the_topic(make_broker):
    broker = make_broker(**kafka_env(QUEEN_ENCRYPTION_KEY="7" * 64)).start()
    kafka = Kafka(bootstrap_of(broker), broker)
    topic, other = kafka.topic(), kafka.topic()

    def encrypt(queue: str):
        return broker.post("/api/v1/configure", {"queue": queue, "options": {"encryptionEnabled": True}})

    producer = begin(kafka, topic, "staged-before")
    refused = encrypt(topic)
    assert refused.status_code == 409
    assert "open Kafka transaction" in refused.text
    assert encrypt(other).ok
    producer.commit_transaction(60)
    assert encrypt(topic).ok

    begin(kafka, topic, "staged-after", producer=producer)
    assert encrypt(topic).ok  # which changes nothing
    producer.commit_transaction(60)
    assert values(kafka, topic, 2) == ["staged-before", "staged-after"]
    assert broker.files_with("qlog", "staged-after") == []
