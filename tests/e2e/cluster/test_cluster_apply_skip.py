"""QUEEN_RAFT_APPLY_SKIP: a cluster that has stopped at an entry resumes without it."""

import concurrent.futures
import re

import pytest

from harness import new_session
from ledger import Ledger, try_push
from replicas import check_replicas_equal
from waiting import wait_until

FAULT = {"QUEEN_TEST_FAILING_PARTITION": "poison"}


def push_poison(node):
    items = [
        {"queue": "q", "partition": partition, "transactionId": "discarded", "payload": {}}
        for partition in ("p", "poison")
    ]
    return new_session().post(node.url("/api/v1/push"), json={"items": items}, timeout=60)


def wait_failure(node) -> dict:
    return wait_until(lambda: node.raft().get("apply", {}).get("failure"), explain=node.log_tail)


def logged_setting(node) -> str:
    return re.search(r'apply_failed .*QUEEN_RAFT_APPLY_SKIP="?([\w/:]+)', node.log())[1]


def restart_all(cluster, **settings: str) -> None:
    for node in cluster:
        node.close()
    for node in cluster:
        node.spawn(**settings)
    cluster.start()


def assert_refused(node, value: str, text: str) -> None:
    logged = len(node.log())
    assert node.spawn(QUEEN_RAFT_APPLY_SKIP=value).wait_exit() == 1
    assert text in node.log()[logged:]


@pytest.mark.full
def test_the_entry_and_those_planned_on_top_of_it_are_skipped_on_every_node(make_cluster):
    cluster = make_cluster(**FAULT, QUEEN_RAFT_ELECTION_MS="4000").start()
    leader, follower, absent = cluster.roles()
    ledger = Ledger()
    ledger.push(leader, 3)
    absent.kill9()

    def last_index() -> int:
        return leader.get("/api/v1/raft/status").json()["lastLogIndex"]

    # While nothing commits, the second push gets the offset after that of the first.
    follower.pause()
    index = last_index() + 1
    with concurrent.futures.ThreadPoolExecutor() as pool:
        first = pool.submit(push_poison, leader)
        wait_until(lambda: last_index() == index)
        second = pool.submit(try_push, leader, "on-top", "q", new_session())
        wait_until(lambda: last_index() == index + 1)
        follower.resume()
        assert [each.result().json()["code"] for each in (first, second)] == ["outcome_unknown"] * 2
    failure = wait_failure(leader)
    assert failure["index"] == index
    assert failure["class"] == "deterministic"
    setting = logged_setting(leader)
    assert setting == f"{index}:{failure['digest']}"

    leader.kill9()
    assert_refused(leader, f"{index}:0123456789abcdef", f"has the digest {failure['digest']}")
    restart_all(cluster, QUEEN_RAFT_APPLY_SKIP=setting)
    assert "apply_skip_not_in_log" in absent.log()
    ledger.push(absent, 3)
    ledger.check(cluster)
    skipped = {"failure": None, "skipped": [{"index": each, "term": failure["term"]} for each in (index, index + 1)]}
    assert [node.raft()["apply"] for node in cluster] == [skipped] * 3

    # The markers are now in the checkpoints. The setting may stay or go.
    check_replicas_equal(cluster)
    assert_refused(leader, str(index - 1), "has been applied on this node")
    leader.spawn(QUEEN_RAFT_APPLY_SKIP=setting)
    cluster.start()
    assert [node.raft()["apply"] for node in cluster] == [skipped] * 3
    ledger.check(cluster)


def test_a_node_that_applies_the_entry_which_the_others_skipped_stops(make_cluster):
    cluster = make_cluster(**FAULT).start()
    leader, *followers = cluster.roles()
    ledger = Ledger()
    ledger.push(leader)
    assert push_poison(leader).status_code == 503
    setting = logged_setting(leader)
    wait_until(
        lambda: all(
            node.get("/api/v1/raft/status").json()["lastLogIndex"] >= wait_failure(leader)["index"]
            for node in followers
        )
    )
    for node in cluster:
        node.kill9()
    for node in followers:
        node.spawn(QUEEN_RAFT_APPLY_SKIP=setting)
    for node in followers:
        node.wait_ready()
    Ledger("other").push(followers[0])  # independent of the skipped entry
    leader.spawn(QUEEN_TEST_FAILING_PARTITION="")
    assert "base" in wait_failure(leader)["error"]
    ledger.push(followers[1])
    ledger.check(cluster, followers)


def test_an_entry_of_another_group_is_skipped(make_cluster):
    cluster = make_cluster(
        1, **FAULT, QUEEN_RAFT_GROUPS="2", QUEEN_TENANT_GROUPS="00000000-0000-0000-0000-000000000001=1"
    ).start()
    node = cluster[1]
    assert push_poison(node).status_code == 503
    failure = wait_failure(node)
    health = node.get("/health")
    assert health.status_code == 503
    assert failure["group"] == 1
    assert [group["ready"] for group in health.json()["raft"]["groups"]] == [True, False]
    restart_all(cluster, QUEEN_RAFT_APPLY_SKIP=logged_setting(node))
    assert node.raft()["apply"]["skipped"] == [{"group": 1, "index": failure["index"], "term": failure["term"]}]
    Ledger().push(node)
