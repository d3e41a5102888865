"""Seeks, group deletion and lease renewal through the published Python client."""

from test_client import make, pinned, push, with_client


async def ten_partitions(client) -> None:
    await make(client, "q")
    for n in range(10):
        await push(client, "q", {"data": n}, partition=f"p{n}")


async def take_all(client, group: str = "g") -> list:
    messages = await pinned(client, "q", 100, 64).group(group).subscription_mode("all").pop()
    if messages:
        assert (await client.ack(messages, True, {"group": group}))["success"] is True
    return sorted(m["data"] for m in messages)


@with_client()
async def test_a_seek_to_before_the_pushes_delivers_all_again(client):
    await ten_partitions(client)
    assert await take_all(client) == list(range(10))
    assert await take_all(client) == []
    response = await client.admin.seek_consumer_group("g", "q", {"timestamp": "2020-01-01T00:00:00Z"})
    assert response["partitionsUpdated"] == 10
    assert await take_all(client) == list(range(10))


@with_client()
async def test_a_deleted_group_of_the_same_name_gets_all_again(client):
    await ten_partitions(client)
    assert await take_all(client) == list(range(10))
    assert (await client.delete_consumer_group("g"))["deletedPartitions"] == 10
    assert await take_all(client) == list(range(10))
    assert (await client.admin.delete_consumer_group_for_queue("g", "q", True))["queues"] == ["q"]
    assert await take_all(client) == list(range(10))


@with_client()
async def test_one_renewal_covers_the_partitions_of_a_pop(client):
    await ten_partitions(client)
    messages = await pinned(client, "q", 100, 3).pop()
    assert len({m["partitionId"] for m in messages}) == 3
    renewed = await client.renew(messages)
    assert [(r["success"], r["renewed"]) for r in renewed] == [(True, 3)]
    assert (await client.ack(messages))["success"] is True
    assert (await client.renew(messages))[0]["success"] is False


@with_client()
async def test_the_lists_and_the_subscription(client):
    await ten_partitions(client)
    await take_all(client)
    (row,) = await client.admin.list_consumer_groups()
    assert row["name"] == "g"
    assert row["members"] == 10
    assert row["totalLag"] == 0
    assert row["state"] == "Stable"
    assert len((await client.admin.get_consumer_group("g"))["q"]["partitions"]) == 10
    assert await client.admin.get_lagging_consumers(0) == []
    assert (await client.update_consumer_group_timestamp("g", "2031-01-01T00:00:00Z"))["rowsUpdated"] == 1
