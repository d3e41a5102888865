"""Three Kafka share consumers track parcels. Each parcel's events stay in order, also through a
retry. See ../README.md."""

import concurrent.futures
import contextlib
import os
import secrets
import threading

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

SERVER = {"bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP", "127.0.0.1:9092")}
TOPIC = f"parcels_{secrets.token_hex(3)}"  # each run has its own
GROUP = "tracking"
PARCELS = ["parcel-1", "parcel-2", "parcel-3", "parcel-4"]
EVENTS = ["paid", "packed", "shipped", "delivered"]
CONSUMERS = 3


def create_topic():
    admin = AdminClient(SERVER)
    # This config is all that is specific to Queen. It gives each key its own ordered partition.
    admin.create_topics([NewTopic(TOPIC, 1, config={"queen.partitioning": "key"})])[TOPIC].result()
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    group = ConfigResource("group", GROUP, incremental_configs=[earliest])
    admin.incremental_alter_configs([group])[group].result()


def produce():
    def check(error, _record):
        if error:
            raise KafkaException(error)

    producer = Producer({**SERVER, "enable.idempotence": True})
    for event in EVENTS:
        for parcel in PARCELS:
            producer.produce(TOPIC, key=parcel, value=event, on_delivery=check)
    producer.flush()


def track(record, history):
    """Needs no lock: the group holds at most one record of a parcel at a time."""
    if record.error():
        raise KafkaException(record.error())
    parcel, event = record.key().decode(), record.value().decode()
    if (parcel, event) == ("parcel-2", "packed") and record.delivery_count() == 1:
        history[parcel].append(f"{event} (failed)")
        return AcknowledgeType.RELEASE  # REJECT would make it a dead letter
    history[parcel].append(event)
    return AcknowledgeType.ACCEPT


def consume(history, stop):
    options = {**SERVER, "group.id": GROUP, "share.acknowledgement.mode": "explicit", "max.poll.records": 1}
    with contextlib.closing(ShareConsumer(options)) as consumer:
        consumer.subscribe([TOPIC])
        while not stop.is_set() and not all("delivered" in events for events in history.values()):
            for record in consumer.poll(0.2):
                consumer.acknowledge(record, track(record, history))


def main():
    create_topic()
    produce()
    history, stop = {parcel: [] for parcel in PARCELS}, threading.Event()
    with concurrent.futures.ThreadPoolExecutor(CONSUMERS) as pool:
        try:
            for consumer in concurrent.futures.as_completed(
                pool.submit(consume, history, stop) for _ in range(CONSUMERS)
            ):
                consumer.result()
        finally:
            stop.set()
    for parcel, events in history.items():
        print(f"{parcel}: {', '.join(events)}")


if __name__ == "__main__":
    main()
