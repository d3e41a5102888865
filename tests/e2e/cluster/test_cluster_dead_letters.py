"""The records that dead letters keep, on the nodes of a cluster."""

import pytest

from expired_messages import SETTINGS, dead_letter_and_expire, dead_letter_rows
from waiting import wait_until


@pytest.mark.full
def test_a_snapshot_has_the_messages_of_dead_letters(make_cluster):
    cluster = make_cluster(1, **SETTINGS, QUEEN_RAFT_LOG_KEEP="1").start()
    failed = dead_letter_and_expire(cluster[1], encryptionEnabled=True)
    node = cluster.add_node()
    assert node.exits == [75]
    assert dead_letter_rows(node) == failed


@pytest.mark.full
def test_a_redrive_continues_under_the_next_leader(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.push([{"queue": "q", "payload": number} for number in range(60)])
    leader.ack_all(leader.pop("q", batch=60), status="dlq")
    path = "/api/v1/redrives/" + follower.post("/api/v1/redrives", {"queue": "q", "rate": 30}).json()["id"]
    assert wait_until(lambda: follower.get(path).json()["redriven"]) < 60
    leader.kill9()
    job = wait_until(lambda: follower.get(path).json(), lambda body: body.get("state") == "completed")
    assert job["redriven"] == 60
    assert job["total"] == 60
    assert [message["data"] for message in follower.pop("q", batch=100)["messages"]] == list(range(60))
