"""A group consumes completed messages again after a seek or a deletion."""

import datetime

import pytest

import queue_ops
from published_client import collector, payloads, pinned, with_client


async def consume_ten(client, queue):
    """Completes one message in each of ten partitions with a group in mode `all`. Returns a time
    just before the pushes."""
    before = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=1)
    for n in range(10):
        await client.queue(queue).partition(f"p{n}").push({"data": n})
    got: list = []
    await group_of(client, queue).limit(10).consume(collector(got))
    assert sorted(got) == list(range(10))
    assert await pinned(client, queue, 100, 64).group("g").subscription_mode("all").pop() == []
    return before.isoformat().replace("+00:00", "Z")


def group_of(client, queue):
    return client.queue(queue).group("g").subscription_mode("all").batch(100).partitions(10).timeout_millis(20000)


async def all_ten_again(client, queue):
    got: list = []
    while len(got) < 10:
        messages = await group_of(client, queue).pop()
        assert messages, f"only {got} within three seconds"
        got += payloads(messages)
        assert (await client.ack(messages, True, {"group": "g"}))["success"] is True
    assert sorted(got) == list(range(10))


@with_client()
async def test_seeking_back_redelivers_all_messages(client, queue):
    before = await consume_ten(client, queue)
    response = await client.admin.seek_consumer_group("g", queue, {"timestamp": before})
    assert response["success"] is True
    assert response["partitionsUpdated"] == 10
    await all_ten_again(client, queue)


@with_client()
async def test_a_deleted_group_starts_over(client, queue):
    await consume_ten(client, queue)
    response = await client.delete_consumer_group("g", True)
    assert response["success"] is True
    assert queue in response["queues"]
    await all_ten_again(client, queue)


@with_client()
async def test_a_group_deleted_on_one_queue_starts_over_there(client, queue, other):
    """The group is unchanged on other queues."""
    for name in (queue, other):
        await consume_ten(client, name)
    response = await client.admin.delete_consumer_group_for_queue("g", queue)
    assert response["success"] is True
    assert response["deletedPartitions"] == 10
    await all_ten_again(client, queue)
    assert await pinned(client, other, 100, 64).group("g").subscription_mode("all").pop() == []


@pytest.mark.parametrize("partition", ["p3", "p7"])
def test_a_group_seeks_in_one_partition(broker, queue, partition):
    broker.push([{"queue": queue, "partition": f"p{n}", "payload": n} for n in range(10)])
    params = {"consumerGroup": "g", "subscriptionMode": "all", "partitions": 64}
    assert queue_ops.acked(queue_ops.ack(broker, broker.pop(queue, **params)["messages"], group="g"))
    response = broker.post(
        f"/api/v1/consumer-groups/g/queues/{queue}/partitions/{partition}/seek", {"timestamp": "1970-01-01T00:00:00Z"}
    )
    assert response.status_code == 200, response.text
    assert response.json()["partitionName"] == partition, response.text
    assert queue_ops.data_of(broker.pop(queue, **params)) == [int(partition[1:])]
