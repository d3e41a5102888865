"""`queen --join`: a node becomes a member without another command, and returns by itself after it has lost its disk."""

import time

import pytest

from cluster import peer_list
from ledger import SHORT_DEADLINES, Ledger, try_push, wait_log
from ports import free_port
from recovery import (
    TOKEN,
    aside_copies,
    history_of,
    operator,
    outer_address,
    refusal_of,
    wait_set_aside,
    wait_stored,
    wait_voters,
)
from test_cluster_groups import GROUPS, push_everywhere
from test_cluster_groups import wait_stored as wait_stored_in_all_groups
from test_placement_moves import ONE_GROUP
from waiting import wait_until


def members_of(node) -> dict[int, str]:
    """The peer address of each member."""
    return {member["nodeId"]: member["raft"] for member in node.membership()["members"]}


def assert_stay_learners(cluster, learners: list[int]) -> None:
    cluster.wait_applied()
    time.sleep(2)  # a learner that has caught up would have been promoted by then
    assert cluster.leader().membership()["learners"] == learners


def grow_to_three(cluster):
    """The founder's peer list names only itself, and the others know only the founder."""
    founder = cluster[1].start()
    for _ in range(2):
        cluster.new_joiner(founder).start()
    wait_voters(cluster, [1, 2, 3])
    return cluster


@pytest.mark.long
def test_two_nodes_that_join_at_once_get_different_ids_and_vote_without_a_supervisor(make_cluster):
    cluster, ledger = make_cluster(1, **TOKEN).start(), Ledger()
    founder = cluster[1]
    ledger.push(founder, 5)

    joiners = [cluster.new_joiner(founder) for _ in range(2)]
    for node in joiners:
        node.spawn()
    wait_voters(cluster, [1, 2, 3])
    assert sorted(members_of(founder).values()) == sorted(node.raft_address for node in cluster)
    assert [node.exits for node in joiners] == [[], []]

    founder.kill9()
    ledger.push(joiners[0], 5)
    ledger.check(cluster)


@pytest.mark.full
def test_learners_are_promoted_only_to_reach_an_odd_number_of_voters(make_cluster):
    cluster = make_cluster(**TOKEN).start()
    cluster.join()
    assert_stay_learners(cluster, [4])

    cluster.join()
    wait_voters(cluster, [1, 2, 3, 4, 5])

    spare = cluster.join()
    assert_stay_learners(cluster, [6])
    operator(spare)("cluster", "remove", 2, "--yes")
    cluster[2].kill9()
    wait_voters(cluster.running(), [1, 3, 4, 5, 6])


@pytest.mark.full
@pytest.mark.parametrize("layout", [{}, ONE_GROUP], ids=["plain", "placed"])
def test_standbys_stay_learners(make_cluster, layout):
    cluster, ledger = make_cluster(**TOKEN, **layout).start(), Ledger()
    standbys = [cluster.join(QUEEN_RAFT_STANDBY="true") for _ in range(2)]
    ledger.push(standbys[0], 3)
    wait_stored(standbys, ledger.names)
    assert_stay_learners(cluster, [4, 5])


@pytest.mark.full
def test_a_joiner_that_is_made_a_standby_afterwards_is_not_promoted(make_cluster):
    cluster = make_cluster(**TOKEN).start()
    standby = cluster.join()
    standby.restart(QUEEN_RAFT_STANDBY="true")
    last = standby.raft()["commit"]
    wait_until(lambda: standby.raft()["commit"] > last)  # the entry that takes its claim to a vote
    cluster.join()
    assert_stay_learners(cluster, [4, 5])


@pytest.mark.full
def test_the_id_of_a_removed_node_is_never_assigned_again(make_cluster):
    cluster = make_cluster(**TOKEN).start()
    removed = cluster.join()
    cluster.remove(removed)
    removed.kill9()
    for node in cluster.running():  # the next leader has to know of the id too
        node.restart()

    new = cluster.join()
    assert members_of(new) == {node.id: node.raft_address for node in cluster.others(removed)}

    # At its old address, the removed node is a new member.
    removed.wipe()
    assert members_of(removed.start())[6] == removed.raft_address


@pytest.mark.full
def test_a_joiner_takes_the_fixed_settings_of_the_cluster_and_keeps_them(make_cluster):
    cluster = make_cluster(1, QUEEN_QLOG_SHARDS="3", **GROUPS, **TOKEN).start()
    founder = cluster[1]
    push_everywhere(founder, "before")

    joiner = cluster.join()
    wait_stored_in_all_groups([joiner], ["before"])
    assert joiner.exits == []

    # A member needs no other to learn its settings again.
    for node in cluster:
        node.kill9()
    wait_until(joiner.spawn().raft, lambda state: len(state.get("groups", [])) == 3, explain=joiner.log_tail)
    push_everywhere(founder.start(), "after")
    wait_stored_in_all_groups([joiner.wait_ready()], ["before", "after"])
    assert list(members_of(founder)) == [1, 2]


