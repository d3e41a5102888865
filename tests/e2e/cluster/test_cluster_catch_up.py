"""How a node that was away catches up, from the log or from a snapshot, and how every node reclaims its files."""

import contextlib
import os
import shutil
import signal
import time

import pytest

import kv_ops
from campaign.faults import SNAPSHOT_CRASH_POINTS
from ledger import Ledger, elect
from replicas import SHORT_HOLD, check_replicas_equal, write_entries, write_until_purged
from waiting import wait_until


@pytest.mark.full
def test_a_follower_catches_up_from_the_log_after_all_others_restarted(make_cluster):
    """The entries are in no cache any more, so the leader rebuilds them from its queue logs. Only
    the hold keeps them."""
    cluster = make_cluster(QUEEN_RAFT_LOG_KEEP="16", QUEEN_RAFT_SEGMENT_BYTES="16384").start()
    leader, other, away = cluster.roles()
    first, second = Ledger("first"), Ledger("second")
    first.push(leader, 5)
    away.kill9()
    for _ in range(20):
        first.push(leader)
        second.push(other)
    leader.push([{"queue": queue, "partition": "p", "payload": "x" * 5000} for queue in ("third", "fourth")])
    write_entries(leader, 50)
    for node in (leader, other):
        assert node.terminate() == 0
    leader.spawn()
    other.start()
    first.push(other, 5)
    away.start()
    for ledger in (first, second):
        ledger.check(cluster)
    assert away.fetch_all("fourth", "p")[0]["payload"] == "x" * 5000
    assert away.snapshots_loaded == 0
    check_replicas_equal(cluster)


def leave_behind(cluster, ledger: Ledger):
    """Returns a stopped follower that needs a snapshot."""
    leader, _, away = cluster.roles()
    ledger.push(leader, 5)
    away.kill9()
    ledger.push(leader, 20)
    kv_ops.one(leader, kv_ops.put("k", "in the snapshot"))
    write_until_purged(cluster, leader.raft()["commit"])
    return away


@pytest.mark.long
def test_a_follower_away_beyond_the_hold_loads_one_snapshot_and_can_lead(make_cluster):
    cluster = make_cluster(**SHORT_HOLD, QUEEN_RAFT_SEGMENT_BYTES="16384").start()
    ledger = Ledger()
    away = leave_behind(cluster, ledger)
    with ledger.pushing(cluster.leader()):
        away.spawn()
        cluster.wait_applied()
    ledger.check(cluster)
    assert away.exits == [75]
    elect(cluster, away)
    assert kv_ops.one(away, kv_ops.get("k"))["value"] == "in the snapshot"
    ledger.push(away, 5)
    ledger.check(cluster)
    check_replicas_equal(cluster)


@pytest.mark.sample(1)
@pytest.mark.parametrize("point", SNAPSHOT_CRASH_POINTS)
def test_a_crash_while_a_snapshot_is_loaded_is_repaired_at_the_next_start(make_cluster, point):
    cluster = make_cluster(1).start()
    ledger = Ledger()
    ledger.push(cluster[1], 20)
    node = cluster.new_node().spawn(QUEEN_RAFT_JOIN="true", QUEEN_TEST_FAULTS=point)
    cluster.change_members("POST", "/learners", {"id": node.id, "raft": node.raft_address, "http": node.http_address})
    assert node.wait_exit() == -signal.SIGKILL
    ledger.push(cluster[1], 5)
    node.spawn(QUEEN_RAFT_JOIN="true")
    ledger.check(cluster)
    check_replicas_equal(cluster)


def test_a_new_node_takes_the_log_layout_of_the_snapshot(make_cluster):
    cluster = make_cluster(1, QUEEN_QLOG_SHARDS="3").start()
    ledgers = [Ledger(f"q{n}") for n in range(5)]
    for ledger in ledgers:
        ledger.push(cluster[1], 2)
    node = cluster.add_node(QUEEN_QLOG_SHARDS="0")
    for ledger in ledgers:
        ledger.push(node)
        ledger.check(cluster)
    assert (node.directory / "qlog/SHARDS").read_text() == "3\n"


def message_bytes(node) -> int:
    total = 0
    for path in node.directory.glob("qlog/*/*.qlog"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def test_a_follower_stores_payloads_as_the_leader_compressed_them(make_cluster):
    cluster = make_cluster(1).start()
    node = cluster.add_learner(cluster.new_node(QUEEN_RAFT_QLOG_ZSTD_LEVEL="0"))
    cluster[1].push([{"queue": "q", "partition": "p", "payload": "x" * 1_000_000}])
    cluster.wait_applied()
    assert node.fetch_all("q", "p")[0]["payload"] == "x" * 1_000_000
    assert not any(b"x" * 1000 in path.read_bytes() for path in node.directory.glob("qlog/*/*.qlog"))


RECLAIMING = {
    "QUEEN_RAFT_LOG_KEEP": "16",
    "QUEEN_RAFT_SEGMENT_BYTES": "65536",
    "RETENTION_INTERVAL": "100",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
    "QUEEN_RAFT_QLOG_PREALLOC_KB": "0",
    "QUEEN_QLOG_SEAL_AGE_S": "1",
}
EXPIRED_BYTES = 40 * 50_000


def log_start(node) -> int:
    return node.post("/api/v1/fetch", {"entries": [{"queue": "q", "partition": "p", "offset": 40}]}).json()["entries"][
        0
    ]["logStartOffset"]


def push_and_let_expire(node) -> None:
    node.post(
        "/api/v1/configure",
        {"queue": "q", "options": {"retentionEnabled": True, "retentionSeconds": 1, "dedupWindowSeconds": 1}},
    )
    for _ in range(40):
        node.push([{"queue": "q", "partition": "p", "payload": os.urandom(50_000).hex()}])
    wait_until(lambda: log_start(node) == 40, interval=0.1)


def wait_reclaimed(node) -> None:
    wait_until(lambda: message_bytes(node), lambda size: size < EXPIRED_BYTES / 4, interval=0.2, explain=node.log_tail)


@pytest.mark.full
def test_retention_reclaims_files_on_every_node_once_all_have_the_entries(make_cluster):
    cluster = make_cluster(**RECLAIMING).start()
    leader, _, away = cluster.roles()
    away.kill9()
    push_and_let_expire(leader)
    time.sleep(4)  # for a checkpoint and a compaction, which must not happen yet
    assert all(message_bytes(node) > EXPIRED_BYTES for node in cluster.running()), (
        "the absent follower needs the expired messages"
    )
    away.start()
    for node in cluster:
        wait_reclaimed(node)
        assert log_start(node) == 40
    assert away.snapshots_loaded == 0


def test_a_node_whose_checkpoint_is_gone_refuses_to_replay_reclaimed_logs(make_cluster):
    [node] = make_cluster(1, **RECLAIMING).start()
    push_and_let_expire(node)
    wait_reclaimed(node)
    assert node.terminate() == 0
    shutil.rmtree(node.directory / "store")
    assert node.spawn().wait_exit() == 1
    assert "FATAL" in node.log().splitlines()[-1]


def test_a_node_whose_log_lacks_an_applied_entry_refuses_to_start(make_cluster):
    [node] = make_cluster(1).start()
    Ledger().push(node, 20)
    assert node.terminate() == 0
    path = max(node.directory.glob("qlog/*/*.qlog"), key=lambda path: len(path.read_bytes().rstrip(b"\0")))
    os.truncate(path, len(path.read_bytes().rstrip(b"\0")) // 2)
    assert node.spawn().wait_exit() == 1
    assert "FATAL" in node.log().splitlines()[-1]
