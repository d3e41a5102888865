"""Acks of transaction ids that are unknown to the broker or have expired."""

import re
import time

import pytest

import queue_ops
from waiting import wait_until

SETTINGS = {"RETENTION_INTERVAL": "50", "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1"}


@pytest.mark.parametrize("status", ["completed", "failed"])
def test_an_id_never_pushed_is_unresolvable(broker, queue, status):
    """The real batch can be acked afterwards."""
    queue_ops.push(broker, queue, 1, 2)
    messages = broker.pop(queue, batch=10)["messages"]
    rejected = queue_ops.ack(broker, messages[:1], status, transactionId="never-pushed")[0]
    assert rejected["success"] is False
    assert re.search("unresolv", rejected["error"], re.IGNORECASE)
    assert queue_ops.acked(queue_ops.ack(broker, messages))
    assert queue_ops.nothing_deliverable(broker, queue)


@pytest.mark.parametrize("status", ["completed", "failed"])
def test_a_retained_message_can_be_acked_after_its_dedup_data_expires(broker, queue, status):
    """The ids of retained messages are read from the log, so the ack succeeds and moves the cursor."""
    queue_ops.configure(broker, queue, dedupWindowSeconds=1, retryLimit=0)
    queue_ops.push(broker, queue, 1, ids=["early"])
    message = broker.pop(queue)["messages"][0]
    wait_until(lambda: queue_ops.push(broker, queue, "again", ids=["early"], partition="p")[0]["status"] == "queued")
    time.sleep(1.2)  # a separate retention pass removes the rows after the dedup window
    result = queue_ops.ack(broker, [message], status)[0]
    assert result["success"] is True
    assert result["dlq"] is (status == "failed")
    rest = broker.pop(queue, batch=10)
    assert queue_ops.data_of(rest) == ["again"]


@pytest.mark.parametrize("status, next_offset", [("completed", 3), ("failed", None)])
def test_an_ack_takes_effect_once_message_and_id_are_gone(broker, queue, status, next_offset):
    """Retention removed the leased messages and their ids. Only a completion moves the cursor, but either
    ack ends the lease."""
    queue_ops.configure(broker, queue, dedupWindowSeconds=1, retryLimit=3)
    queue_ops.push(broker, queue, 1, 2, 3)
    messages = broker.pop(queue, batch=10)["messages"]
    queue_ops.configure(broker, queue, retentionEnabled=True, retentionSeconds=1)  # only once the messages are leased
    wait_until(lambda: queue_ops.bounds(broker, queue) == (3, 3))
    time.sleep(1.5)
    result = queue_ops.ack(broker, messages[2:], status)[0]
    assert result["success"]
    assert result["leaseReleased"]
    assert queue_ops.next_offset(broker, queue) == next_offset


def test_a_pop_skips_messages_removed_by_retention(broker, queue):
    queue_ops.push(broker, queue, *range(6))
    assert queue_ops.acked(queue_ops.ack(broker, broker.pop(queue, batch=2)["messages"]))
    # Set last, so that no message expires during the steps above.
    queue_ops.configure(broker, queue, retentionEnabled=True, retentionSeconds=1)
    wait_until(lambda: queue_ops.bounds(broker, queue) == (6, 6))
    assert broker.pop(queue, "p", batch=10) is None
    assert queue_ops.next_offset(broker, queue) == 6
    assert queue_ops.depth(broker, queue)["pending"] == 0


def test_a_pop_does_not_skip_delayed_messages(broker, queue):
    queue_ops.configure(broker, queue, retentionEnabled=True, retentionSeconds=60, delayedProcessing=30)
    queue_ops.push(broker, queue, *range(6))
    assert broker.pop(queue, "p", batch=10) is None
    assert queue_ops.next_offset(broker, queue) is None
    assert queue_ops.depth(broker, queue)["pending"] == 6
    queue_ops.configure(broker, queue, delayedProcessing=0)
    assert queue_ops.data_of(broker.pop(queue, "p", batch=10)) == list(range(6))
