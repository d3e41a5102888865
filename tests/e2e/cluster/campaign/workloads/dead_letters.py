"""W7: every message is either completed or dead-lettered. Its id says what consumers do with it."""

import dataclasses
from typing import ClassVar

from campaign.client import Client
from campaign.history import Op, group_by, of_kind, require
from campaign.workloads.base import Workload, ack, check_writes, drain_queue, pop, push

RETRY_LIMIT = 2
FATES = ("poison", "rejected", "flaky", "normal", "normal", "normal")
PAGE = 1000


def fate_of(message_id: str) -> str:
    return message_id.split(":")[0]


@dataclasses.dataclass
class DeadLetters(Workload):
    failed_once: set[str] = dataclasses.field(default_factory=set, repr=False)

    progress_kinds = ("push", "ack")
    queue_options: ClassVar[dict] = {"retryLimit": RETRY_LIMIT, "retryDelay": 0, "deadLetterQueue": True}

    def is_progress(self, op: Op) -> bool:
        return op.ok and (op.kind != "ack" or op.result[0]["dlq"])

    def status_for(self, message_id: str) -> str:
        fate = fate_of(message_id)
        if fate == "flaky" and message_id not in self.failed_once:
            self.failed_once.add(message_id)
            return "failed"
        return {"poison": "failed", "rejected": "dlq"}.get(fate, "completed")

    def consume(self, client: Client) -> bool:
        popped = pop(client, self.name)
        if popped.ok:
            ack(client, popped.result, self.status_for(popped.result[0].id))
        return popped.ok

    def step(self, client: Client) -> None:
        if client.random.random() < 0.4:
            push(
                client,
                (self.name, client.random.choice(self.partitions)),
                f"{client.random.choice(FATES)}:{client.new_id()}",
            )
        else:
            self.consume(client)

    def drain(self, client: Client) -> None:
        drain_queue(client, self.name, self.consume)

    def read_final(self, client: Client) -> dict:
        rows: list[dict] = []
        while page := client.query(f"/api/v1/dlq?queue={self.name}&limit={PAGE}&offset={len(rows)}")["messages"]:
            rows += page
        return {**super().read_final(client), "dead letters": {row["id"]: row["transactionId"] for row in rows}}

    def check(self) -> None:
        logs, letters = self.agreed("logs"), list(self.agreed("dead letters").values())
        check_writes(self.ops, logs)
        dead, stored = set(letters), {record.id for records in logs.values() for record in records}
        require(len(dead) == len(letters), "a message was dead-lettered twice", letters)
        require(dead <= stored, "a dead letter was never pushed", dead - stored)
        effective = (op for op in of_kind(self.ops, "ack") if op.possible and (not op.ok or op.result[0]["success"]))
        acks = group_by(effective, lambda op: op.args["messages"][0].id)
        for message_id in stored:
            check_fate(message_id, acks.get(message_id, []), message_id in dead)


def check_fate(message_id: str, acks: list[Op], dead: bool) -> None:
    """`acks` are those that took effect or may have."""
    require(dead or not any(op.ok and op.result[0]["dlq"] for op in acks), "an acknowledged dead letter is lost", acks)
    fate = fate_of(message_id)
    if fate in ("poison", "rejected"):
        needed = RETRY_LIMIT + 1 if fate == "poison" else 1
        require(dead, "a message is neither completed nor dead", message_id, acks)
        require(
            sum(op.ok for op in acks) <= needed <= len(acks),
            "a message was dead-lettered after another number of failures",
            message_id,
            acks,
        )
        return
    completions = [op for op in acks if op.args["status"] == "completed"]
    require(not dead, "a message within its retry limit is dead", message_id, acks)
    require(completions, "a message is neither completed nor dead", message_id, acks)
    require(sum(op.ok for op in completions) <= 1, "a message was acked twice", completions)
