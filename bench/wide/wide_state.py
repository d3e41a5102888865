"""The scenarios of `scripts/bench wide` for KV, locks, timers and the state of streams."""

import itertools
from collections.abc import Iterable, Iterator

from wide_support import BATCH, PAGE, READ, WRITE, Figure, Floor, Json, Node, Scenario, expect, order

DAY_MS = 86_400_000
RIPE_WINDOWS = 10


def run_all(node: Node, path: str, operations: Iterable[Json]) -> None:
    for some in itertools.batched(operations, 250, strict=False):
        node.send("POST", path, {"operations": some})


def many_keys(node: Node, keys: int) -> Iterator[Figure]:
    def put(number: int) -> Json:
        return {"op": "put", "ns": "n", "key": f"k{number}", "value": order(number), "ttlSeconds": 3600}

    def take_lock() -> None:
        lock = {"name": "nightly", "owner": "bench"}
        [taken] = node.post("/api/v1/locks", [{**lock, "op": "acquire", "ttlSeconds": 60}])["results"]
        node.post("/api/v1/locks", [{"name": "nightly", "op": "release", "token": taken["token"]}])

    run_all(node, "/api/v1/kv", map(put, range(keys)))
    page = {"op": "getPrefix", "ns": "n", "prefix": "k", "limit": BATCH}

    yield Figure("Get a key", READ, node.read_cost("/api/v1/kv/n/k7"))
    yield Figure("Put a key", WRITE, node.repeated(lambda: run_all(node, "/api/v1/kv", [put(7)])))
    yield Figure("A page of keys", PAGE, node.repeated(lambda: run_all(node, "/api/v1/kv", [page])))
    yield Figure("List namespaces", READ, node.read_cost("/api/v1/resources/kv/namespaces"))
    listing = {"namespace": "n", "limit": BATCH}
    yield Figure("Browse keys", PAGE, node.post_cost("/api/v1/resources/kv/list", listing))
    yield Figure("List one queue beside them", READ, node.read_cost("/api/v1/resources/queues"))
    yield Figure("Take and release a lock", {Floor.WRITE: 2}, node.repeated(take_lock))


def many_timers(node: Node, timers: int) -> Iterator[Figure]:
    def schedule(number: int) -> Json:
        key = f"t{number}"
        return {"op": "schedule", "queue": "q", "timerKey": key, "txn": key, "delayMs": DAY_MS, "payload": "e30="}

    run_all(node, "/api/v1/timers", map(schedule, range(timers)))

    yield Figure("Move a timer", WRITE, node.repeated(lambda: run_all(node, "/api/v1/timers", [schedule(7)])))
    yield Figure("Get a timer", READ, node.read_cost("/api/v1/timers/q/t7"))
    yield Figure("A page of timers", PAGE, node.read_cost(f"/api/v1/timers/q?limit={BATCH}"))


def stream_windows(node: Node, keys: int) -> Iterator[Figure]:
    node.push([("p", order(0))])
    query = node.post("/streams/v1/queries", {"name": "totals", "source_queue": "q", "config_hash": "v1"})
    place = {"query_id": query["query_id"], "partition_id": node.pop(options="&autoAck=true")[0]["partitionId"]}

    for some in itertools.batched(range(keys), 1000, strict=False):
        windows = [{"key": f"k{n * 7919 % keys}", "value": {"windowEnd": n, "total": n % 97}} for n in some]
        expect(node.post("/streams/v1/cycle", {**place, "state_ops": windows})["success"], "a cycle has failed")

    def read_ripe() -> None:
        ripe = node.post("/streams/v1/state/get", {**place, "ripe_at_or_before": RIPE_WINDOWS - 1})
        expect(len(ripe["rows"]) == RIPE_WINDOWS, "ripe windows are missing")

    floor = {Floor.REQUEST: 1, Floor.MESSAGE: RIPE_WINDOWS}
    yield Figure("Read ten ripe windows of a stream", floor, node.repeated(read_ripe))


SCENARIOS = {
    "kv": Scenario(many_keys, 10_000, "keys"),
    "timers": Scenario(many_timers, 10_000, "timers"),
    "streams": Scenario(stream_windows, 2000, "keys"),
}
