"""Kafka's three kinds of group, which read what the producers write. Their members leave and join now and then."""

import json
import time

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, ShareConsumer

from campaign.client import Client
from campaign.history import Op, Outcome, require, successful
from campaign.workloads.base import DRAIN_SECONDS, Workload
from campaign.workloads.kafka import KafkaProducers, connect
from kafka_support import Kafka, bootstrap_of

# Maps the protocol of each group, which is also its name, to its kind of topic.
GROUPS = {
    "classic": "number",
    "consumer": "number",
    "share": "key",
}
REJOIN_CHANCE = 0.005  # per step


class KafkaGroups(KafkaProducers):
    """A poll is recorded before it is committed, so the order of the history shows whether a group
    has skipped a record."""

    progress_kinds = (*KafkaProducers.progress_kinds, *GROUPS)

    def topic_of(self, group: str) -> str:
        return f"{self.name}-{GROUPS[group]}"

    def set_up(self, client: Client, options: dict) -> None:
        super().set_up(client, options)
        Workload.set_up(self, client, options)
        kafka = Kafka(bootstrap_of(client.target()), options=client.kafka_options)
        kafka.configure_group("share", {"share.auto.offset.reset": "earliest"})
        kafka.configure_group("consumer", {"consumer.session.timeout.ms": "10000"})

    def member(self, client: Client, group: str):
        if group not in client.memory:
            options = {**connect(client), "group.id": group}
            if group == "share":
                client.memory[group] = ShareConsumer({**options, "share.acknowledgement.mode": "explicit"})
            else:
                client.memory[group] = Consumer(
                    {
                        **options,
                        "group.protocol": group,
                        "auto.offset.reset": "earliest",
                        "enable.auto.commit": False,
                        **({"session.timeout.ms": 10_000} if group == "classic" else {}),
                    }
                )
            client.memory[group].subscribe([self.topic_of(group)])
        return client.memory[group]

    def consume(self, client: Client, group: str) -> None:
        member, start = self.member(client, group), time.monotonic()
        records = list(member.poll(0.05)) if group == "share" else member.consume(1000, 0)
        # librdkafka also reports that the coordinator has moved, and then looks for the new one. The checks of progress
        # show that it finds it.
        records = [
            record for record in records if not record.error() or record.error().code() != KafkaError.NOT_COORDINATOR
        ]
        require(
            not any(record.error() for record in records),
            "a consumer got an error",
            group,
            [record.error() for record in records],
        )
        if not records:
            return
        result = [
            (
                record.key().decode(),
                int(dict(record.headers())["queen-offset"]) if group == "share" else record.offset(),
                json.loads(record.value())["id"],
            )
            for record in records
        ]
        self.ops.append(Op(group, {}, Outcome.OK, start, time.monotonic(), result))
        if group == "share":
            for record in records:
                member.acknowledge(record, AcknowledgeType.ACCEPT)
            member.commit_async()
        else:
            member.commit()

    def step(self, client: Client) -> None:
        super().step(client)
        for group in GROUPS:
            self.consume(client, group)
        if client.random.random() < REJOIN_CHANCE:
            self.leave(client)

    def leave(self, client: Client) -> None:
        for group in GROUPS.keys() & client.memory.keys():
            client.memory.pop(group).close()

    def drain(self, client: Client) -> None:
        for group in GROUPS:
            self.drain_group(client, group)
        self.leave(client)

    def drain_group(self, client: Client, group: str) -> None:
        unread = {
            record_id
            for op in successful(self.ops, "produce", "commit")
            for (topic, _), record_id in op.args["records"]
            if topic == self.topic_of(group)
        }
        deadline, seen = time.monotonic() + DRAIN_SECONDS, 0
        while unread := unread - {
            record_id for op in successful(self.ops[seen:], group) for _, _, record_id in op.result
        }:
            require(time.monotonic() < deadline, "the group does not drain", group, unread)
            seen = len(self.ops)
            self.consume(client, group)
            time.sleep(0.02)

    def check(self) -> None:
        super().check()
        for group in GROUPS:
            ids = {
                partition: [record.payload["id"] for record in log]
                for (topic, partition), log in self.agreed("logs").items()
                if topic == self.topic_of(group)
            }
            reached = dict.fromkeys(ids, 0)
            for op in successful(self.ops, group):
                for partition, offset, record_id in op.result:
                    require(ids[partition][offset : offset + 1] == [record_id], "an offset had two values", op)
                    require(offset <= reached[partition], "a group skipped a record", op)
                    reached[partition] = max(reached[partition], offset + 1)
            require(
                reached == {partition: len(each) for partition, each in ids.items()},
                "a record was never consumed",
                group,
                reached,
            )
