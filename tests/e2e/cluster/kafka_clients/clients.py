"""Runs librdkafka clients for test_cluster_kafka_clients.py, each on a thread. Clients.java does the
same with the Java client.

The arguments are the bootstrap servers and the clients' names, `LIBRARY-ROLE-PROTOCOL.MEMBER`. The part before the
dot is the group. A client prints its name and the value of each record that it has finished. An error that it cannot
retry ends the process.
"""

import contextlib
import os
import sys
import threading
import time
import traceback

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)


def report(name: str, record) -> None:
    os.write(1, b"%s %s\n" % (name.encode(), record.value()))


def records_of(consumer: Consumer):
    consumer.subscribe(["numbered"])
    while True:
        record = consumer.poll(1)
        if record is not None and record.error() is None:
            yield record
        elif record is not None and record.error().code() != KafkaError.NOT_COORDINATOR:
            raise KafkaException(record.error())


def retry(call, *arguments) -> None:
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def rewind(consumer: Consumer, record) -> None:
    # If this fails, the partition is lost, and its next owner starts at the committed offset.
    with contextlib.suppress(KafkaException):
        consumer.seek(TopicPartition(record.topic(), record.partition(), record.offset()))
    time.sleep(0.2)


def copy(name: str, group: str, common: dict, consumer: Consumer) -> None:
    """Copies each record to the topic of the group's name, in a transaction."""
    producer = Producer({**common, "transactional.id": name})
    retry(producer.init_transactions)
    for record in records_of(consumer):
        producer.begin_transaction()
        try:
            producer.produce(group, record.value())
            following = TopicPartition(record.topic(), record.partition(), record.offset() + 1)
            retry(producer.send_offsets_to_transaction, [following], consumer.consumer_group_metadata())
            retry(producer.commit_transaction)
            report(name, record)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            retry(producer.abort_transaction)
            rewind(consumer, record)


def read(name: str, consumer: Consumer) -> None:
    for record in records_of(consumer):
        report(name, record)  # first, because a commit that fails may have been stored
        try:
            consumer.commit(record, asynchronous=False)
        except KafkaException:
            rewind(consumer, record)


def share(name: str, consumer: ShareConsumer) -> None:
    consumer.subscribe(["keyed"])
    while True:
        for record in consumer.poll(1):
            if record.error():
                raise KafkaException(record.error())
            report(name, record)
            consumer.acknowledge(record, AcknowledgeType.ACCEPT)
        consumer.commit_sync()
        time.sleep(0.3)  # leaves records for the other member


def run(servers: str, name: str) -> None:
    group = name.partition(".")[0]
    _, role, protocol = group.split("-")
    common = {"bootstrap.servers": servers, "client.id": name}
    try:
        if protocol == "share":
            share(name, ShareConsumer({**common, "group.id": group, "share.acknowledgement.mode": "explicit"}))
        consumer = Consumer(
            {
                **common,
                "group.id": group,
                "group.protocol": protocol,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        copy(name, group, common, consumer) if role == "copy" else read(name, consumer)
    finally:
        print(name, "failed:", traceback.format_exc(), file=sys.stderr, flush=True)
        os._exit(1)


if __name__ == "__main__":
    for client in sys.argv[2:]:
        threading.Thread(target=run, args=(sys.argv[1], client)).start()
