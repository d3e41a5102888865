"""Pauses, the controls for a stuck partition, purges and backoff."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from ctl_runner import Ctl
from queue_ops import pop_as, push_numbered
from waiting import wait_until


def lease_one(node, queue, **params):
    return pop_as(node, queue, **{"leaseSeconds": 3600, **params})


def offset_of(popped):
    return popped["messages"][0]["offset"]


def test_each_control_frees_a_held_partition_and_rejects_the_late_ack(ctl, node, queue):
    push_numbered(node, queue, 30)
    held, where = lease_one(node, queue), (queue, "p", "--cg", "g")
    for control, head in (
        (lambda: ctl("partition", "release", *where), 0),
        (lambda: ctl("partition", "skip", *where, "--offset", 0, "--yes"), 1),
        (lambda: ctl("partition", "dead-letter", *where, "--error", "poison"), 2),
        (lambda: ctl("partition", "seek", *where, "--offset", 29, "--yes"), 29),
    ):
        assert lease_one(node, queue) is None
        control()
        assert node.ack_all(held, "g")[0]["error"] == "invalid or expired lease"
        assert offset_of(held := lease_one(node, queue)) == head
    [dead] = node.get("/api/v1/dlq", queue=queue).json()["messages"]
    assert dead["transactionId"] == "m1"
    assert dead["data"] == 1
    assert dead["errorMessage"] == "poison"
    assert offset_of(lease_one(node, queue, consumerGroup="other")) == 0
    assert "message_skipped" in node.log()


def test_pauses_are_independent_and_survive_a_crash_and_the_last_resume_wakes_a_pop(broker):
    ctl = Ctl(broker.url(""))
    lease_one(broker, "q")
    push_numbered(broker, "q", 1)
    ctl("queue", "pause", "q")
    ctl("cg", "pause", "g", "q")
    ctl("partition", "pause", "q", "p")
    broker.kill9()
    ctl = Ctl(broker.start().url(""))
    pauses = ctl.json("queue", "pauses", "q")["pauses"]
    assert [(each["consumerGroup"], each["partition"]) for each in pauses] == [(None, None), ("g", None), (None, "p")]
    assert ctl.json("queue", "depth", "q", "--cg", "g")["pending"] == 1
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(lease_one, broker, "q", wait="true", timeout=60000)
        wait_until(lambda: 'queen_queue_pauses{queue="q"} 3' in broker.get("/metrics/prometheus").text)
        ctl("partition", "resume", "q", "p")
        ctl("queue", "resume", "q")
        assert lease_one(broker, "q", consumerGroup="other")
        assert not waiting.done()
        ctl("cg", "resume", "g", "q")
        assert offset_of(waiting.result(timeout=20)) == 0


def test_a_purge_and_a_deletion_of_several_steps(ctl, node, queue):
    push_numbered(node, queue, 600)
    node.ack_all(lease_one(node, queue, batch=600), "g", "dlq")
    node.push([{"queue": queue, "partition": str(n), "payload": n} for n in range(600)])
    assert ctl.json("queue", "purge", queue, "--yes")["messages"] == 1200
    assert lease_one(node, queue) is None
    assert node.get("/api/v1/dlq", queue=queue).json()["messages"][0]["data"] in range(600)
    assert ctl.json("partition", "delete", queue, "p", "--yes")["deadLetters"] == 600
    push_numbered(node, queue, 1)
    assert offset_of(lease_one(node, queue)) == 0


def test_backoff_outlasts_an_outage_of_a_minute(broker, clock):
    ctl = Ctl(broker.url(""))
    ctl(
        "queue",
        "configure",
        "q",
        "--retry-delay",
        "20s",
        "--retry-multiplier",
        2.5,
        "--retry-delay-max",
        "80s",
        "--retry-jitter",
        0.05,
    )
    push_numbered(broker, "q", 1)
    for seconds in (20, 50, 80):
        broker.ack_all(lease_one(broker, "q"), "g", "failed")
        clock.advance(seconds - 15)
        assert lease_one(broker, "q") is None
        clock.advance(16)
    assert broker.ack_all(lease_one(broker, "q"), "g")[0]["success"]


@pytest.mark.parametrize(
    "path,body,status,text",
    [
        ("{group}/partitions/x/skip", {}, 404, "no partition x"),
        ("consumer-groups/x/queues/{queue}/pause", {}, 404, "no consumer group x"),
        ("resources/queues/x{queue}/purge", {}, 404, "does not exist"),
        ("resources/queues/{queue}/purge", {"partition": "x"}, 400, "partition"),
        ("resources/queues/{queue}/purge?partition=x", {}, 400, "partition"),
        ("{group}/partitions/p/skip", {"offset": 1}, 409, "head message is at 0"),
        ("{group}/partitions/p/skip", {"count": 2}, 400, "count"),
        ("{group}/partitions/p/dead-letter", {"error": "x" * 4097}, 400, "4096"),
        ("{group}/partitions/p/release", {"leaseId": "x"}, 400, "leaseId"),
        ("{group}/partitions/p/seek", {"offset": 3}, 400, "to 2"),
        ("{group}/partitions/p/seek", {"offset": -1}, 400, "at least 0"),
        ("{group}/seek", {"offset": 0}, 400, "needs a partition"),
        ("configure", {"queue": "x", "options": {"retryMultiplier": 1e300}}, 400, "between 1 and 100"),
        ("configure", {"queue": "x", "options": {"retryJitter": 20}}, 400, "between 0 and 1"),
    ],
)
def test_bad_input_is_named_and_changes_nothing(node, queue, path, body, status, text):
    push_numbered(node, queue, 2)
    held = lease_one(node, queue)
    response = node.post("/api/v1/" + path.format(queue=queue, group=f"consumer-groups/g/queues/{queue}"), body)
    assert response.status_code == status, response.text
    assert text in response.text, response.text
    assert node.ack_all(held, "g")[0]["success"]
    assert offset_of(lease_one(node, queue)) == 1
