"""W2 and W8: consumers that pop under a lease and acknowledge, with and without retention."""

import itertools
from typing import ClassVar, NamedTuple

from campaign.client import Client
from campaign.history import Maximum, Op, group_by, of_kind, require, successful
from campaign.workloads.base import (
    LEASE_SECONDS,
    Message,
    Record,
    Workload,
    ack,
    check_writes,
    drain_queue,
    fetch_entry,
    pop,
    push,
)
from waiting import wait_until

LEASE_MARGIN_SECONDS = 0.1


class Delivery(NamedTuple):
    """The messages of one partition in one pop, and their ack."""

    pop: Op
    messages: list[Message]
    ack: Op | None  # None if it was not sent or certainly had no effect
    acked: bool

    @property
    def held_until(self) -> float:
        """The earliest time at which the lease can have ended."""
        expiry = self.pop.start + LEASE_SECONDS - LEASE_MARGIN_SECONDS
        return min(expiry, self.ack.start) if self.ack else expiry


def deliveries_of(ops: list[Op]) -> dict[str, list[Delivery]]:
    acks: dict[Message, tuple[Op, bool]] = {}
    for op in of_kind(ops, "ack"):
        for index, message in enumerate(op.args["messages"]):
            if op.possible and (not op.ok or op.result[index]["success"]):
                acks[message] = (op, op.ok)
    deliveries = [
        Delivery(op, messages, *acks.get(messages[-1], (None, False)))
        for op in successful(ops, "pop")
        for messages in group_by(op.result, lambda message: message.partition).values()
    ]
    return group_by(deliveries, lambda delivery: delivery.messages[0].partition)


def check_cursor(deliveries: list[Delivery]) -> None:
    acked = Maximum(((each.ack.end, each.messages[-1].offset) for each in deliveries if each.acked), -1)
    maybe_acked = Maximum(((each.ack.start, each.messages[-1].offset) for each in deliveries if each.ack), -1)
    finished: set[int] = set()
    for each in deliveries:
        offsets = [message.offset for message in each.messages]
        require(offsets == list(range(offsets[0], offsets[0] + len(offsets))), "a pop has a gap", each)
        require(offsets[0] > acked.before(each.pop.start), "a message was delivered after its ack", each)
        require(offsets[0] <= maybe_acked.before(each.pop.end) + 1, "a pop skipped a message", each)
        if each.acked:
            require(finished.isdisjoint(offsets), "a message was acked twice", each)
            finished.update(offsets)


def check_exclusive(deliveries: list[Delivery]) -> None:
    """Two leases overlap if each was granted before the other can have ended."""
    ordered = sorted(deliveries, key=lambda each: each.pop.end)
    for index, first in enumerate(ordered):
        for second in itertools.takewhile(
            lambda each: each.pop.end < first.held_until, itertools.islice(ordered, index + 1, None)
        ):
            require(first.pop.end >= second.held_until, "two leases overlap", first, second)


class LeaseQueue(Workload):
    progress_kinds = ("push", "pop", "ack")

    def is_progress(self, op: Op) -> bool:
        return op.ok and (op.kind != "ack" or op.result[0]["success"])

    def step(self, client: Client) -> None:
        partition = client.random.choice(self.partitions)
        if client.random.random() < 0.6:
            push(client, (self.name, partition), client.new_id(), pad=client.random.randbytes(300).hex())
            return
        pinned = client.random.random() < 0.3
        more = client.random.choice(("", "&wait=true&timeout=300")) + ("" if pinned else "&partitions=3")
        popped = pop(client, self.name, client.random.randint(1, 8), partition if pinned else None, more)
        if popped.ok and client.random.random() > 0.03:  # the other leases expire
            ack(client, popped.result)

    def consume(self, client: Client) -> bool:
        popped = pop(client, self.name, 100, more="&partitions=20")
        if popped.ok:
            ack(client, popped.result)
        return popped.ok

    def drain(self, client: Client) -> None:
        drain_queue(client, self.name, self.consume)

    def stored_ids(self) -> dict[str, list[str]]:
        """The ids of each partition by offset."""
        logs = self.agreed("logs")
        check_writes(self.ops, logs)
        return {partition: [record.id for record in records] for (_, partition), records in logs.items()}

    def check(self) -> None:
        deliveries = deliveries_of(self.ops)
        for partition, ids in self.stored_ids().items():
            own = deliveries.get(partition, [])
            for message in (message for each in own for message in each.messages):
                require(ids[message.offset : message.offset + 1] == [message.id], "an offset had two values", message)
            check_cursor(own)
            if self.steady_clocks:
                check_exclusive(own)
            settled = {message.offset for each in own if each.ack for message in each.messages}
            require(len(settled) == len(ids), "a message was never consumed", partition, set(range(len(ids))) - settled)


class Retention(LeaseQueue):
    """Consumed messages are removed, so the deliveries take the place of the final logs."""

    queue_options: ClassVar[dict] = {
        "retentionEnabled": True,
        "completedRetentionSeconds": 2,
        "dedupWindowSeconds": 1,
        "retentionSeconds": 0,
        "readBeyondRetention": False,
    }

    @property
    def lake_queues(self) -> list[str]:
        return []

    def bounds(self, client: Client) -> dict[str, tuple[int, int]]:
        """(log start, high watermark) of each partition."""
        found = {}
        for partitions in itertools.batched(self.partitions, 100):
            body = {"entries": [fetch_entry((self.name, partition), 0, 1) for partition in partitions]}
            for partition, entry in zip(partitions, client.query("/api/v1/fetch", body)["entries"], strict=True):
                if entry.get("error") != "UNKNOWN_TOPIC_OR_PARTITION":
                    found[partition] = (entry["logStartOffset"], entry["highWatermark"])
        return found

    def read_final(self, client: Client) -> dict:
        return {
            "bounds": wait_until(
                lambda: self.bounds(client),
                lambda bounds: all(start >= high for start, high in bounds.values()),
                interval=0.3,
            )
        }

    def stored_ids(self) -> dict[str, list[str]]:
        bounds = self.agreed("bounds")
        require(all(start <= high for start, high in bounds.values()), "a log starts above its high watermark", bounds)
        require(any(start > 0 for start, _ in bounds.values()), "retention removed nothing", bounds)
        delivered = {
            (message.partition, message.offset): message.id
            for op in successful(self.ops, "pop")
            for message in op.result
        }
        ids = {
            partition: [delivered.get((partition, offset)) for offset in range(bounds.get(partition, (0, 0))[1])]
            for partition in self.partitions
        }
        require(all(None not in each for each in ids.values()), "a message was never consumed", ids)
        check_writes(
            self.ops,
            {(self.name, partition): [Record(each, {"id": each}) for each in ids[partition]] for partition in ids},
        )
        return ids
