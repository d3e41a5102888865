"""Pop behaviour that the published clients rely on."""

import asyncio

import queue_ops
from published_client import make, payloads, pinned, push, with_client


@with_client()
async def test_a_pop_is_empty_until_a_message_is_pushed(client, queue):
    await make(client, queue)
    assert await pinned(client, queue).pop() == []
    await client.queue(queue).push({"data": 1})
    assert payloads(await client.queue(queue).batch(1).timeout_millis(10_000).pop()) == [1]


@with_client()
async def test_a_long_poll_begun_before_the_push_gets_the_message(client, broker, queue):
    await make(client, queue)
    waiting = asyncio.ensure_future(client.queue(queue).batch(1).timeout_millis(20_000).pop())
    await asyncio.to_thread(broker.wait_parked, queue)
    assert not waiting.done()
    await client.queue(queue).push({"data": "late"})
    assert payloads(await waiting) == ["late"]


@with_client()
async def test_a_popped_message_is_acked(client, queue):
    await make(client, queue)
    await client.queue(queue).push({"data": 1})
    message = (await pinned(client, queue).pop())[0]
    assert (await client.ack(message, True))["success"] is True
    assert await pinned(client, queue).pop() == []


@with_client()
async def test_an_unacked_message_is_redelivered_after_its_lease(client, queue, clock):
    await make(client, queue, lease_time=1)
    await client.queue(queue).push({"data": 1})
    first = (await pinned(client, queue).pop())[0]
    assert await pinned(client, queue).pop() == []
    clock.advance(1.1)
    second = (await client.queue(queue).batch(1).timeout_millis(20000).pop())[0]
    assert second["id"] == first["id"]
    assert second["leaseId"] != first["leaseId"]


def test_three_partitions_share_the_lease_of_one_pop(broker, queue):
    queue_ops.configure(broker, queue)
    for name in "abc":
        queue_ops.push(broker, queue, 1, 2, partition=name)
    got = broker.pop(queue, partitions=3, batch=100)
    assert len(got["messages"]) == 6
    assert got["partitionsClaimed"] == 3
    assert len({message["partitionId"] for message in got["messages"]}) == 3
    assert {message["leaseId"] for message in got["messages"]} == {got["leaseId"]}


def test_batch_limits_the_whole_response(broker, queue):
    queue_ops.configure(broker, queue)
    broker.push([{"queue": queue, "partition": f"p{p}", "payload": n} for p in range(5) for n in range(100)])
    assert len(broker.pop(queue, partitions=5, batch=10)["messages"]) == 10


def test_without_partitions_one_partition_is_drained(broker, queue):
    queue_ops.configure(broker, queue)
    broker.push([{"queue": queue, "partition": f"p{p}", "payload": n} for p in range(4) for n in range(5)])
    got = broker.pop(queue, batch=100)
    assert queue_ops.data_of(got) == [0, 1, 2, 3, 4]
    assert len({message["partitionId"] for message in got["messages"]}) == 1


@with_client()
async def test_one_batch_ack_over_two_partitions_succeeds(client, queue):
    await make(client, queue)
    for name in ("a", "b"):
        await push(client, queue, *[{"data": n} for n in range(3)], partition=name)
    messages = await pinned(client, queue, 100, 2).pop()
    response = await client.ack(messages, True)
    assert response["success"] is True
    assert [item["success"] for item in response["results"]] == [True] * 6
    assert await pinned(client, queue, 100, 2).pop() == []


@with_client()
async def test_one_extension_renews_every_partition_of_the_pop(client, queue, clock):
    """The messages stay leased after the original expiry time."""
    await make(client, queue, lease_time=1)
    for name in "abc":
        await push(client, queue, {"data": name}, partition=name)
    messages = await pinned(client, queue, 10, 3).pop()
    renewed = await client.renew(messages[0]["leaseId"])
    assert renewed["success"] is True
    assert renewed["renewed"] == 3
    clock.advance(1.3)
    assert await pinned(client, queue, 10, 3).pop() == []
    assert (await client.ack(messages, True))["success"] is True