@pytest.mark.full
def test_with_placement_a_joiner_gets_replicas_and_one_command_removes_a_node(make_cluster):
    cluster, ledger = make_cluster(placed=True, QUEEN_RAFT_GROUPS="4", **TOKEN).start(), Ledger()
    leaving = cluster[1]
    ledger.push(leaving, 5)

    joiner = cluster.join()
    wait_until(lambda: [node["replicas"] for node in cluster.wait_settled()["nodes"]] == [3, 3, 3, 3])
    assert joiner.exits == []

    with ledger.pushing(joiner, pause=0.1):
        operator(joiner)("cluster", "remove", leaving.id, "--yes")
    leaving.kill9()
    wait_voters(cluster.running(), [2, 3, 4])
    wait_until(lambda: [node["replicas"] for node in cluster.wait_settled()["nodes"]] == [4, 4, 4])
    wait_stored(cluster.running(), ledger.names)


@pytest.mark.full
def test_a_joiner_waits_for_a_cluster_that_is_down_and_never_founds_one(make_cluster):
    cluster = make_cluster(**TOKEN).start()
    history = history_of(cluster[1])
    for node in cluster:
        node.kill9()

    joiner = cluster.new_joiner(cluster[1], cluster[2]).spawn()
    wait_until(cluster[2].spawn().raft)  # it responds, but has no leader
    time.sleep(3)  # a lone founder would wait for two election timeouts
    assert not joiner.is_ready()

    cluster[3].spawn()
    assert history_of(joiner.wait_ready()) == history


@pytest.mark.full
def test_a_joiner_that_is_killed_after_its_admission_keeps_its_id(make_cluster):
    cluster = make_cluster(**TOKEN).start()
    joiner = cluster.new_joiner(cluster[1]).spawn()
    wait_until(lambda: joiner.id in members_of(cluster[1]), interval=0.01)
    joiner.restart()
    assert members_of(joiner) == {node.id: node.raft_address for node in cluster}


# ---- refusals ----


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "settings, reason",
    [
        pytest.param({"QUEEN_RAFT_TOKEN": "the token of another cluster"}, "QUEEN_RAFT_TOKEN", id="token"),
        pytest.param({"QUEEN_RAFT_NODE_ID": "1"}, "node 1", id="id_of_a_member"),
        pytest.param({"QUEEN_QLOG_SHARDS": "7"}, "QUEEN_QLOG_SHARDS", id="shards"),
        pytest.param({"QUEEN_RAFT_GROUPS": "2"}, "QUEEN_RAFT_GROUPS", id="groups"),
    ],
)
def test_a_refused_joiner_exits_with_the_reason_and_is_no_member(make_cluster, settings, reason):
    cluster = make_cluster(1, **TOKEN).start()
    founder = cluster[1]
    assert reason in refusal_of(cluster.new_joiner(founder, **settings))
    assert members_of(founder) == {1: founder.raft_address}


@pytest.mark.full
def test_a_node_with_the_data_of_another_cluster_is_refused_and_disturbs_neither(make_cluster):
    cluster, other = make_cluster(1, **TOKEN).start(), make_cluster(1, **TOKEN).start()
    ours, theirs = Ledger(), Ledger()
    ours.push(cluster[1], 2)
    theirs.push(other[1], 5)
    assert other[1].terminate() == 0

    joiner = cluster.new_joiner(cluster[1])
    assert str(other[1].directory) in refusal_of(joiner, QUEEN_RAFT_DIR=str(other[1].directory))
    assert list(members_of(cluster[1])) == [1]
    ours.push(cluster[1])
    theirs.check(other.start())


@pytest.mark.full
def test_a_joiner_with_a_wrong_address_is_told_how_to_change_it(make_cluster):
    cluster = make_cluster(1, **TOKEN).start()
    founder, wrong = cluster[1], f"127.0.0.1:{free_port()}"
    joiner = cluster.new_joiner(founder)
    joiner.spawn(QUEEN_RAFT_ADVERTISE=f"{wrong}/{joiner.http_address}")
    wait_until(joiner.raft, lambda state: wrong in state.get("problemText", ""), explain=joiner.log_tail)
    joiner.kill9()

    refusal = refusal_of(joiner, QUEEN_RAFT_ADVERTISE=f"{joiner.raft_address}/{joiner.http_address}")
    assert "remove" in refusal

    operator(founder)("cluster", "remove", 2, "--yes")
    joiner.wipe()
    assert members_of(joiner.start()) == {1: founder.raft_address, 3: joiner.raft_address}


