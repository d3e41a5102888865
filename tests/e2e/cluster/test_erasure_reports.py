"""A member's report of a purge counts only for the data directory that made it."""

import time

import pytest

from backups import BACKUPS
from cluster import SNAPSHOT_EXIT
from erasures import erase, erasure_path, files_of, populate, wait_erasure


@pytest.mark.full
def test_the_report_of_a_former_directory_gives_no_receipt(make_cluster):
    cluster = make_cluster(QUEEN_RAFT_DURABLE_EVERY_MS="100").start()
    leader, slow, returning = cluster.roles()
    rewrite = "Node {.id} has to rewrite its files.".format
    populate(leader, "cust-7")
    held = slow.post(BACKUPS, {}).json()["id"]
    erase(leader, "cust-7")
    wait_erasure(leader, "cust-7", lambda erasure: erasure["waitingFor"] == [rewrite(slow)])

    cluster.remove(returning)
    returning.wipe()
    returning.spawn(QUEEN_RAFT_JOIN="true").release()  # it gets a snapshot, and is not restarted to withdraw its report
    cluster.change_members(
        "POST", "/learners", {"id": returning.id, "raft": returning.raft_address, "http": returning.http_address}
    )
    assert returning.wait_exit() == SNAPSHOT_EXIT
    assert slow.session.delete(slow.url(f"{BACKUPS}/{held}")).ok
    wait_erasure(leader, "cust-7", lambda erasure: rewrite(slow) not in erasure["waitingFor"])
    time.sleep(2.5)  # the leader compares the reports every second
    waiting = leader.get(erasure_path("cust-7")).json()
    assert waiting["state"] == "running"
    assert waiting["waitingFor"] == [rewrite(returning)]

    returning.start(QUEEN_RAFT_JOIN="true")
    wait_erasure(leader, "cust-7")
    assert [files_of(node, "cust-7") for node in cluster] == [[], [], []]
