"""Backups of cluster members, and restores between one node and a cluster."""

import contextlib

import pytest

from backups import COMPACTING, Load, back_up, held_backups, queenctl, restore, spawn_queenctl
from harness import Broker
from queue_ops import stored_ids
from recovery import wait_set_aside, wait_voters
from recovery import wait_stored as wait_stored_ids
from test_cluster_groups import GROUPS, TENANTS, push_everywhere, stored, wait_stored
from waiting import wait_until


def restore_member(archive, node) -> dict:
    return restore(
        archive, node, "--node-id", node.id, "--raft-address", node.raft_address, "--http-address", node.http_address
    )


def push_until_accepted(node, name: str) -> None:
    item = {"queue": "q", "partition": "p", "transactionId": name, "payload": 1}
    wait_until(lambda: node.post("/api/v1/push", {"items": [item]}).status_code == 201, explain=node.log_tail)


def test_one_node_becomes_three_which_survive_their_leader_and_become_one_again(make_cluster, work):
    with contextlib.closing(Broker(work / "single", **COMPACTING).start()) as single, Load(single) as load:
        acknowledged = load.so_far()
        archive = back_up(single, work / "single.tar")
    cluster = make_cluster(1)
    restore_member(archive, cluster[1])
    acknowledged.check(cluster.start()[1])
    cluster.add_node()
    cluster.add_node()
    push_until_accepted(cluster[1], "in the cluster")
    cluster.leader().kill9()
    survivor = cluster.running()[0]
    push_until_accepted(survivor, "after the failover")
    acknowledged.check(survivor)

    with contextlib.closing(Broker(work / "single again")) as again:
        restore(back_up(survivor, work / "cluster.tar"), again)
        acknowledged.check(again.start())
        push_until_accepted(again, "alone")
        again.kill9()
        assert stored_ids(again.start(), "q") == ["in the cluster", "after the failover", "alone"]
        back_up(again, work / "again.tar")
    queenctl("data", "verify", again.directory)
    cluster.close()

    # This log has terms above 0, then term 0, and then a higher term.
    last = make_cluster(1)
    restore_member(work / "again.tar", last[1])
    last.start()
    assert stored_ids(last.add_node(), "q") == ["in the cluster", "after the failover", "alone"]


@pytest.mark.full
def test_a_follower_that_is_behind_catches_up_before_its_backup(make_cluster, work):
    cluster = make_cluster(proxied=True).start()
    leader, follower, other = cluster.roles()
    cluster.cut([leader, other], [follower])
    push_until_accepted(leader, "not on the follower")
    backup = spawn_queenctl("backup", work / "follower.tar", "--server", follower.url(""))
    wait_until(lambda: held_backups(follower) or backup.poll() is not None)
    cluster.heal()
    _, errors = backup.communicate(timeout=120)
    assert backup.returncode == 0, errors
    with contextlib.closing(Broker(work / "restored")) as restored:
        restore(work / "follower.tar", restored)
        assert stored_ids(restored.start(), "q") == ["not on the follower"]


def restore_in_place(cluster, node, work) -> None:
    push_until_accepted(cluster.leader(), "before")
    archive = back_up(cluster.leader(), work / "leader.tar")
    node.wipe()
    restore_member(archive, node)


def test_a_member_restored_in_place_with_a_new_token_and_the_old_cluster_refuse_each_other(make_cluster, work):
    cluster = make_cluster(QUEEN_RAFT_TOKEN="the token of the old cluster").start()
    leader, node, other = cluster.roles()
    restore_in_place(cluster, node, work)
    node.start(QUEEN_RAFT_TOKEN="the token of the new cluster")
    push_until_accepted(node, "new cluster")
    push_until_accepted(leader, "old cluster")
    assert node.membership()["voters"] == [node.id]
    wait_until(lambda: stored_ids(other, "q"), lambda found: found == ["before", "old cluster"])
    assert stored_ids(node, "q") == ["before", "new cluster"]


@pytest.mark.full
def test_a_member_restored_in_place_with_the_old_token_gives_way_to_the_old_cluster(cluster, work):
    leader, node, _ = cluster.roles()
    restore_in_place(cluster, node, work)
    push_until_accepted(leader, "old cluster")
    wait_set_aside(node.spawn())
    wait_voters(cluster, [1, 2, 3])
    wait_stored_ids(cluster, ["before", "old cluster"])


@pytest.mark.full
def test_several_groups_are_restored_with_their_pins(make_cluster, work):
    old = make_cluster(1, **GROUPS).start()
    push_everywhere(old[1], "before")
    archive = back_up(old[1], work / "groups.tar")
    assert list(old[1].directory.rglob("send-*")) == []
    old.close()

    new = make_cluster(1, **GROUPS)
    settings = dict(setting.split("=", 1) for setting in restore_member(archive, new[1])["settings"].split())
    new[1].settings.update(settings)
    assert settings["QUEEN_RAFT_GROUPS"] == "3"
    new.start()
    assert [stored(new[1], tenant) for tenant in TENANTS] == [["before"]] * 3
    added = new.add_learner(new.new_node())
    push_everywhere(new[1], "after")
    wait_until(lambda: added.is_ready() and added.snapshots_loaded)
    wait_stored([added], ["before", "after"])
