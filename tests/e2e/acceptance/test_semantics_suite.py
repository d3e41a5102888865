"""Delivery semantics: partial acks, retry budgets, lease expiry and subscription modes."""

import time

import queue_ops
from published_client import make, payloads, pinned, push, with_client


def leased(broker, queue, *payloads, **params):
    """Pushes to one partition and leases all of it."""
    queue_ops.push(broker, queue, *payloads)
    messages = broker.pop(queue, batch=100, **params)["messages"]
    assert [message["data"] for message in messages] == list(payloads)
    return messages


def redelivered(broker, queue, **params):
    """Returns what is redelivered after the one-second lease expires."""
    return queue_ops.data_of(broker.pop(queue, batch=100, wait="true", timeout=20000, **params))


def test_the_last_ack_finishes_the_batch(broker, queue, clock):
    queue_ops.configure(broker, queue, leaseTime=1)
    messages = leased(broker, queue, *range(5))
    assert queue_ops.acked(queue_ops.ack(broker, messages[4:]))
    clock.advance(1.3)
    assert queue_ops.nothing_deliverable(broker, queue)


def test_an_ack_in_the_middle_leaves_the_rest(broker, queue, clock):
    queue_ops.configure(broker, queue, leaseTime=1)
    messages = leased(broker, queue, "a", "b", "c")
    assert queue_ops.acked(queue_ops.ack(broker, messages[1:2]))
    assert queue_ops.nothing_deliverable(broker, queue)
    clock.advance(1.1)
    assert redelivered(broker, queue) == ["c"]


def test_failed_acks_dead_letter_and_retry_acks_do_not(broker, queue):
    """Uses the default queue options."""
    queue_ops.push(broker, queue, "m")
    for _ in range(6):
        assert queue_ops.acked(queue_ops.ack(broker, broker.pop(queue)["messages"], "retry"))
    assert queue_ops.dead_letters(broker, queue) == []
    for failure in range(1, 5):
        [result] = queue_ops.ack(broker, broker.pop(queue, wait="true")["messages"], "failed")
        assert result["success"] is True
        assert result["dlq"] is (failure == 4)
    assert broker.pop(queue) is None
    assert [dead_letter["data"] for dead_letter in queue_ops.dead_letters(broker, queue)] == ["m"]


def test_a_dlq_ack_dead_letters_on_the_first_delivery(broker, queue):
    messages = leased(broker, queue, "m")
    assert queue_ops.ack(broker, messages, "dlq", error="meter offline")[0]["dlq"] is True
    dead_letters = queue_ops.dead_letters(broker, queue)
    assert [(dead_letter["data"], dead_letter["errorMessage"]) for dead_letter in dead_letters] == [
        ("m", "meter offline")
    ]
    assert queue_ops.nothing_deliverable(broker, queue)


def test_lease_expiry_does_not_use_the_retry_budget(broker, queue, clock):
    queue_ops.configure(broker, queue, leaseTime=1, retryLimit=2, retryDelay=0)
    leased(broker, queue, "m")
    for _ in range(4):
        clock.advance(1.1)
        assert redelivered(broker, queue) == ["m"]
    assert queue_ops.dead_letters(broker, queue) == []
    clock.advance(1.1)
    for failure in range(3):
        got = broker.pop(queue, wait="true", timeout=20000, leaseSeconds=60)
        assert got is not None, f"dead-lettered before failure {failure}"
        queue_ops.ack(broker, got["messages"], "failed")
    assert queue_ops.nothing_deliverable(broker, queue)
    assert len(queue_ops.dead_letters(broker, queue)) == 1


def test_an_expired_lease_id_is_fenced_and_an_ack_without_one_is_not(broker, queue, other, clock):
    for name in (queue, other):
        queue_ops.configure(broker, name, leaseTime=1)
    bare, fenced = leased(broker, queue, "bare"), leased(broker, other, "fenced")
    clock.advance(1.3)
    assert queue_ops.acked(queue_ops.ack(broker, bare, leaseId=None))
    assert queue_ops.nothing_deliverable(broker, queue)
    rejected = queue_ops.ack(broker, fenced)[0]
    assert rejected["success"] is False
    assert "lease" in rejected["error"]
    assert redelivered(broker, other) == ["fenced"]


