"""What workloads have in common: their interface, pushes and pops, and the check of pushes against the final logs."""

import dataclasses
import json
import time
from collections.abc import Callable
from typing import ClassVar, NamedTuple

from campaign.client import Client
from campaign.history import Maximum, Op, agreed, group_by, require
from column_tables import typed_rows, without_empty
from waiting import wait_until

GROUP = "workers"
LEASE_SECONDS = 3
PROGRESS_MIN = 5
DRAIN_SECONDS = 120
FILL_SECONDS = 180

Place = tuple[str, str]  # queue, partition


class Record(NamedTuple):
    id: str
    payload: dict


class Message(NamedTuple):
    partition: str
    offset: int
    id: str
    partition_id: str
    lease: str


Logs = dict[Place, list[Record]]


@dataclasses.dataclass
class Workload:
    """`step` runs on many threads while faults are injected. After they end, `drain` and
    `read_final` run on each node."""

    name: str  # also the name of its queue or key namespace
    partition_count: int = 6
    steady_clocks: bool = True  # false if wall clocks jump, so that nothing can be said about when a lease ends
    # With placement, by node: the (start, end) of the times in which one replica served all its requests and
    # had its earlier writes.
    steady_routes: dict[int, list[tuple[float, float]]] | None = dataclasses.field(default=None, repr=False)
    ops: list[Op] = dataclasses.field(default_factory=list, repr=False)
    final: dict[int, dict] = dataclasses.field(default_factory=dict, repr=False)  # by node

    progress_kinds = ()  # the kinds of operations that must succeed
    queue_options: ClassVar[dict] = {}

    @property
    def partitions(self) -> list[str]:
        return [f"p{n}" for n in range(self.partition_count)]

    @property
    def queues(self) -> list[str]:
        return [self.name]

    @property
    def lake_queues(self) -> list[str]:
        return self.queues

    def set_up(self, client: Client, options: dict) -> None:
        for queue in self.queues:
            client.query(
                "/api/v1/configure",
                {"queue": queue, "options": {"leaseTime": LEASE_SECONDS, **options, **self.queue_options}},
            )

    def step(self, client: Client) -> None:
        raise NotImplementedError

    def leave(self, client: Client) -> None:
        """Closes what the client's steps have opened."""

    def drain(self, client: Client) -> None:
        """Completes the work that the steps left."""

    def close(self) -> None:
        """Stops the servers that `set_up` has started."""

    def read_final(self, client: Client) -> dict:
        return {"logs": read_logs(client, self.queues, self.partitions)}

    def check(self) -> None:
        """Raises Violation unless the history and the final state satisfy the workload's rules."""
        raise NotImplementedError

    def check_tables(self, reader) -> None:
        """Checks its Iceberg tables, if the scenario has them."""
        for queue in self.lake_queues:
            expected = sorted(
                (partition, offset, *record)
                for (name, partition), log in self.agreed("logs").items()
                if name == queue
                for offset, record in enumerate(log)
            )
            rows = wait_until(
                lambda: reader.rows(queue, ["partition", "offset", "transaction_id", "payload"]),
                lambda found: len(found) >= len(expected),
                interval=1,
            )
            require(
                [(*row, json.loads(payload)) for *row, payload in rows] == expected,
                "the table differs from the log",
                queue,
            )

    def check_columns(self, reader) -> None:
        """Checks the automatic columns of its tables, once these have all rows."""
        for queue in self.lake_queues:
            # Until maintenance has replaced a column by its successor, the table has both.
            wait_until(
                lambda: rows_that_differ_from_their_payloads(reader.arrow(queue))[:3],
                lambda differing: not differing,
                seconds=FILL_SECONDS,
                interval=3,
                explain=lambda: f"table {queue}",
            )

    def agreed(self, part: str) -> dict:
        return agreed({node: final[part] for node, final in self.final.items()}, f"the {part} of {self.name}")

    def is_progress(self, op: Op) -> bool:
        return op.ok

    def lacking_progress(self, since: float, count: int) -> list[str]:
        """The kinds of operations of which fewer than `count` began after `since` and succeeded."""
        done = group_by((op for op in list(self.ops) if op.start > since and self.is_progress(op)), lambda op: op.kind)
        return [kind for kind in self.progress_kinds if len(done.get(kind, [])) < count]

    def check_progress(self, since: float) -> None:
        lacking = self.lacking_progress(since, PROGRESS_MIN)
        require(not lacking, "too little progress", self.name, lacking)


def rows_that_differ_from_their_payloads(table) -> list[tuple[dict, dict]]:
    """Returns the typed columns and the payload of each such row of an Arrow table."""
    ordered = table.sort_by([("partition", "ascending"), ("offset", "ascending")])
    payloads = (without_empty(json.loads(text)) for text in ordered["payload"].to_pylist())
    return [(row, payload) for row, payload in zip(typed_rows(ordered), payloads, strict=True) if row != payload]


def item(place: Place, message_id: str, **payload) -> dict:
    return {
        "queue": place[0],
        "partition": place[1],
        "transactionId": message_id,
        "payload": {"id": message_id, **payload},
    }


