"""Backups of a node whose writers, retention, compaction and checkpoints keep running."""

import os

import pytest

from backups import COMPACTING, Load, back_up, held_backups, incompressible, queenctl, restore, spawn_queenctl
from harness import Broker
from waiting import wait_until


def check_restored(archive, acknowledged) -> None:
    restored = Broker(archive.with_suffix(""), **COMPACTING)
    restore(archive, restored)
    try:
        acknowledged.check(restored.start())
        assert restored.terminate() == 0
    finally:
        restored.close()
    queenctl("data", "verify", restored.directory)


def log_inodes(node) -> set[int]:
    return {
        entry.inode()
        for log in node.directory.glob("qlog/q*")
        for entry in os.scandir(log)
        if entry.name.endswith(".qlog")
    }


def wait_for_compaction(node) -> None:
    """Waits until a log file that exists now has been replaced or removed."""
    before = log_inodes(node)
    wait_until(lambda: before - log_inodes(node), explain=node.log_tail)


@pytest.mark.parametrize("count", [3, pytest.param(20, marks=pytest.mark.full)])
def test_every_backup_has_what_was_acknowledged_before_it_began(make_broker, work, count):
    node = make_broker(**COMPACTING).start()
    taken = []
    with Load(node) as load:
        for number in range(count):
            if number % 4 == 0:
                wait_for_compaction(node)
            acknowledged = load.so_far()
            taken.append((back_up(node, work / f"backup{number}.tar"), acknowledged))
    assert held_backups(node) == []
    for archive, acknowledged in taken:
        check_restored(archive, acknowledged)


@pytest.mark.full
@pytest.mark.parametrize("shards", ["0", "1"], ids=["a log per queue", "a shared log"])
def test_compaction_and_deletion_go_on_while_a_backup_is_read(make_broker, work, shards):
    node = make_broker(**{**COMPACTING, "QUEEN_QLOG_SHARDS": shards}).start()
    doomed = [incompressible(500_000) for _ in range(6)]
    for payload in doomed:
        node.push([{"queue": "doomed", "partition": "p", "payload": payload}])
    with Load(node) as load:
        acknowledged = load.so_far()
        backup = spawn_queenctl("backup", "-", "--server", node.url(""), bufsize=0)
        first = backup.stdout.read(1)  # the rest does not fit into the pipe, so the client now waits
        assert node.session.delete(node.url("/api/v1/resources/queues/doomed")).ok
        [held] = held_backups(node)
        wait_until(
            lambda: any(file.stat().st_nlink == 1 and file.stat().st_size > 300_000 for file in held.rglob("*.qlog"))
        )
        rest, errors = backup.communicate(timeout=60)
    assert backup.returncode == 0, errors
    (work / "slow.tar").write_bytes(first + rest)
    restored = make_broker("restored")
    restore(work / "slow.tar", restored)
    acknowledged.check(restored.start())
    assert [record["payload"] for record in restored.fetch_all("doomed", "p")] == doomed
