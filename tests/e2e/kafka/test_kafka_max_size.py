"""The queue option maxSize, with librdkafka."""

import re

import pytest
from confluent_kafka import KafkaError, Producer, TopicPartition

from kafka_support import Kafka, bootstrap_of, kafka_env, poll
from test_kafka_frames import Connection, batch, produce_frame, record
from waiting import wait_until


def bounded_topic(kafka, max_size: int) -> str:
    topic = kafka.topic()
    kafka.queen.post("/api/v1/configure", {"queue": topic, "options": {"maxSize": max_size}}).raise_for_status()
    return topic


def test_an_idempotent_producer_waits_for_committed_offsets_and_keeps_its_order(queen_kafka):
    topic, errors, received = bounded_topic(queen_kafka, 10), [], []
    producer = Producer(
        {
            **queen_kafka.options,
            "enable.idempotence": True,
            "batch.num.messages": 2,
            "linger.ms": 0,
            "retry.backoff.ms": 10,
            "retry.backoff.max.ms": 20,
        }
    )
    for number in range(40):
        producer.produce(topic, str(number), on_delivery=lambda error, _: errors.append(error))
    with queen_kafka.consumer() as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        for committed in range(0, 40, 10):
            received += poll(consumer, 10)
            # The last batch may exceed the limit.
            assert consumer.get_watermark_offsets(TopicPartition(topic, 0), 60)[1] <= committed + 11
            assert queen_kafka.produce(topic, [{"value": "x"}], {"retries": 0, "request.timeout.ms": 50}) == [
                "NOT_ENOUGH_REPLICAS"
            ]
            consumer.commit(offsets=[TopicPartition(topic, 0, committed + 10)], asynchronous=False)
    assert producer.flush(60) == 0
    assert errors == [None] * 40
    assert [int(message.value()) for message in received] == list(range(40))


@pytest.mark.parametrize("acks", ["all", "0"])
def test_a_producer_without_idempotence_is_held_back_and_keeps_its_order(queen_kafka, acks):
    """Without retries, a refused batch would be missing."""
    topic, broker, received = bounded_topic(queen_kafka, 4), queen_kafka.queen, []
    producer = Producer({**queen_kafka.options, "acks": acks, "retries": 0, "batch.num.messages": 1, "linger.ms": 0})
    for number in range(40):
        producer.produce(topic, str(number))
    wait_until(lambda: len(broker.fetch_all(topic, "0")) == 4)
    assert queen_kafka.produce(queen_kafka.topic(), [{"value": "another connection"}]) == [0]

    def consume() -> int:
        if popped := broker.pop(topic, batch=3):
            received.extend(message["data"] for message in popped["messages"])
            broker.ack_all(popped)
        return len(received)

    wait_until(consume, lambda count: count == 40, seconds=20)
    assert received == list(range(40))


def test_the_requests_behind_a_waiting_batch_take_no_memory(make_broker):
    """Together they exceed the budget, so reading them would end the connection or stall other clients."""
    broker = make_broker(**kafka_env(QUEEN_HTTP_BODY_BUDGET_MB="8")).start()
    kafka, errors = Kafka(bootstrap_of(broker), broker), []
    topic = bounded_topic(kafka, 1)
    producer = Producer({**kafka.options, "retries": 0, "batch.num.messages": 1, "linger.ms": 0})
    for _ in range(16):
        producer.produce(topic, b"x" * 900_000, on_delivery=lambda error, _: errors.append(error and error.name()))
    producer.flush(0.5)

    broker.push([{"queue": "other", "payload": "x" * 2_000_000}])
    broker.post("/api/v1/configure", {"queue": topic, "options": {"maxSize": 0}}).raise_for_status()
    assert producer.flush(60) == 0
    assert errors == [None] * 16


def test_the_batches_of_a_client_that_has_left_stop_waiting(queen_kafka):
    """The client has sent them again on another connection, so they would be stored twice."""
    topic, broker = bounded_topic(queen_kafka, 1), queen_kafka.queen
    with Connection(queen_kafka.bootstrap) as connection:
        assert connection.produced(produce_frame(topic, batch(record()))) == (0, 0)
        connection.socket.sendall(
            b"".join(produce_frame(topic, batch(record()), timeout_ms) for timeout_ms in (100, 60_000, 60_000))
        )

    wait_until(
        lambda: re.search(r"^queen_kafka_connections\S* 0$", broker.get("/metrics/prometheus").text, re.M),
        seconds=20,
        interval=0.1,
    )

    broker.post("/api/v1/configure", {"queue": topic, "options": {"maxSize": 0}}).raise_for_status()
    with Connection(queen_kafka.bootstrap) as connection:
        assert connection.produced(produce_frame(topic, batch(record()))) == (0, 1)


def test_a_transaction_is_judged_at_produce(queen_kafka):
    topic, errors = bounded_topic(queen_kafka, 2), []

    def stage(*values: str) -> Producer:
        producer = Producer({**queen_kafka.options, "transactional.id": topic})
        producer.list_topics(topic, 60)
        producer.init_transactions(60)
        producer.begin_transaction()
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.code()))
            wait_until(lambda: producer.flush(1) == 0)
        return producer

    stage("a", "b", "more than maxSize").abort_transaction(60)
    assert errors == [None, None, KafkaError.RECORD_LIST_TOO_LARGE]
    # librdkafka skips the sequence number of a failed batch, so the same instance would have to abort once more.
    producer = stage("c", "d")
    assert (
        queen_kafka.queen.post(
            "/api/v1/push", {"items": [{"queue": topic, "partition": "0", "payload": 1}]}
        ).status_code
        == 429
    )
    queen_kafka.queen.post("/api/v1/configure", {"queue": topic, "options": {"maxSize": 1}}).raise_for_status()
    producer.commit_transaction(60)
    assert [message.value() for message in queen_kafka.read(topic, 2)] == [b"c", b"d"]
