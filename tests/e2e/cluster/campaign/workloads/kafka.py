"""Idempotent and transactional producers of librdkafka, which find the leader and retry by themselves."""

import json
import logging
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from campaign.client import Client
from campaign.history import Op, Outcome, group_by, require
from campaign.workloads.base import Logs, Record, Workload, check_writes
from waiting import wait_until

CALL_SECONDS = 60


def value_of(record_id: str) -> dict:
    return {"id": record_id, "pad": record_id * (sum(record_id.encode()) % 20)}


def connect(client: Client) -> dict:
    return {
        "bootstrap.servers": f"127.0.0.1:{client.target().settings['QUEEN_KAFKA_PORT']}",
        "logger": logging.getLogger("librdkafka"),
        "reconnect.backoff.max.ms": 500,
        "socket.timeout.ms": 4000,
        **client.kafka_options,
    }


class KafkaProducers(Workload):
    """The keys of the keyed topic are the partition numbers of the other."""

    progress_kinds = ("produce", "commit", "abort")

    @property
    def partitions(self) -> list[str]:
        return [str(n) for n in range(self.partition_count)]

    @property
    def queues(self) -> list[str]:
        return [f"{self.name}-number", f"{self.name}-key"]

    def is_progress(self, op: Op) -> bool:
        return op.ok or op.kind == "abort"

    def set_up(self, client: Client, options: dict) -> None:
        admin = AdminClient(connect(client))
        topics = [
            NewTopic(queue, self.partition_count, config={"queen.partitioning": queue.rpartition("-")[2]})
            for queue in self.queues
        ]
        for created in admin.create_topics(topics).values():
            created.result()

    def producer(self, client: Client, transactional: bool) -> Producer:
        if transactional not in client.memory:
            producer = Producer(
                {
                    **connect(client),
                    "enable.idempotence": True,
                    "batch.num.messages": 2,
                    "request.timeout.ms": 4000,
                    **({"transactional.id": client.name} if transactional else {}),
                }
            )
            if transactional:
                producer.init_transactions(CALL_SECONDS)
            client.memory[transactional] = producer
        return client.memory[transactional]

    def send(self, producer: Producer, records: list[tuple[str, int, str, str]]) -> None:
        """Returns when each (topic, partition, key, id) is acknowledged."""
        errors = []
        for topic, partition, key, record_id in records:
            producer.produce(
                topic,
                json.dumps(value_of(record_id)),
                key,
                partition,
                on_delivery=lambda error, _: errors.append(error),
            )
        require(producer.flush(CALL_SECONDS) == 0 and not any(errors), "a producer gave up", errors)

    def step(self, client: Client) -> None:
        kind = client.random.choice(KafkaProducers.progress_kinds)
        places = [(queue, client.random.choice(self.partitions)) for queue in self.queues]
        records = [(client.random.choice(places), client.new_id()) for _ in range(client.random.randint(1, 12))]
        producer, start = self.producer(client, kind != "produce"), time.monotonic()
        if kind != "produce":
            producer.begin_transaction()
        self.send(
            producer,
            [(topic, 0 if topic.endswith("-key") else int(key), key, record_id) for (topic, key), record_id in records],
        )
        if kind != "produce":
            (producer.commit_transaction if kind == "commit" else producer.abort_transaction)(CALL_SECONDS)
        self.ops.append(
            Op(kind, {"records": records}, Outcome.FAILED if kind == "abort" else Outcome.OK, start, time.monotonic())
        )

    def check(self) -> None:
        logs: Logs = {
            place: [Record(record.payload["id"], record.payload) for record in log]
            for place, log in self.agreed("logs").items()
        }
        check_writes(self.ops, logs)
        for place, log in logs.items():
            require(all(record.payload == value_of(record.id) for record in log), "a record has changed", place)
            for sent in group_by((record.id.rpartition("-") for record in log), lambda parts: parts[0]).values():
                require(
                    sent == sorted(sent, key=lambda parts: int(parts[2])),
                    "a producer's records are out of order",
                    place,
                    sent,
                )

    def check_tables(self, reader) -> None:
        for queue in self.queues:
            expected = [
                (partition, offset, partition.encode(), json.dumps(value_of(record.payload["id"])))
                for (topic, partition), log in self.agreed("logs").items()
                if topic == queue
                for offset, record in enumerate(log)
            ]
            rows = wait_until(
                lambda: reader.rows(queue, ["partition", "offset", "_key", "payload"]),
                lambda found: len(found) >= len(expected),
                interval=1,
            )
            require(rows == sorted(expected), "the table differs from the log", queue, set(rows) ^ set(expected))
