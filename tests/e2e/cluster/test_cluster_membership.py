"""Adding, removing and replacing nodes through the membership routes, and the members that a recovery leaves out."""

import concurrent.futures

import pytest

from api_errors import status_and_code
from ledger import SHORT_DEADLINES, Ledger, wait_problem
from recovery import recover_alone, wait_set_aside, wait_voters
from replicas import check_replicas_equal
from waiting import wait_until


@pytest.mark.long
def test_a_node_is_replaced_under_load(cluster):
    leader, writing, replaced = cluster.roles()
    ledger = Ledger()
    with ledger.pushing(writing):
        assert replaced.id not in cluster.remove(replaced)["voters"]
        replaced.wipe()
        replaced.spawn(QUEEN_RAFT_JOIN="true")
        wait_problem(replaced, "joining")
        cluster.add_learner(replaced)
        assert cluster.leader().membership()["learners"] == [replaced.id]
        assert replaced.raft()["role"] == "learner"
        assert cluster.promote(replaced)["voters"] == [1, 2, 3]
    assert replaced.exits == [75]
    leader.kill9()
    ledger.push(replaced, 3)  # the new node is part of the majority
    ledger.check(cluster.start())
    check_replicas_equal(cluster)


@pytest.mark.full
def test_a_node_with_only_a_longer_peer_list_waits_to_be_added(cluster):
    """As when `replicas` of the Helm chart is raised: the new pod has no setting for joining, and the other pods
    restart with its peer list."""
    ledger = Ledger()
    ledger.push(cluster[1], 3)
    founders = list(cluster)

    added = cluster.new_node().spawn()
    wait_problem(added, "joining")
    cluster.add_learner(added)
    assert cluster.promote(added)["voters"] == [1, 2, 3, 4]

    for node in founders:
        node.restart(QUEEN_RAFT_PEERS=added.settings["QUEEN_RAFT_PEERS"])
    ledger.push(added, 3)
    ledger.check(cluster)


@pytest.mark.sample(1)
@pytest.mark.parametrize("role", [0, 1], ids=["asked-on-the-leader", "asked-on-a-follower"])
def test_removing_the_leader_moves_leadership_first(cluster, role):
    nodes = cluster.roles()
    leader, *others = nodes
    response = nodes[role].change_members("DELETE", f"/members/{leader.id}")
    assert response.status_code == 200, response.text
    new = cluster.leader(others)
    assert new.membership()["voters"] == [node.id for node in others]
    wait_problem(leader, "removed")
    leader.kill9()
    ledger = Ledger()
    ledger.push(others[0], 3)
    ledger.check(cluster)


@pytest.mark.full
def test_a_second_change_is_refused_while_one_is_in_flight(make_cluster):
    """The first cannot commit while the links are cut. The long election timeout keeps the leader
    in place meanwhile."""
    cluster = make_cluster(proxied=True, QUEEN_RAFT_ELECTION_MS="5000").start()
    leader, *followers = cluster.roles()
    cluster.wait_applied()
    cluster.cut([leader], followers)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        calls = [pool.submit(leader.change_members, "DELETE", f"/members/{node.id}") for node in followers]
        first = next(concurrent.futures.as_completed(calls)).result()
        cluster.heal()
    assert status_and_code(first) == (409, "in_flight")
    assert sorted(call.result().status_code for call in calls) == [200, 409]
    assert len(cluster.leader().membership()["voters"]) == 2


def test_a_change_that_would_leave_no_live_majority_writes_nothing(cluster):
    leader, _, down = cluster.roles()
    down.kill9()
    wait_until(lambda: not cluster.leader().membership()["members"][down.id - 1]["live"], interval=0.2)
    leader = cluster.leader()
    last = leader.get("/api/v1/raft/status").json()["lastLogIndex"]
    assert status_and_code(leader.change_members("PUT", "/voters", {"voters": [leader.id, down.id]})) == (
        409,
        "no_quorum",
    )
    assert leader.membership()["voters"] == [1, 2, 3]
    assert leader.get("/api/v1/raft/status").json()["lastLogIndex"] == last


def test_invalid_changes_are_refused(make_cluster):
    cluster = make_cluster(1).start()
    node, absent = cluster[1], cluster.new_node()
    addresses = {"raft": absent.raft_address, "http": absent.http_address}
    assert status_and_code(node.change_members("DELETE", "/members/1")) == (409, "last_voter")
    assert status_and_code(node.change_members("POST", "/promote", {"ids": [7]})) == (409, "not_a_member")
    assert status_and_code(node.change_members("POST", "/learners", {"id": 2, **addresses}))[1] == "learner_unreachable"
    assert status_and_code(node.change_members("POST", "/learners", {"id": 0, **addresses})) == (400, "bad_request")
    members = node.membership()
    assert members["voters"] == [1]
    assert members["learners"] == []


@pytest.mark.full
def test_a_member_that_returns_after_a_recovery_does_not_disturb_it(make_cluster):
    cluster = make_cluster(**SHORT_DEADLINES).start()
    survivor, returning, lost = cluster.roles()
    ledger = Ledger()
    ledger.push(survivor, 5)
    cluster.wait_applied()
    for node in cluster:
        node.kill9()
    recover_alone(survivor.spawn())
    assert survivor.membership()["voters"] == [survivor.id]
    ledger.push(survivor, 5)
    term = survivor.raft()["term"]

    returning.spawn()
    wait_set_aside(returning)
    ledger.push(returning.wait_ready())
    ledger.check(cluster)
    raft = survivor.raft()
    assert "problem" not in raft
    assert raft["role"] == "leader"
    assert raft["term"] == term
    assert survivor.membership()["voters"] == [survivor.id], "a second voter would make either failure an outage"

    survivor.restart()
    assert survivor.log().count("UNSAFE RECOVERY") == 1
    lost.wipe()
    lost.spawn()
    wait_voters(cluster, [1, 2, 3])
    survivor.kill9()
    ledger.push(returning)
    ledger.check(cluster)