def push(client: Client, place: Place, message_id: str, **payload) -> Op:
    """The result is the item's: its `status` and `offset`."""

    def parse(results: list[dict]) -> dict | None:
        return (
            {key: results[0][key] for key in ("status", "offset")}
            if results[0]["status"] in ("queued", "duplicate")
            else None
        )

    return client.call(
        "push", "/api/v1/push", {"items": [item(place, message_id, **payload)]}, parse, records=[(place, message_id)]
    )


def if_committed(response: dict) -> dict | None:
    return {} if response["success"] else None


def pop(
    client: Client, queue: str, batch: int = 1, partition: str | None = None, more: str = "", group: str = GROUP
) -> Op:
    """The result is a list of Message."""

    def parse(response: dict) -> list[Message] | None:
        for message in response["messages"]:
            require(message["data"]["id"] == message["transactionId"], "a message has another's payload", message)
        return [
            Message(m["partition"], m["offset"], m["transactionId"], m["partitionId"], m["leaseId"])
            for m in response["messages"]
        ] or None

    pinned = f"/partition/{partition}" if partition else ""
    return client.call(
        "pop",
        f"/api/v1/pop/queue/{queue}{pinned}?consumerGroup={group}&subscriptionMode=all&batch={batch}{more}",
        None,
        parse,
    )


def ack(client: Client, messages: list[Message], status: str = "completed") -> Op:
    """The result has `success` and `dlq` for each message."""
    items = [
        {"transactionId": m.id, "partitionId": m.partition_id, "leaseId": m.lease, "status": status} for m in messages
    ]
    return client.call(
        "ack",
        "/api/v1/ack/batch",
        {"consumerGroup": GROUP, "acknowledgments": items},
        lambda results: [{"success": each["success"], "dlq": each.get("dlq", False)} for each in results],
        messages=messages,
        status=status,
    )


def drain_queue(client: Client, queue: str, consume: Callable[[Client], bool]) -> None:
    """Calls `consume`, which returns whether it got a message, until the node reports none pending or leased."""
    # The backlog of a pipeline grows with the length of the run.
    deadline = time.monotonic() + DRAIN_SECONDS + len(client.ops) / 100
    while True:
        if not consume(client):
            depth = client.query(f"/api/v1/resources/queues/{queue}/depth?group={GROUP}")
            if depth["pending"] == depth["processing"] == 0:
                return
            time.sleep(0.1)
        require(time.monotonic() < deadline, "the queue does not drain", queue, client.ops[-3:])


def fetch_entry(place: Place, offset: int, max_bytes: int = 1 << 22) -> dict:
    return {"queue": place[0], "partition": place[1], "offset": offset, "maxBytes": max_bytes}


def read_log(client: Client, place: Place) -> list[Record]:
    records: list[Record] = []
    while True:
        entry = client.query("/api/v1/fetch", {"entries": [fetch_entry(place, len(records))]})["entries"][0]
        if entry.get("error") == "UNKNOWN_TOPIC_OR_PARTITION":
            return records
        require("error" not in entry, "a final read failed", place, entry)
        for record in entry["records"]:
            require(record["offset"] == len(records), "a final read has a gap", place, record)
            records.append(Record(record["transactionId"], record["payload"]))
        if len(records) >= entry["highWatermark"]:
            return records
        require(entry["records"], "a final read is empty below the high watermark", place, entry)


def read_logs(client: Client, queues: list[str], partitions: list[str]) -> Logs:
    return {(queue, partition): read_log(client, (queue, partition)) for queue in queues for partition in partitions}


def offsets_of(logs: Logs) -> dict[tuple[Place, str], int]:
    offsets: dict[tuple[Place, str], int] = {}
    for place, records in logs.items():
        for offset, record in enumerate(records):
            require((place, record.id) not in offsets, "a message is stored twice", place, record)
            require(record.payload["id"] == record.id, "a message has another's payload", place, record)
            offsets[place, record.id] = offset
    return offsets


def check_writes(ops: list[Op], logs: Logs) -> None:
    """Checks the operations that have `records`, each with ids of its own, against the final logs."""
    offsets = offsets_of(logs)
    writes = [op for op in ops if "records" in op.args]
    sent = {record for op in writes for record in op.args["records"]}
    require(offsets.keys() <= sent, "a message was never sent", offsets.keys() - sent)
    for op in writes:
        stored = [record in offsets for record in op.args["records"]]
        require(all(stored) or not op.ok, "an acknowledged write is lost", op)
        require(not any(stored) or op.possible, "a failed write is stored", op)
        require(all(stored) or not any(stored), "a transaction is stored in part", op)
        if op.ok and op.kind == "push":
            require(
                op.result == {"status": "queued", "offset": offsets[op.args["records"][0]]},
                "a push reported another result",
                op,
            )
    placed = [(record[0], offsets[record], op) for op in writes for record in op.args["records"] if record in offsets]
    for entries in group_by(placed, lambda entry: entry[0]).values():
        completed = Maximum(((op.done_by, offset) for _, offset, op in entries), -1)
        for _, offset, op in entries:
            require(offset > completed.before(op.start), "a write is ordered before one that had completed", op)
