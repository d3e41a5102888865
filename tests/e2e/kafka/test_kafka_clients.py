"""Each published client produces `plain`, aborts a transaction with `abort` and commits one with `commit`.

It then consumes the topic in a group of the same name, commits its offset, and returns the values.
"""

import asyncio
import os
import pathlib
import shutil
import subprocess

import confluent_kafka
import pytest

from harness import ROOT
from kafka_support import poll
from requirements import require


def with_confluent_kafka(server, topic):
    server.produce(topic, [{"value": b"plain"}], {"enable.idempotence": True})
    producer = confluent_kafka.Producer({**server.options, "transactional.id": topic})
    producer.init_transactions(60)
    for value, end in ((b"abort", producer.abort_transaction), (b"commit", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush()
        end(60)
    with server.consumer({"group.id": topic}) as consumer:
        consumer.subscribe([topic])
        messages = poll(consumer, 2)
        consumer.commit(asynchronous=False)
    return [message.value() for message in messages]


def with_kafka_python(server, topic):
    from kafka import KafkaConsumer, KafkaProducer

    plain = KafkaProducer(bootstrap_servers=server.bootstrap)
    plain.send(topic, b"plain").get(60)
    producer = KafkaProducer(bootstrap_servers=server.bootstrap, transactional_id=topic)
    producer.init_transactions()
    for value, end in ((b"abort", producer.abort_transaction), (b"commit", producer.commit_transaction)):
        producer.begin_transaction()
        producer.send(topic, value).get(60)
        end()
    consumer = KafkaConsumer(
        topic,
        bootstrap_servers=server.bootstrap,
        group_id=topic,
        auto_offset_reset="earliest",
        isolation_level="read_committed",
        consumer_timeout_ms=60_000,
        fetch_max_wait_ms=50,
    )
    values = [next(consumer).value for _ in range(2)]
    consumer.commit()
    for client in (plain, producer, consumer):
        client.close()
    return values


def with_aiokafka(server, topic):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async def run():
        async with AIOKafkaProducer(bootstrap_servers=server.bootstrap) as plain:
            await plain.send_and_wait(topic, b"plain")
        async with AIOKafkaProducer(bootstrap_servers=server.bootstrap, transactional_id=topic) as producer:
            for value, end in ((b"abort", producer.abort_transaction), (b"commit", producer.commit_transaction)):
                await producer.begin_transaction()
                await producer.send_and_wait(topic, value)
                await end()
        async with AIOKafkaConsumer(
            topic,
            bootstrap_servers=server.bootstrap,
            group_id=topic,
            auto_offset_reset="earliest",
            isolation_level="read_committed",
            fetch_max_wait_ms=50,
        ) as consumer:
            return [(await consumer.getone()).value for _ in range(2)]

    return asyncio.run(asyncio.wait_for(run(), 60))


def with_kafkajs(server, topic):
    modules = ROOT / ".toolchain/kafkajs/node_modules"
    require(modules.exists(), "KafkaJS (scripts/setup full)")
    return subprocess.check_output(
        ["node", pathlib.Path(__file__).parent / "kafkajs/scenario.cjs", server.bootstrap, topic],
        env={**os.environ, "NODE_PATH": str(modules)},
        timeout=60,
    ).split()


def with_kcat(server, topic):
    """It has no option to abort."""
    require(shutil.which("kcat"), "kcat (scripts/setup full, as root)")
    kcat = ["kcat", "-b", server.bootstrap]
    subprocess.run([*kcat, "-P", "-t", topic], input=b"plain\n", check=True, timeout=60)
    subprocess.run(
        [*kcat, "-P", "-t", topic, "-X", f"transactional.id={topic}"], input=b"commit\n", check=True, timeout=60
    )
    return subprocess.check_output(
        [*kcat, "-X", "auto.offset.reset=earliest", "-c", "2", "-G", topic, topic], timeout=60
    ).split()


@pytest.mark.parametrize(
    "scenario",
    [
        with_confluent_kafka,
        with_kafka_python,
        with_aiokafka,
        *(pytest.param(slow, marks=pytest.mark.full) for slow in (with_kafkajs, with_kcat)),
    ],
)
def test_a_client_produces_in_transactions_and_consumes_in_a_group(kafka, scenario):
    topic = kafka.topic()
    assert scenario(kafka, topic) == [b"plain", b"commit"]
    kafka.produce(topic, [{"value": b"next"}])
    with kafka.consumer({"group.id": topic}) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0)])
        assert poll(consumer, 1)[0].value() == b"next"
