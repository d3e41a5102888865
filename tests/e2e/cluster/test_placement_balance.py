"""Swaps, moves by hand, the votes of drained nodes, stalled moves and the default number of groups."""

import itertools
import time

import pytest

from backups import incompressible
from ctl_runner import Ctl
from eviction import metric
from ledger import Ledger
from waiting import wait_until

TENANTS = {"QUEEN_TENANCY_HEADER": "true", "QUEEN_KV_TRUSTED_PROXY": "true"}
MIB = 1 << 20


def nodes_of(group: dict) -> set[int]:
    return {replica["node"] for replica in group["replicas"]}


def advice_of(node) -> list[dict]:
    return node.get("/api/v1/raft/advice").json()["advice"]


@pytest.mark.full
def test_replicas_are_swapped_until_every_node_holds_one_large_group(make_cluster):
    cluster = make_cluster(6, placed=True, QUEEN_RAFT_GROUPS="4", **TENANTS).start()
    assert [node["replicas"] for node in cluster.placement()["nodes"]] == [2] * 6
    pairs = itertools.combinations(cluster.placement()["groups"], 2)
    large = max(pairs, key=lambda pair: len(nodes_of(pair[0]) & nodes_of(pair[1])))
    assert nodes_of(large[0]) & nodes_of(large[1])

    tenants, entry = [cluster.tenant_in(group["group"]) for group in large], cluster[1]
    for number, tenant in itertools.product(range(28), tenants):
        item = {"queue": "q", "partition": "p", "transactionId": str(number), "payload": incompressible(2 * MIB)}
        entry.session.headers["x-queen-tenant"] = tenant
        wait_until(lambda: entry.post("/api/v1/push", {"items": [item]}).status_code == 201, interval=0.2)
    entry.reset_session()

    def is_even(status: dict) -> bool:
        return status["settled"] and all(35 * MIB < node["diskBytes"] < 70 * MIB for node in status["nodes"])

    wait_until(cluster.placement, is_even, seconds=240, interval=0.5)
    settled = cluster.wait_settled()
    assert [node["replicas"] for node in settled["nodes"]] == [2] * 6
    time.sleep(3)  # six runs of the balancer
    assert [nodes_of(group) for group in cluster.placement()["groups"]] == list(map(nodes_of, settled["groups"]))
    for tenant in tenants:
        entry.session.headers["x-queen-tenant"] = tenant
        assert [record["transactionId"] for record in entry.fetch_all("q", "p")] == list(map(str, range(28)))


@pytest.mark.full
def test_a_replica_that_is_moved_by_hand_stays_until_its_group_is_unpinned(make_cluster):
    cluster, ledger = make_cluster(6, placed=True).start(), Ledger()
    ctl = Ctl(cluster[1].url(""))
    first, second = map(nodes_of, cluster.placement()["groups"])
    assert not first & second
    source, peer, target = min(first), max(first), min(second)

    def refusal(group: int, from_node: int, to_node: int) -> str:
        return ctl.error("cluster", "move", group, "--from", from_node, "--to", to_node)

    assert "from 1 to 2" in refusal(0, source, target)
    assert f"node {target} has no replica of it" in refusal(1, target, source)
    assert f"node {peer} already has a replica" in refusal(1, source, peer)
    assert "node 9 is not in the cluster" in refusal(1, source, 9)

    other_source, other_target = max(second), peer
    with ledger.pushing(cluster[source], pause=0.1):
        ctl("cluster", "move", 2, "--from", other_source, "--to", other_target)
        ctl("cluster", "move", 2, "--from", other_source, "--to", other_target)  # a repetition is no error
        moved = cluster.wait_settled()
    assert nodes_of(moved["groups"][1]) == second - {other_source} | {other_target}
    assert [group["pinned"] for group in moved["groups"]] == [False, True]
    assert [node["replicas"] for node in moved["nodes"]] == [1] * 6, "the other group makes room"

    ctl("cluster", "move", 1, "--from", source, "--to", target)
    uneven = cluster.wait_settled()
    assert sorted(node["replicas"] for node in uneven["nodes"]) == [0, 1, 1, 1, 1, 2]
    assert source not in nodes_of(uneven["groups"][0])

    ctl("cluster", "unpin", 1)
    assert [node["replicas"] for node in cluster.wait_settled()["nodes"]] == [1] * 6
    assert [record["transactionId"] for record in cluster[1].fetch_all(ledger.queue, "p")] == ledger.names


