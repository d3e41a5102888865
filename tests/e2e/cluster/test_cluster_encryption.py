"""Encryption on three nodes: forwarded commands, key rotation, and a node with the wrong key."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from campaign.runner import wait_for_lake
from envelopes import key_id, stored_envelopes
from harness import data_keys, lines_of
from queue_ops import dead_letters, stored_payloads
from sink_settings import FAST
from test_encryption import KEY, MARK, OTHER, assert_nowhere, payload, push_marked, set_encryption
from test_encryption_keys import KEYS, PUSH, assert_key_missing, set_state
from waiting import wait_until


def restart(cluster, node, key, old_keys=""):
    assert node.terminate() == 0
    node.start(QUEEN_ENCRYPTION_KEY=key, QUEEN_ENCRYPTION_OLD_KEYS=old_keys)
    cluster.wait_applied()


@pytest.mark.full
def test_a_key_is_rotated_by_rolling_restarts_and_no_node_stores_plaintext(make_cluster):
    cluster = make_cluster(QUEEN_ENCRYPTION_KEY=KEY).start()
    follower = cluster.followers()[0]
    set_encryption(follower, "vault")
    push_marked(follower, "vault", 0)
    follower.ack_all(follower.pop("vault", "p"), status="dlq")
    replayed = follower.post(f"/api/v1/dlq/{dead_letters(follower)[0]['id']}/replay", {"queue": "open"})
    assert replayed.json()["result"] == "moved", replayed.text

    sent = [payload(0)]
    for keys in ((KEY, OTHER), (OTHER, KEY)):
        for restarted in cluster:
            restart(cluster, restarted, *keys)
            for node in cluster:
                push_marked(node, "vault", len(sent))
                sent.append(payload(len(sent)))
            cluster.wait_applied()
            assert all(stored_payloads(node, "vault") == sent for node in cluster)
    assert {key["keyId"] for key in follower.get(KEYS).json()["keys"]} == {key_id(KEY), key_id(OTHER)}
    for node in cluster:
        node.kill9()
        assert_nowhere(node, MARK)
        assert any(key_id(OTHER).encode() in envelope for envelope in stored_envelopes(node))


def test_a_node_with_the_wrong_key_stays_a_member_and_serves_only_plain_queues(make_cluster):
    """No payload has been encrypted when the node gets the wrong key."""
    cluster = make_cluster(QUEEN_ENCRYPTION_KEY=KEY).start()
    leader, wrong, _ = cluster.roles()
    wait_until(lambda: leader.get(KEYS).json()["keys"])
    set_encryption(leader, "vault")
    restart(cluster, wrong, OTHER)
    assert_key_missing(wrong.post("/api/v1/push", PUSH), key_id(KEY))
    assert key_id(KEY) in wrong.get("/health").text
    assert "encryption_key" not in leader.get("/health").text
    push_marked(leader, "vault", 1)
    assert_key_missing(wrong.get("/api/v1/pop/queue/vault"), key_id(KEY))
    assert leader.pop("vault")["messages"][0]["data"] == payload(1)
    push_marked(wrong, "open", 2)
    assert wrong.pop("open")["messages"][0]["data"] == payload(2)


def test_a_lost_key_is_recorded_in_every_raft_group(make_cluster):
    node = make_cluster(1, QUEEN_ENCRYPTION_KEY=OTHER, QUEEN_RAFT_GROUPS="2").start()[1]
    set_state(node, key_id(KEY), "lost")
    for group in (0, 1):
        assert {"keyId": key_id(KEY), "state": "lost"} in node.get(KEYS, group=group).json()["keys"]


@pytest.mark.full
def test_the_sink_of_a_node_with_the_wrong_key_leaves_the_queue_to_the_others(make_cluster, bucket):
    cluster = make_cluster(QUEEN_ENCRYPTION_KEY=KEY).start()
    leader, wrong, right = cluster.roles()
    set_encryption(leader, "vault")
    push_marked(leader, "vault", 1, 2)
    sink = bucket.settings("vault", **FAST)
    wrong.restart(QUEEN_ENCRYPTION_KEY=OTHER, **sink).wait_sink("vault", lambda row: row["state"] == "failed")
    right.restart(**sink)
    wait_for_lake(bucket, 2, cluster.log_tails)
    lines = [line for key in data_keys(bucket.keys()) for line in lines_of(bucket.get(key))]
    assert len(lines) == 2
    assert all(MARK in line for line in lines)


@pytest.mark.full
def test_only_one_of_two_keys_is_recorded_in_a_race(make_cluster):
    """The leader has no key. Both pushes wait behind a slow sync, so that the two followers learn at once
    that they need a key."""
    cluster = make_cluster(QUEEN_TEST_FSYNC_DELAY_MS="200").start()
    leader, *racers = cluster.roles()
    for node, key in zip(racers, (KEY, OTHER)):
        restart(cluster, node, key)
    set_encryption(leader, "vault")
    cluster.wait_applied()
    with ThreadPoolExecutor() as pool:
        pool.submit(push_marked, leader, "open", 0)
        time.sleep(0.05)
        responses = list(pool.map(lambda node: node.post("/api/v1/push", PUSH), racers))
    [recorded] = leader.get(KEYS).json()["keys"]
    won, lost = responses if recorded["keyId"] == key_id(KEY) else responses[::-1]
    assert won.status_code == 201, won.text
    assert_key_missing(lost, recorded["keyId"])
