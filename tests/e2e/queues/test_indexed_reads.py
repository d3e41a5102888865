"""The reads that visit only some partitions, by an index, agree with those that visit all."""

import random

import pytest
import requests

from queue_ops import ack, configure, item, pop_as

QUEUE = "/api/v1/resources/queues/q"
PARTITIONS = [f"p{number}" for number in range(90)]


def read(broker, path, **params):
    response = broker.get(path, **params)
    assert response.status_code == 200, response.text
    return response.json()


def change_something(broker, chance, groups):
    partition, group, kind = chance.choice(PARTITIONS), chance.choice(groups), chance.random()
    if kind < 0.3:
        broker.push([item("q", name) for name in chance.sample(PARTITIONS, 2)])
    elif kind < 0.8:
        pinned = partition if group == "pinned" else None
        if popped := pop_as(broker, "q", group, partition=pinned, batch=4):
            ack(broker, popped["messages"], chance.choice(["completed", "completed", "failed"]), group)
    elif kind < 0.9:
        broker.post(f"{QUEUE}/partitions/{partition}/{chance.choice(['pause', 'resume'])}", {})
        broker.push([item("q", partition)])
    elif kind < 0.95:
        broker.post(f"/api/v1/consumer-groups/{group}/queues/q/partitions/{partition}/release", {})
    else:
        requests.delete(broker.url(f"{QUEUE}/partitions/{partition}"), timeout=60)


def check_groups(broker):
    """Returns the number of holds."""
    behind, held = set(), set()
    for listed in read(broker, "/api/v1/consumer-groups"):
        name = listed["name"]
        cursors = read(broker, f"/api/v1/consumer-groups/{name}")["q"]["partitions"]
        assert listed["totalLag"] == sum(cursor["offsetLag"] for cursor in cursors)
        assert listed["partitionsWithLag"] == sum(cursor["offsetLag"] > 0 for cursor in cursors)
        assert listed["members"] <= len(cursors)
        behind |= {(name, cursor["partition"]) for cursor in cursors if cursor["offsetLag"] > 0}
        held |= {(name, cursor["partition"]) for cursor in cursors if cursor.get("limitedBy") == "hold"}

    lagging = read(broker, "/api/v1/consumer-groups/lagging", minLagSeconds=0)
    assert {(row["consumer_group"], row["partition_name"]) for row in lagging} >= behind
    holds = read(broker, f"{QUEUE}/holds", limit=1000)["holds"]
    assert {(hold["consumerGroup"], hold["partition"]) for hold in holds} == held
    return len(holds)


def check_partitions(broker):
    pending = {one["name"]: one["messages"]["pending"] for one in read(broker, QUEUE)["partitions"]}
    for limit in (5, 200):
        busiest = read(broker, "/api/v1/resources/partitions", queue="q", limit=limit)["partitions"]
        assert [one["pending"] for one in busiest] == sorted(pending.values(), reverse=True)[:limit]
        assert len({one["partition"] for one in busiest if pending[one["partition"]] == one["pending"]}) == len(busiest)


def check_newest(broker):
    def listed(**params):
        return [row["id"] for row in read(broker, "/api/v1/messages", queue="q", **params)["messages"]]

    everything = listed(limit=500)
    assert len(set(everything)) == len(everything) == min(500, read(broker, QUEUE)["totals"]["total"])
    for limit, offset in [(1, 0), (7, 0), (20, 30)]:
        assert listed(limit=limit, offset=offset) == everything[offset : offset + limit]


@pytest.mark.parametrize("groups", [["a", "b"], ["a", "pinned"]])
def test_after_random_changes_and_a_restart(broker, groups):
    chance, holds = random.Random(len(groups[1])), 0
    configure(broker, "q", onExhausted="hold", retryLimit=0, retryDelay=0)
    broker.push([item("q", name) for name in PARTITIONS])
    for group in set(groups) - {"pinned"}:
        while pop_as(broker, "q", group, batch=100, partitions=64, autoAck="true"):
            pass

    for step in range(6):
        for _ in range(25):
            change_something(broker, chance, groups)
        if step == 4:
            assert broker.terminate() == 0
            broker.start()

        holds += check_groups(broker)
        check_partitions(broker)
        check_newest(broker)
    assert holds > 0


def test_a_deleted_partition_is_no_member_of_its_group(broker):
    broker.push([item("q", name) for name in "abc"])
    pop_as(broker, "q", batch=3, partitions=3, autoAck="true")
    assert requests.delete(broker.url(f"{QUEUE}/partitions/a"), timeout=60).ok

    [group] = read(broker, "/api/v1/consumer-groups")
    assert (group["members"], group["state"]) == (2, "Stable")