@pytest.mark.full
def test_drained_founders_can_be_stopped_before_their_removal(make_cluster):
    cluster, ledger = make_cluster(placed=True, QUEEN_RAFT_GROUPS="1").start(), Ledger()
    founders = list(cluster)
    ledger.push(founders[0], 3)
    others = [cluster.grow() for _ in founders]
    for node in founders:
        cluster.drain(node)
    for node in founders:
        node.kill9()

    ledger.push(others[0], 3)
    assert others[0].wait_ready().membership()["voters"] == [4, 5, 6]
    unreachable = [each for each in advice_of(others[0]) if each["rule"] == "node_unreachable"]
    assert ["erasures and upgrades wait for it" in each["remedy"] for each in unreachable] == [True] * 3
    for node in founders:
        membership = cluster.remove(node)
    assert (membership["voters"], membership["learners"]) == ([4, 5, 6], [])


@pytest.mark.full
def test_a_move_to_a_node_that_the_groups_leader_cannot_reach_says_so(make_cluster):
    cluster = make_cluster(proxied=True, placed=True).start()
    cluster.grow()
    cluster.wait_settled()

    def group_apart_from_the_directorys_leader() -> int | None:
        leader = cluster.leader()
        return next((n for n in (1, 2) if leader not in (cluster.holders(n)[0], cluster.outsider(n))), None)

    group = wait_until(group_apart_from_the_directorys_leader, interval=0.5)
    observer, (leader, source, _), target = cluster.leader(), cluster.holders(group), cluster.outsider(group)
    stalled = f'queen_placement_move_stalled{{group="{group}"}}'
    assert metric(observer, stalled) == 0

    cluster.partition([leader], [target])
    Ctl(observer.url(""))("cluster", "move", group, "--from", source.id, "--to", target.id)
    entry = wait_until(lambda: cluster.placement(observer)["groups"][group - 1], lambda it: it["blocked"], interval=0.5)
    assert (
        f"its leader, node {leader.id}, gets no response from the new replica on node {target.id}" in entry["blocked"]
    )
    assert target.raft_address in entry["blocked"]
    assert [each["problem"] for each in entry["replicas"] if each["node"] == target.id] == [entry["blocked"]]
    assert [each["error"] for each in advice_of(observer) if each["rule"] == "move_stalled"] == [entry["blocked"]]
    assert metric(observer, stalled) == 1

    cluster.heal()
    assert target.id in nodes_of(cluster.wait_settled()["groups"][group - 1])
    assert metric(observer, stalled) == 0


@pytest.mark.full
def test_a_node_without_a_replica_reports_a_group_whose_nodes_are_down(make_cluster):
    cluster = make_cluster(6, placed=True).start()
    observer, has_leader = cluster.outsider(1), 'queen_placement_has_leader{group="1"}'
    assert metric(observer, has_leader) == 1

    for node in cluster.holders(1):
        node.kill9()
    wait_until(lambda: metric(observer, has_leader) == 0, interval=0.2)
    [advice] = [each for each in advice_of(observer) if each["rule"] == "group_no_leader"]
    assert "queenctl cluster recover" in advice["remedy"]


@pytest.mark.full
@pytest.mark.parametrize("created_with, groups", [(None, 8), ("1", 1)])
def test_the_default_number_of_groups_is_eight_or_that_of_the_directory(make_cluster, created_with, groups):
    cluster, ledger = make_cluster(placed=True), Ledger()
    for node in cluster:
        node.settings["QUEEN_RAFT_GROUPS"] = created_with or ""
    assert len(cluster.start().placement()["groups"]) == groups
    ledger.push(cluster[1], 3)

    for node in cluster:
        node.kill9()
        del node.settings["QUEEN_RAFT_GROUPS"]
    assert len(cluster.start().placement()["groups"]) == groups
    ledger.push(cluster[2], 3)
    assert ("set it to 1 on every node" in cluster[1].log_path.read_text()) == (groups == 1)
