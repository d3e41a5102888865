"""`queenctl data verify` on the directory of a cluster node."""

import json
import signal
import subprocess

from harness import QUEENCTL
from ledger import SHORT_DEADLINES, Ledger, try_push
from waiting import wait_until


def findings(node, severity: str) -> list[str]:
    done = subprocess.run([QUEENCTL, "data", "verify", "--json", node.directory], capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stderr
    return [each["what"] for each in json.loads(done.stdout)["findings"] if each["severity"] == severity]


def test_an_uncommitted_tail_is_a_note_and_a_lost_or_old_state_is_damage(make_cluster):
    cluster = make_cluster(**SHORT_DEADLINES).start()
    leader, *followers = cluster.roles()
    Ledger().push(leader)
    for node in followers:
        node.kill9()
    assert try_push(leader).json()["code"] == "timeout"
    leader.kill9()
    assert findings(leader, "damage") == []
    assert any("entries follow the checkpoint" in text for text in findings(leader, "note"))

    fresh = cluster.new_node(QUEEN_RAFT_JOIN="true").spawn()
    wait_until(fresh.raft)
    (leader.directory / "raft/state.json").write_bytes((fresh.directory / "raft/state.json").read_bytes())
    [damage] = findings(leader, "damage")
    assert "it has term 0" in damage
    (leader.directory / "raft/state.json").unlink()
    [damage] = findings(leader, "damage")
    assert "the file is missing" in damage


def test_a_pending_snapshot_is_checked_in_place_of_the_data_that_it_replaces(make_cluster):
    cluster = make_cluster(1).start()
    Ledger().push(cluster[1], 3)
    node = cluster.new_node().spawn(QUEEN_RAFT_JOIN="true", QUEEN_TEST_FAULTS="snapshot.old_removed")
    cluster.change_members("POST", "/learners", {"id": node.id, "raft": node.raft_address, "http": node.http_address})
    assert node.wait_exit() == -signal.SIGKILL
    assert findings(node, "damage") == []
    assert any("the next boot replaces store/ and qlog/" in text for text in findings(node, "note"))
    next(node.directory.glob("snapshots/recv-*/qlog/*/*.qlog")).unlink()
    assert any("cannot be installed" in text for text in findings(node, "damage"))
