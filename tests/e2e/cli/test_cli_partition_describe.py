"""Finding out with queenctl why a partition is stuck, and freeing it."""

from ctl_runner import Ctl
from queue_ops import push_numbered
from waiting import wait_until


def test_a_held_lease_is_shown_with_its_holder_and_can_be_released(ctl, node, queue):
    push_numbered(node, queue, 30)
    [leased] = ctl.lines("pop", queue, "--lease", "1h", "--consumer", "w\x1b1")
    text = ctl("partition", "describe", queue, "p", "-o", "table").stdout
    for part in (
        "leased: ",
        "29 pending, 1 processing",
        "m0 at offset 0",
        "1 at 127.0.0.1",
        leased["leaseId"],
        "Deadline",
    ):
        assert part in text
    assert "\x1b" not in text
    assert ctl.table("cg", "consumers", "__QUEUE_MODE__", "--queue", queue)[1][-2:] == ["1", "1"]
    ctl("partition", "release", queue, "p")
    [group] = ctl.json("partition", "describe", queue, "p", "--cg", "__QUEUE_MODE__")["groups"]
    assert group["state"] == "ready"
    assert group["lease"] is None
    assert group["pending"] == 30


def test_a_message_that_crashes_its_worker_is_shown_and_can_be_dead_lettered(make_broker, clock):
    broker = make_broker(METRICS_FLUSH_MS="1000").start()
    ctl = Ctl(broker.url(""))
    push_numbered(broker, "q", 2)
    for _ in range(3):
        broker.pop("q", batch=1, leaseSeconds=1)
        clock.advance(2)
    text = ctl("partition", "describe", "q", "p", "-o", "table").stdout
    assert "3 (0 failed, 3 expired)" in text
    assert "lease expired" in text
    assert ctl.json("messages", "get", "1", "m0")["retryCount"] == 3
    wait_until(lambda: [row[1] for row in ctl.table("cg", "history", "__QUEUE_MODE__", "q", status=None)][-1:] == ["2"])
    ctl("partition", "dead-letter", "q", "p")
    [group] = ctl.json("partition", "describe", "q", "p")["groups"]
    assert group["head"]["transactionId"] == "m1"
    assert group["attempts"] == 0
    assert group["lastError"] is None
    assert ctl.json("messages", "get", "1", "m0")["retryCount"] == 3