@with_client()
async def test_a_group_in_mode_new_gets_all_of_a_later_partition(client, queue):
    await push(client, queue, {"data": "backlog"}, partition="a")
    group = pinned(client, queue, 10, 10).group("late").subscription_mode("new")
    assert await group.pop() == []
    await push(client, queue, {"data": "fresh"}, partition="b")
    assert payloads(await group.pop()) == ["fresh"]


@with_client()
async def test_queue_mode_ignores_subscription_mode_new(client, queue):
    await push(client, queue, *[{"data": n} for n in range(5)], partition="p")
    assert payloads(await pinned(client, queue, 10).subscription_mode("new").pop()) == list(range(5))


def test_an_expired_lease_goes_to_the_next_worker(broker, queue):
    """The waiting worker is woken without a new push."""
    queue_ops.configure(broker, queue, leaseTime=1)
    queue_ops.push(broker, queue, "m")
    params = {"consumerGroup": "workers", "subscriptionMode": "all"}
    started = time.monotonic()
    held = broker.pop(queue, **params)["messages"][0]
    got = broker.pop(queue, wait="true", timeout=20000, **params)
    assert [message["id"] for message in got["messages"]] == [held["id"]]
    assert got["messages"][0]["deliveryAttempt"] == 2
    assert time.monotonic() - started > 0.99


@with_client()
async def test_a_queue_created_by_a_push_is_found_by_its_label(client, queue):
    name = f"ns{queue}.taskA.q"
    await client.queue(name).push({"data": "found"})
    rows = {row["name"]: row for row in (await client.admin.list_queues())["queues"]}
    assert rows[name]["namespace"] == f"ns{queue}"
    assert rows[name]["task"] == "taskA"
    discovery = (
        client.queue()
        .namespace(f"ns{queue}")
        .group("g")
        .subscription_mode("all")
        .autopilot(False)
        .batch(10)
        .wait(False)
    )
    messages = await discovery.pop()
    assert payloads(messages) == ["found"]
    assert (await client.ack(messages, True, {"group": "g"}))["success"] is True
    assert await discovery.pop() == []


@with_client()
async def test_the_detail_of_a_message_by_the_id_of_its_pop(client, queue):
    await make(client, queue, lease_time=17)
    await push(client, queue, {"transactionId": "t-1", "data": {"n": 1}}, partition="p")
    message = (await pinned(client, queue).group("g").subscription_mode("all").pop())[0]
    detail = await client.admin.get_message(message["partitionId"], "t-1")
    wanted = (
        "id",
        "transactionId",
        "partitionId",
        "partition",
        "queue",
        "queuePath",
        "namespace",
        "task",
        "status",
        "payload",
        "createdAt",
        "retryCount",
        "queueConfig",
        "consumerGroups",
    )
    assert [name for name in wanted if name not in detail] == []
    assert detail["id"] == message["id"]
    assert detail["transactionId"] == "t-1"
    assert detail["payload"] == {"n": 1}
    assert detail["queue"] == queue
    assert detail["partition"] == "p"
    assert detail["queuePath"] == f"{queue}/p"
    assert detail["status"] == "processing"
    assert detail["retryCount"] == 0
    assert detail["queueConfig"]["leaseTime"] == 17
    assert [group["name"] for group in detail["consumerGroups"]] == ["g"]


@with_client()
async def test_statuses_keep_their_meaning_in_a_transaction(client, queue):
    await make(client, queue, retry_limit=2)
    await client.queue(queue).push({"data": "m"})
    for _ in range(5):
        message = (await pinned(client, queue).pop())[0]
        assert (await client.transaction().ack(message, "retry").commit())["success"] is True
    assert (await client.queue(queue).dlq().get())["total"] == 0
    message = (await pinned(client, queue).pop())[0]
    await client.transaction().ack(message, "dlq").commit()
    dead_letters = await client.queue(queue).dlq().get()
    assert dead_letters["total"] == 1
    assert payloads(dead_letters["messages"]) == ["m"]
    assert await pinned(client, queue).pop() == []


def test_the_lease_time_of_a_pop_overrides_the_queue_option(broker, queue, clock):
    queue_ops.configure(broker, queue, leaseTime=60)
    leased(broker, queue, "m", leaseSeconds=1)
    clock.advance(1.1)
    assert redelivered(broker, queue) == ["m"]
