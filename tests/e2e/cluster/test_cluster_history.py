"""Reads beyond retention through every node of a cluster."""

import concurrent.futures
import threading

import pytest

from eviction import metric
from history import HISTORY, configure_history, drain, empty_the_log, numbers_of, push_history
from waiting import wait_until


def test_a_new_group_gets_every_message_once_and_in_order_across_bucket_and_log(make_cluster, bucket):
    cluster = make_cluster(**bucket.settings("orders", **HISTORY)).start()
    leader, popping, acking = cluster.roles()
    wait_until(
        lambda: leader.post("/api/v1/configure", {"queue": "orders", "options": {"readBeyondRetention": True}}).ok
    )
    configure_history(leader)
    names = [f"p{n}" for n in range(30)]
    for first in range(0, 9, 3):
        push_history(leader, names, range(first, first + 3))
    empty_the_log(leader)
    push_history(leader, names, range(9, 12))
    messages = drain(popping, "g", acking, pops=5, batch=20)
    leader.kill9()
    cluster.leader()
    messages += drain(acking, "g", popping, batch=20)
    assert numbers_of(messages) == {name: list(range(12)) for name in names}


@pytest.mark.full
@pytest.mark.long
def test_consumers_that_race_retention_and_compaction_miss_and_repeat_nothing(make_cluster, bucket):
    cluster = make_cluster(
        **bucket.settings("orders", **HISTORY, QUEEN_S3_SNAPSHOT_DAYS="0", QUEEN_S3_DELETE_GRACE_MS="3000")
    ).start()
    leader = cluster.leader()
    wait_until(
        lambda: leader.post("/api/v1/configure", {"queue": "orders", "options": {"readBeyondRetention": True}}).ok
    )
    configure_history(leader, retentionEnabled=True, retentionSeconds=1)
    names, count, messages = [f"p{n}" for n in range(40)], 150, []
    rounds, pushing, failed = iter(range(count)), threading.Lock(), threading.Event()

    def work(node) -> None:
        # Each turn pushes more than it pops. With this pause, the lag passes the retention on any machine.
        while len(messages) < count * len(names) and not failed.wait(0.05):
            with pushing:
                if (n := next(rounds, None)) is not None:
                    push_history(node, names, range(n, n + 1))
            if popped := node.pop("orders", consumerGroup="g", subscriptionMode="all", batch=15, partitions=4):
                messages.extend(popped["messages"])
                assert all(result["success"] for result in node.ack_all(popped, "g"))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            for worker in concurrent.futures.as_completed([pool.submit(work, node) for node in cluster], timeout=120):
                worker.result()
        finally:
            failed.set()
    assert numbers_of(messages) == {name: list(range(count)) for name in names}
    assert all(metric(node, 'queen_s3_read_requests_total{kind="data"}') > 0 for node in cluster)
