"""Looks into the data directories of a cluster."""

import json
import subprocess

from cluster import Cluster, Node
from crash_load import HttpClient
from harness import QUEENCTL
from waiting import wait_until

# With these, a node that is away for a few seconds needs a snapshot.
SHORT_HOLD = {"QUEEN_RAFT_PURGE_HOLD_S": "5", "QUEEN_RAFT_LOG_KEEP": "16"}
# The rows of the table `meta` that describe a node's own files.
NODE_LOCAL = (
    "durable_index",
    "qlog_durable_index",
    "qlog_tail/",
    "qlog_files/",
    "qlog_layout",
    "journal",
    "rows/",
    "store_format",
)


def purged_index(node: Node) -> int:
    path = node.directory / "raft/purged.json"
    return json.loads(path.read_text())["purged"] if path.exists() else 0


def write_entries(node: Node, count: int) -> None:
    client = HttpClient(node.port)
    for _ in range(count):
        client.call("POST", "/api/v1/kv", '[{"op":"incr","ns":"filler","key":"entries","delta":1,"forever":true}]')


def write_until_purged(cluster: Cluster, index: int) -> None:
    """Appends entries until no running node can send entry `index` any more."""

    def write_some() -> int:
        write_entries(cluster.leader(), 10)
        return min(purged_index(node) for node in cluster.running())

    wait_until(write_some, lambda purged: purged > index, seconds=120, interval=0.1, explain=cluster.log_tails)


def replicated_rows(node: Node, group: int) -> dict[tuple[str, str], object]:
    """The rows of a stopped node's checkpoint that must be the same on every node."""
    directory = node.directory / f"groups/g{group}" if group else node.directory
    done = subprocess.run([QUEENCTL, "data", "dump", "--json", "--payloads", directory], capture_output=True, text=True)
    assert done.returncode == 0, (
        node,
        done.stderr,
        [line for line in done.stdout.splitlines() if '"damage"' in line][:5],
    )
    lines = (json.loads(line) for line in done.stdout.splitlines() if line.startswith('{"line":"row"'))
    return {
        (line["keyspace"], json.dumps(line["key"])): line["row"]
        for line in lines
        if not (line["keyspace"] == "meta" and any(f'"{name}' in json.dumps(line["key"]) for name in NODE_LOCAL))
    }


def applied_index_of(rows: dict[tuple[str, str], object]) -> object:
    return next(row for (table, key), row in rows.items() if table == "meta" and '"applied_index"' in key)


def stop_at_one_index(cluster: Cluster, group: int) -> dict[Node, dict]:
    """Kills the running nodes when their checkpoints are at the same entry, and returns their rows. The
    cluster must be idle."""
    nodes = cluster.running(group)

    def indexes() -> set[int]:
        statuses = [wait_until(lambda: node.get("/api/v1/raft/status", group=group or None)).json() for node in nodes]
        return {status[field] for status in statuses for field in ("lastLogIndex", "appliedIndex", "durableIndex")}

    for _ in range(5):  # the leader may append an entry of its own at any moment
        wait_until(indexes, lambda found: len(found) == 1, interval=0.1, explain=cluster.log_tails)
        for node in nodes:
            node.kill9()
        rows = {node: replicated_rows(node, group) for node in nodes}
        if all(applied_index_of(each) == applied_index_of(rows[nodes[0]]) for each in rows.values()):
            return rows
        for node in nodes:
            node.spawn()
        for node in nodes:
            node.wait_ready()
    raise AssertionError("the nodes never stopped at the same index")


def differences(rows: dict[Node, dict]) -> list[tuple]:
    (first, expected), *others = rows.items()
    return [
        (key, first, expected.get(key), node, found.get(key))
        for node, found in others
        for key in sorted(expected.keys() | found.keys())
        if expected.get(key) != found.get(key)
    ]


def check_replicas_equal(cluster: Cluster, upgraded: bool = False, group: int = 0) -> None:
    """Stops the nodes of the group. At one index all must have the same rows, and each directory must pass
    `queenctl data verify`."""
    rows = stop_at_one_index(cluster, group)
    if upgraded:  # each version computes the chain in its own way, and each node changed version at another entry
        for each in rows.values():
            del each["meta", json.dumps({"name": "digest_chain"})]
    assert not differences(rows), differences(rows)[:5]
    for node in rows:
        done = subprocess.run([QUEENCTL, "data", "verify", node.directory], capture_output=True, text=True)
        assert done.returncode == 0, (node, done.stdout, done.stderr)
