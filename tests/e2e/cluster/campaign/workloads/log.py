"""W1 and W6: pushes, transactions and fetches by offset."""

import collections
import dataclasses

from campaign.client import Client
from campaign.history import Maximum, Op, group_by, of_kind, require, successful
from campaign.workloads.base import Logs, Workload, check_writes, fetch_entry, if_committed, item, offsets_of, push

# A node that has just started, or that is cut off, may not have applied what the client saw elsewhere.
BEHIND = ("UNKNOWN_TOPIC_OR_PARTITION", "OFFSET_OUT_OF_RANGE")


def parse_fetch(response: dict) -> dict | None:
    entry = response["entries"][0]
    if entry.get("error") in BEHIND:
        return {"high": max(entry.get("highWatermark", 0), 0), "records": [], "behind": True}
    if "closing its replica" in str(entry):
        return None
    require("error" not in entry, "a fetch failed", entry)
    return {
        "high": entry["highWatermark"],
        "records": [(record["offset"], record["transactionId"]) for record in entry["records"]],
    }


class Log(Workload):
    progress_kinds = ("push", "transaction", "fetch")

    @property
    def queues(self) -> list[str]:
        return [f"{self.name}-a", f"{self.name}-b"]

    def is_progress(self, op: Op) -> bool:
        return op.ok and (op.kind != "fetch" or bool(op.result["records"]))

    def step(self, client: Client) -> None:
        places = [
            (client.random.choice(self.queues), client.random.choice(self.partitions))
            for _ in range(client.random.randint(1, 4))
        ]
        choice = client.random.random()
        if choice < 0.45:
            push(
                client,
                places[0],
                client.new_id(),
                pad=client.random.randbytes(client.random.choice((0, 50, 500))).hex(),
            )
        elif choice < 0.65:
            records = [(place, client.new_id()) for place in places]
            body = {"operations": [{"type": "push", "items": [item(*record) for record in records]}]}
            client.call("transaction", "/api/v1/transaction", body, if_committed, records=records)
        else:
            self.fetch(client, places[0])

    def fetch(self, client: Client, place) -> None:
        offset = client.memory.get(place, 0)
        op = client.call(
            "fetch",
            "/api/v1/fetch",
            {"entries": [fetch_entry(place, offset, 1 << 16)]},
            parse_fetch,
            place=place,
            offset=offset,
        )
        if op.ok:
            client.memory[place] = offset + len(op.result["records"])

    def check(self) -> None:
        logs = self.agreed("logs")
        check_writes(self.ops, logs)
        for op in successful(self.ops, "fetch"):
            check_fetch(op, logs)
        check_own_writes_are_read(self.ops, self.steady_fetches(), logs)

    def steady_fetches(self) -> list[Op]:
        """Leaves out those that may have been served by another replica than the node's last write."""
        fetches, steady = successful(self.ops, "fetch"), []
        if self.steady_routes is None:
            return fetches
        for node, spans in self.steady_routes.items():
            until = Maximum(spans, 0)
            own = [op for op in fetches if f"/node{node}/" in op.connection and op.end <= until.before(op.start)]
            require(own, "no fetch of a node had a steady route", node)
            steady += own
        print(f"{len(steady)} of {len(fetches)} fetches must show their node's own writes")
        return steady


def check_fetch(op: Op, logs: Logs) -> None:
    first, records, log = op.args["offset"], op.result["records"], logs[op.args["place"]]
    require(
        [offset for offset, _ in records] == list(range(first, first + len(records))), "a fetch is not contiguous", op
    )
    require(records or first >= op.result["high"], "a fetch is empty below its high watermark", op)
    require(op.result["high"] <= len(log), "a fetch reported offsets that are lost", op)
    require(
        [each for _, each in records] == [record.id for record in log[first : first + len(records)]],
        "an offset had two values",
        op,
    )


def check_own_writes_are_read(ops: list[Op], fetches: list[Op], logs: Logs) -> None:
    """A replica responds to a write only after applying it."""
    offsets = offsets_of(logs)
    written = [(op, record) for op in successful(ops, "push", "transaction") for record in op.args["records"]]
    highest = {
        key: Maximum(((op.end, offsets[record]) for op, record in group), -1)
        for key, group in group_by(written, lambda pair: (pair[0].connection, pair[1][0])).items()
    }
    for op in fetches:
        if own := highest.get((op.connection, op.args["place"])):
            require(op.result["high"] > own.before(op.start), "a node does not show a write that it acknowledged", op)


@dataclasses.dataclass
class Dedup(Workload):
    """The clients, which are on different nodes, send each other's recent ids again."""

    recent: collections.deque = dataclasses.field(default_factory=lambda: collections.deque(maxlen=30), repr=False)

    progress_kinds = ("push",)

    def is_progress(self, op: Op) -> bool:
        return op.ok and op.result["status"] == "duplicate"

    def step(self, client: Client) -> None:
        if unresolved := client.memory.pop("unresolved", None):
            record = unresolved
        elif self.recent and client.random.random() < 0.6:
            record = client.random.choice(list(self.recent))
        else:
            record = ((self.name, client.random.choice(self.partitions)), client.new_id())
            self.recent.append(record)
        if not push(client, *record).ok and client.random.random() < 0.7:
            client.memory["unresolved"] = record

    def check(self) -> None:
        offsets = offsets_of(self.agreed("logs"))
        attempts = group_by((op for op in of_kind(self.ops, "push") if op.possible), lambda op: op.args["records"][0])
        require(offsets.keys() <= attempts.keys(), "a failed write is stored", offsets.keys() - attempts.keys())
        for record, ops in attempts.items():
            done = successful(ops, "push")
            require(not done or record in offsets, "an acknowledged write is lost", done)
            require(all(op.result["offset"] == offsets[record] for op in done), "a push reported another offset", done)
            duplicates = [op for op in done if op.result["status"] == "duplicate"]
            require(len(done) - len(duplicates) <= 1, "an id was queued twice", done)
            first = min((op.start for op in ops if not op.ok or op.result["status"] == "queued"), default=float("inf"))
            require(all(first < op.end for op in duplicates), "the first push of an id was called a duplicate", ops)
