"""W3, W3b, W3c and W4: registers, counters, claims and batches in the key/value store."""

import bisect
import dataclasses
import itertools

from campaign.client import Client
from campaign.history import Maximum, Op, group_by, of_kind, require, successful
from campaign.porcupine import check_linearizable, step
from campaign.workloads.base import Workload

ABSENT = ""


def get(namespace: str, key: str) -> dict:
    return {"op": "get", "ns": namespace, "key": key}


def put(namespace: str, key: str, value: str, **more) -> dict:
    return {"op": "put", "ns": namespace, "key": key, "value": value, "forever": True, **more}


def increment(namespace: str, key: str) -> dict:
    return {"op": "incr", "ns": namespace, "key": key, "delta": 1, "forever": True}


class KvWorkload(Workload):
    """Every written value is unique. An operation has the arguments `group` (of keys that are checked together),
    `writes`, and `expects` if the writes are conditional. Its result has `reads` and `applied`."""

    @property
    def queues(self) -> list[str]:
        return []

    def is_progress(self, op: Op) -> bool:
        return op.ok and (op.result["applied"] or not op.args["writes"])

    def run(
        self, client: Client, kind: str, group: str, operations: list[dict], expects: dict[str, str] | None = None
    ) -> Op:
        def parse(response: dict) -> dict:
            results = response["results"]
            client.memory.update(
                {each["key"]: (each.get("value") or ABSENT, each.get("version", 0)) for each in results}
            )
            return {
                "reads": {each["key"]: each.get("value") or ABSENT for each in results if not each.get("applied")},
                "applied": any(each.get("applied") for each in results),
            }

        writes = {each["key"]: each["value"] for each in operations if "value" in each}
        return client.call(
            kind, "/api/v1/kv", {"operations": operations}, parse, group=group, writes=writes, expects=expects or {}
        )

    def groups(self) -> dict[str, list[str]]:
        return {
            group: sorted({key for op in ops for key in op.args["writes"]})
            for group, ops in group_by(self.ops, lambda op: op.args["group"]).items()
        }

    def read_final(self, client: Client) -> dict:
        """The final reads are part of the history."""
        for group, keys in self.groups().items():
            for key in keys:
                attempts = (self.run(client, "get", group, [get(self.name, key)]) for _ in range(20))
                require(any(op.ok for op in attempts), "a final read failed", client.ops[-1])
        return {}

    def check(self) -> None:
        seen = {pair for op in self.ops if op.ok for pair in op.result["reads"].items()}
        histories: dict[str, list[dict]] = {}
        for op in self.ops:
            if model_step := kv_step(op, seen):
                histories.setdefault(op.args["group"], []).append(model_step)
        check_linearizable("kv", histories)


def kv_step(op: Op, seen: set[tuple[str, str]]) -> dict | None:
    """A write with an unknown outcome happened if one of its values was read. Otherwise the history
    is valid without it."""
    writes, expects = op.args["writes"], op.args["expects"]
    if not op.ok:
        return step(op, reads=expects, writes=writes) if op.possible and not seen.isdisjoint(writes.items()) else None
    if op.result["applied"]:
        return step(op, reads={**op.result["reads"], **expects}, writes=writes)
    require(
        not writes or (expects and op.result["reads"] != expects), "a write was refused although its condition held", op
    )
    return step(op, reads=op.result["reads"], writes={})


class Register(KvWorkload):
    progress_kinds = ("get", "put", "cas")

    def step(self, client: Client) -> None:
        key, kind = client.random.choice(self.partitions), client.random.choice(("get", "get", "put", "cas"))
        if kind == "put":
            self.run(client, kind, key, [put(self.name, key, client.new_id())])
        elif self.run(client, "get", key, [get(self.name, key)]).ok and kind == "cas":
            value, version = client.memory[key]
            self.run(client, kind, key, [put(self.name, key, client.new_id(), expect=version)], {key: value})


@dataclasses.dataclass
class Claim(KvWorkload):
    """Each key is claimed by four attempts in a row, which come from different clients."""

    attempts: itertools.count = dataclasses.field(default_factory=itertools.count, repr=False)

    progress_kinds = ("claim", "get")

    def step(self, client: Client) -> None:
        key = f"k{next(self.attempts) // 4}"
        self.run(client, "claim", key, [{**put(self.name, key, client.new_id()), "op": "putIfAbsent"}], {key: ABSENT})
        self.run(client, "get", key, [get(self.name, key)])


class Batches(KvWorkload):
    """A batch stays within a group of five keys. It is strictly serializable if it is linearizable
    on the whole group."""

    progress_kinds = ("batch", "snapshot")

    def step(self, client: Client) -> None:
        group = client.random.choice(self.partitions[:2])
        keys = client.random.sample([f"{group}-{n}" for n in range(5)], client.random.randint(2, 5))
        written = client.random.randint(0, len(keys) - 1)
        operations = [put(self.name, key, client.new_id()) for key in keys[:written]] + [
            get(self.name, key) for key in keys[written:]
        ]
        client.random.shuffle(operations)
        self.run(client, "batch" if written else "snapshot", group, operations)


def read_counter(client: Client, namespace: str, key: str) -> Op:
    return client.call(
        "count", "/api/v1/kv", [get(namespace, key)], lambda response: response["results"][0].get("value", 0), key=key
    )


def read_counters(client: Client, namespace: str, keys: list[str]) -> dict[str, int]:
    return {key: client.query("/api/v1/kv", [get(namespace, key)])["results"][0].get("value", 0) for key in keys}


def check_counter(increments: list[Op], reads: list[Op]) -> None:
    """A read lies between the increments that had completed and those that may have begun, and no
    later read is lower."""
    completed = sorted(op.end for op in increments if op.ok)
    begun = sorted(op.start for op in increments if op.possible)
    seen = Maximum(((op.end, op.result) for op in reads), 0)
    for op in reads:
        low, high = bisect.bisect_left(completed, op.start), bisect.bisect_left(begun, op.end)
        require(low <= op.result <= high, "a counter is out of bounds", (low, high), op)
        require(op.result >= seen.before(op.start), "a counter went back", op)


class Counter(Workload):
    progress_kinds = ("increment", "count")

    @property
    def queues(self) -> list[str]:
        return []

    def step(self, client: Client) -> None:
        key = client.random.choice(self.partitions[:2])
        if client.random.random() < 0.5:
            client.call(
                "increment",
                "/api/v1/kv",
                [increment(self.name, key)],
                lambda response: response["results"][0]["value"],
                key=key,
            )
        else:
            read_counter(client, self.name, key)

    def read_final(self, client: Client) -> dict:
        return {"counters": read_counters(client, self.name, self.partitions[:2])}

    def check(self) -> None:
        by_key = group_by(self.ops, lambda op: op.args["key"])
        for key, value in self.agreed("counters").items():
            ops = by_key.get(key, [])
            increments = of_kind(ops, "increment")
            check_counter(increments, successful(ops, "count", "increment"))
            results = [op.result for op in increments if op.ok]
            require(len(set(results)) == len(results), "two increments returned the same value", key)
            require(
                max(results, default=0) <= value <= sum(op.possible for op in increments),
                "a counter is out of bounds",
                key,
                value,
            )
