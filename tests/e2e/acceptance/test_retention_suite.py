"""Retention of unconsumed messages, with the shortest times that the options allow."""

import queue_ops
from waiting import wait_until

SETTINGS = {"RETENTION_INTERVAL": "50"}


def wait_gone(broker, queue):
    wait_until(lambda: all(queue_ops.bounds(broker, queue, f"p{n}") == (10, 10) for n in range(10)))
    assert queue_ops.nothing_deliverable(broker, queue)
    assert queue_ops.nothing_deliverable(broker, queue, consumerGroup="g", subscriptionMode="all")


def push_a_hundred(broker, queue):
    for _ in range(10):
        broker.push([{"queue": queue, "partition": f"p{n}", "payload": {"n": n}} for n in range(10)])


def test_unconsumed_messages_expire_after_retention(broker, queue, clock):
    queue_ops.configure(broker, queue, retentionEnabled=True, retentionSeconds=2, completedRetentionSeconds=1)
    push_a_hundred(broker, queue)
    assert queue_ops.bounds(broker, queue, "p0") == (0, 10)
    clock.advance(2.1)
    wait_gone(broker, queue)


def test_messages_expire_after_the_max_wait_time(broker, queue, clock):
    """The limit applies without `retentionEnabled`."""
    queue_ops.configure(broker, queue, maxWaitTimeSeconds=2)
    push_a_hundred(broker, queue)
    assert queue_ops.bounds(broker, queue, "p0") == (0, 10)
    clock.advance(2.1)
    wait_gone(broker, queue)
