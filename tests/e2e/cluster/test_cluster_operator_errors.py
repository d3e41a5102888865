"""Mistakes of an operator that must not split the cluster."""

import contextlib

import pytest

from api_errors import status_and_code
from cluster import Node, peer_list
from ledger import Ledger, try_push, wait_problem
from ports import free_port
from recovery import wait_set_aside, wait_voters


@pytest.fixture
def grown(make_cluster):
    """Node 1, whose peer list names only itself, and two voters that were added to it."""
    cluster = make_cluster(1).start()
    cluster.promote(*[cluster.add_learner(cluster.new_node()) for _ in range(2)])
    assert cluster[1].settings["QUEEN_RAFT_PEERS"] == peer_list([cluster[1]])
    cluster.wait_applied()
    return cluster


@pytest.mark.full
def test_an_emptied_founder_does_not_serve_a_second_cluster(grown):
    founder = grown[1]
    cluster_id = founder.get("/api/v1/raft/status").json()["clusterId"]
    founder.wipe()
    founder.start(QUEEN_RAFT_ELECTION_MS="10000")  # it listens for two election timeouts before it founds
    assert founder.get("/api/v1/raft/status").json()["clusterId"] == cluster_id
    assert founder.membership()["voters"] == [1, 2, 3]


@pytest.mark.full
def test_a_founder_that_was_emptied_while_the_others_were_down_gives_way_when_they_return(grown):
    founder, *others = grown
    ledger = Ledger()
    ledger.push(founder, 3)
    for node in others:
        node.kill9()
    founder.wipe()
    founder.start()
    assert try_push(founder, "in the second cluster", "q").status_code == 201

    for node in others:
        node.spawn()
    wait_set_aside(founder)
    assert founder.files_with("aside", "in the second cluster")
    wait_voters(grown, [1, 2, 3])
    ledger.push(founder)
    ledger.check(grown)


def test_a_node_on_another_peer_port_names_the_address_of_the_membership(cluster):
    node = cluster.followers()[0]
    node.kill9()
    node.spawn(QUEEN_RAFT_LISTEN=f"127.0.0.1:{free_port()}", QUEEN_RAFT_ELECTION_MS="200", QUEEN_RAFT_HEARTBEAT_MS="20")
    wait_problem(node, "unreachable")
    assert node.raft_address in node.raft()["problemText"]
    assert "problem" not in node.restart().raft()


def test_a_second_process_with_the_id_of_a_member_names_the_id(cluster):
    member = cluster.followers()[0]
    twin = Node(member.id, cluster.directory / "twin", False, QUEEN_RAFT_PEERS=member.settings["QUEEN_RAFT_PEERS"])
    with contextlib.closing(twin.spawn()):
        wait_problem(twin, "founding")
        assert f"no other has QUEEN_RAFT_NODE_ID {member.id}" in twin.raft()["problemText"]


def test_a_change_completes_through_a_node_that_it_removes(cluster):
    _, origin, remaining = cluster.roles()
    response = origin.change_members("PUT", "/voters", {"voters": [remaining.id]})
    assert response.status_code == 200
    assert response.json()["membership"]["voters"] == [remaining.id]
    assert remaining.membership()["voters"] == [remaining.id]
    wait_problem(origin, "removed")
    pushed = origin.post("/api/v1/ephemeral/push", {"queue": "q", "messages": [{"payload": 1}]})
    assert status_and_code(pushed) == (503, "no_leader")