@pytest.mark.full
def test_without_a_token_a_node_can_join_only_from_loopback(make_cluster):
    address, cluster = outer_address(), make_cluster(1)
    founder = cluster[1].start(QUEEN_RAFT_LISTEN=f"0.0.0.0:{cluster[1].raft_port}")
    joiner = cluster.new_joiner(founder)
    assert "QUEEN_RAFT_TOKEN" in refusal_of(joiner, QUEEN_RAFT_JOIN_ADDR=f"{address}:{founder.raft_port}")
    assert list(members_of(founder)) == [1]
    assert list(members_of(joiner.start())) == [1, 2]


# ---- a lost disk ----


@pytest.mark.full
@pytest.mark.parametrize("partitioned", [False, True], ids=["connected", "partitioned"])
@pytest.mark.parametrize("origin", ["one_founder", "three_founders", "one_founder_placed"])
def test_each_node_in_turn_is_wiped_and_rejoins_with_its_old_command_line(make_cluster, origin, partitioned):
    layout = ONE_GROUP if origin.endswith("placed") else {}
    cluster = make_cluster(3 if origin == "three_founders" else 1, proxied=True, **TOKEN, **SHORT_DEADLINES, **layout)
    if origin != "three_founders":
        grow_to_three(cluster)
    cluster.start()
    ledger, history = Ledger(), history_of(cluster[1])

    for wiped in cluster:
        with ledger.pushing(cluster.others(wiped)[0], pause=0.1):
            wiped.wipe()
            if partitioned:
                cluster.isolate(wiped)
            wiped.spawn()
            if partitioned:
                time.sleep(4)  # a lone founder waits for two election timeouts, and then founds a cluster
                cluster.heal(drop=True)
            wait_until(lambda: wiped.is_ready() and history_of(wiped) == history, explain=cluster.log_tails)
        wait_voters(cluster, [1, 2, 3])
        wait_stored(cluster, ledger.names)
        if layout:
            cluster.wait_settled()

    assert members_of(cluster[1]) == {node.id: node.raft_address for node in cluster}
    assert not any(aside_copies(node) or "two_histories" in node.log() for node in cluster.others(cluster[1]))


@pytest.mark.full
def test_a_wiped_founder_that_accepted_writes_behind_a_partition_sets_them_aside_and_reports_them(make_cluster):
    cluster, ledger = grow_to_three(make_cluster(1, proxied=True, **TOKEN)), Ledger()
    founder, *others = cluster
    ledger.push(founder, 5)
    founder.wipe()
    cluster.isolate(founder)
    assert try_push(founder.start(), "behind the partition", "q").status_code == 201

    ledger.push(others[0])
    term = cluster.leader(others).raft()["term"]
    with ledger.pushing(others[0], pause=0.05):
        ledger.failures.clear()
        cluster.heal(drop=True)
        [name] = wait_set_aside(founder)
        wait_voters(cluster, [1, 2, 3])
    assert not ledger.failures
    assert cluster.leader().raft()["term"] == term

    wait_stored(cluster, ledger.names)
    assert founder.files_with("aside", "behind the partition")
    wait_log(founder, "founder_gives_way")
    assert "copy_set_aside" in [warning["code"] for warning in founder.get("/health").json()["warnings"]]
    assert name in operator(others[0])("cluster", "discard").stdout


@pytest.mark.full
def test_a_wiped_founder_that_has_been_given_join_founds_nothing(make_cluster):
    cluster, ledger = grow_to_three(make_cluster(1, **TOKEN)), Ledger()
    founder, *others = cluster
    assert founder.settings["QUEEN_RAFT_PEERS"] == peer_list([founder])
    founder.settings["QUEEN_RAFT_JOIN_ADDR"] = ",".join(node.raft_address for node in others)
    ledger.push(founder.restart(), 5)
    cluster.wait_applied()

    for node in others:
        node.kill9()
    founder.wipe()
    founder.spawn()
    time.sleep(4)  # without --join it would found after two election timeouts
    assert not founder.is_ready()

    cluster.start()
    wait_stored(cluster, ledger.names)
    assert list(members_of(founder)) == [1, 2, 3]
    assert aside_copies(founder) == []
