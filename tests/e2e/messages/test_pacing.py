"""maxConcurrency, rateLimit and partitionRateLimit on one node."""

from concurrent.futures import ThreadPoolExecutor

import pytest

HOURLY = {"messages": 1, "seconds": 3600}


def configure(broker, queue, **options):
    response = broker.post("/api/v1/configure", {"queue": queue, "options": {"retryDelay": 0, **options}})
    assert response.ok, response.text


def push(broker, queue, partitions, count):
    broker.push(
        [
            {"queue": queue, "partition": partition, "payload": f"{partition}{n}"}
            for partition in partitions
            for n in range(count)
        ]
    )


def take(broker, queue, partition=None, **params):
    return broker.pop(
        queue,
        partition,
        **{"consumerGroup": "g", "subscriptionMode": "all", "batch": 100, "leaseSeconds": 3600, **params},
    )


def wait(broker, queue, partition=None, **params):
    return take(broker, queue, partition, wait="true", timeout=60_000, **params)


def values(popped):
    return sorted(message["data"] for message in popped["messages"])


def test_every_kind_of_pop_shares_the_rate_of_its_group(broker):
    configure(broker, "q", namespace="q", rateLimit={**HOURLY, "burst": 7})
    push(broker, "q", "abcde", 2)
    assert values(take(broker, "q", "a", autoAck="true")) == ["a0", "a1"]
    by_namespace = {"namespace": "q", "consumerGroup": "g", "subscriptionMode": "all", "batch": 2}
    assert values(broker.get("/api/v1/pop", **by_namespace).json()) == ["b0", "b1"]
    assert values(take(broker, "q", partitions=10)) == ["c0", "c1", "d0"]
    assert (take(broker, "q"), take(broker, "q", "e"), broker.get("/api/v1/pop", **by_namespace).status_code) == (
        None,
        None,
        204,
    )
    assert len(values(take(broker, "q", consumerGroup="other", partitions=10))) == 7


def test_the_limits_survive_a_crash_and_a_restart(broker):
    for queue, limit in (
        ("a", {"maxConcurrency": 1}),
        ("b", {"rateLimit": HOURLY}),
        ("c", {"partitionRateLimit": HOURLY}),
    ):
        configure(broker, queue, **limit)
        push(broker, queue, "pq", 2)
        popped = take(broker, queue, partitions=2)
        if queue != "a":
            broker.ack_all(popped, "g", "failed")
    for stop in (broker.kill9, broker.terminate):
        stop()
        broker.start()
        assert [take(broker, queue) for queue in "abc"] == [None] * 3
    push(broker, "c", "r", 2)
    assert values(take(broker, "c")) == ["r0"]


@pytest.mark.parametrize("partition", [None, "b"])
@pytest.mark.parametrize("event", ["ack", "expiry", "raise"])
def test_a_waiting_pop_gets_the_place_that_becomes_free(broker, event, partition):
    configure(broker, "q", maxConcurrency=1)
    push(broker, "q", "ab", 1)
    held = take(broker, "q", leaseSeconds=1 if event == "expiry" else 3600)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait, broker, "q", partition)
        if event != "expiry":
            broker.wait_parked("q")
            broker.ack_all(held, "g") if event == "ack" else configure(broker, "q", maxConcurrency=2)
        assert values(waiting.result(timeout=20)) == ["b0"]


@pytest.mark.parametrize("partition", [None, "a"])
@pytest.mark.parametrize("option", ["rateLimit", "partitionRateLimit"])
def test_a_higher_rate_wakes_a_waiting_pop(broker, option, partition):
    configure(broker, "q", **{option: HOURLY})
    push(broker, "q", "a", 3)
    take(broker, "q", autoAck="true")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait, broker, "q", partition)
        broker.wait_parked("q")
        configure(broker, "q", **{option: {"messages": 2, "seconds": 1}})
        assert values(waiting.result(timeout=20)) == ["a1"]


@pytest.mark.parametrize("pinned", [False, True])
def test_twenty_waiting_workers_each_get_a_turn_and_no_partition_starves(broker, pinned):
    configure(broker, "q", rateLimit=HOURLY)
    partitions = "abcdefghijklmnopqrst"
    push(broker, "q", "z" + partitions, 3)
    take(broker, "q")
    with ThreadPoolExecutor(20) as pool:
        waiting = [
            pool.submit(wait, broker, "q", partition if pinned else None, autoAck="true") for partition in partitions
        ]
        broker.wait_parked("q", 20)
        configure(broker, "q", rateLimit={"messages": 50, "seconds": 1})
        assert sorted(value for one in waiting for value in values(one.result(timeout=20))) == [
            f"{p}0" for p in partitions
        ]
