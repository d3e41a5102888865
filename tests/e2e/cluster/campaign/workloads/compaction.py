"""Updates of a compacted topic with one partition. Each key has one writer, so the history says which
update is its last."""

import json
import time

from campaign.client import Client
from campaign.history import Op, Outcome, group_by, require
from campaign.workloads.base import Record, Workload, fetch_entry
from campaign.workloads.kafka import KafkaProducers, value_of
from kafka_support import Kafka, bootstrap_of
from waiting import wait_until

KEYS_PER_CLIENT = 50


class Compaction(KafkaProducers):
    progress_kinds = ("produce",)
    queues = Workload.queues

    def set_up(self, client: Client, options: dict) -> None:
        kafka = Kafka(bootstrap_of(client.target()), options=client.kafka_options)
        kafka.topic(
            name=self.name,
            config={"queen.partitioning": "number", "cleanup.policy": "compact", "max.compaction.lag.ms": "20000"},
        )
        Workload.set_up(self, client, {"dedupWindowSeconds": options["dedupWindowSeconds"]})

    def step(self, client: Client) -> None:
        key, record_id = f"{client.name}/{client.random.randrange(KEYS_PER_CLIENT)}", client.new_id()
        start = time.monotonic()
        self.send(self.producer(client, False), [(self.name, 0, key, record_id)])
        self.ops.append(Op("produce", {"key": key, "id": record_id}, Outcome.OK, start, time.monotonic()))

    def latest(self) -> dict[str, str]:
        return {op.args["key"]: op.args["id"] for op in self.ops}

    def read(self, client: Client) -> list[Record]:
        records, offset = [], 0
        while True:
            entry = client.query("/api/v1/fetch", {"entries": [fetch_entry((self.name, "0"), offset)]})["entries"][0]
            require("error" not in entry, "a final read failed", entry)
            if not entry["records"]:
                return records
            records += [Record(record["transactionId"], record["payload"]) for record in entry["records"]]
            offset = entry["records"][-1]["offset"] + 1

    def read_final(self, client: Client) -> dict:
        """Waits for the cleaner's last pass."""
        keys = len(self.latest())
        return {
            "logs": {
                (self.name, "0"): wait_until(
                    lambda: self.read(client), lambda log: len(log) <= keys, seconds=120, interval=1
                )
            }
        }

    def check(self) -> None:
        found = sorted(
            (record.payload for record in self.agreed("logs")[self.name, "0"]), key=lambda payload: payload["id"]
        )
        require(
            found == [value_of(each) for each in sorted(self.latest().values())],
            "the topic is not the last record of each key",
            found,
        )

    def check_tables(self, reader) -> None:
        """The table keeps every update."""
        rows = wait_until(
            lambda: reader.rows(self.name, ["offset", "_key", "payload"]),
            lambda found: len(found) >= len(self.ops),
            interval=1,
        )
        found = group_by(((key.decode(), json.loads(payload)) for _, key, payload in rows), lambda update: update[0])
        sent = group_by(((op.args["key"], value_of(op.args["id"])) for op in self.ops), lambda update: update[0])
        require(found == sent, "the table differs from the updates", self.name)
