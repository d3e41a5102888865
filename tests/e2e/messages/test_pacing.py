"""maxConcurrency, rateLimit and partitionRateLimit on one node."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from queue_ops import configure, pop_as

HOURLY = {"messages": 1, "seconds": 3600}


def configure_without_retry_delay(broker, queue, **options):
    configure(broker, queue, **{"retryDelay": 0, **options})


def fill_partitions(broker, queue, partitions, count):
    broker.push(
        [
            {"queue": queue, "partition": partition, "payload": f"{partition}{n}"}
            for partition in partitions
            for n in range(count)
        ]
    )


def lease_batch(broker, queue, partition=None, **params):
    return pop_as(broker, queue, partition=partition, **{"batch": 100, "leaseSeconds": 3600, **params})


def wait(broker, queue, partition=None, **params):
    return lease_batch(broker, queue, partition, wait="true", timeout=60_000, **params)


def values(popped):
    return sorted(message["data"] for message in popped["messages"])


def test_every_kind_of_pop_shares_the_rate_of_its_group(broker):
    configure_without_retry_delay(broker, "q", namespace="q", rateLimit={**HOURLY, "burst": 7})
    fill_partitions(broker, "q", "abcde", 2)
    assert values(lease_batch(broker, "q", "a", autoAck="true")) == ["a0", "a1"]
    by_namespace = {"namespace": "q", "consumerGroup": "g", "subscriptionMode": "all", "batch": 2}
    assert values(broker.get("/api/v1/pop", **by_namespace).json()) == ["b0", "b1"]
    assert values(lease_batch(broker, "q", partitions=10)) == ["c0", "c1", "d0"]
    assert lease_batch(broker, "q") is None
    assert lease_batch(broker, "q", "e") is None
    assert broker.get("/api/v1/pop", **by_namespace).status_code == 204
    assert len(values(lease_batch(broker, "q", consumerGroup="other", partitions=10))) == 7


def test_the_limits_survive_a_crash_and_a_restart(broker):
    for queue, limit in (
        ("a", {"maxConcurrency": 1}),
        ("b", {"rateLimit": HOURLY}),
        ("c", {"partitionRateLimit": HOURLY}),
    ):
        configure_without_retry_delay(broker, queue, **limit)
        fill_partitions(broker, queue, "pq", 2)
        popped = lease_batch(broker, queue, partitions=2)
        if queue != "a":
            broker.ack_all(popped, "g", "failed")
    for stop in (broker.kill9, broker.terminate):
        stop()
        broker.start()
        assert [lease_batch(broker, queue) for queue in "abc"] == [None] * 3
    fill_partitions(broker, "c", "r", 2)
    assert values(lease_batch(broker, "c")) == ["r0"]


@pytest.mark.parametrize("partition", [None, "b"])
@pytest.mark.parametrize("event", ["ack", "expiry", "raise"])
def test_a_waiting_pop_gets_the_place_that_becomes_free(broker, event, partition):
    configure_without_retry_delay(broker, "q", maxConcurrency=1)
    fill_partitions(broker, "q", "ab", 1)
    held = lease_batch(broker, "q", leaseSeconds=1 if event == "expiry" else 3600)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait, broker, "q", partition)
        if event != "expiry":
            broker.wait_parked("q")
            broker.ack_all(held, "g") if event == "ack" else configure_without_retry_delay(
                broker, "q", maxConcurrency=2
            )
        assert values(waiting.result(timeout=20)) == ["b0"]


@pytest.mark.parametrize("partition", [None, "a"])
@pytest.mark.parametrize("option", ["rateLimit", "partitionRateLimit"])
def test_a_higher_rate_wakes_a_waiting_pop(broker, option, partition):
    configure_without_retry_delay(broker, "q", **{option: HOURLY})
    fill_partitions(broker, "q", "a", 3)
    lease_batch(broker, "q", autoAck="true")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(wait, broker, "q", partition)
        broker.wait_parked("q")
        configure_without_retry_delay(broker, "q", **{option: {"messages": 2, "seconds": 1}})
        assert values(waiting.result(timeout=20)) == ["a1"]


@pytest.mark.parametrize("pinned", [False, True])
def test_twenty_waiting_workers_each_get_a_turn_and_no_partition_starves(broker, pinned):
    configure_without_retry_delay(broker, "q", rateLimit=HOURLY)
    partitions = "abcdefghijklmnopqrst"
    fill_partitions(broker, "q", "z" + partitions, 3)
    lease_batch(broker, "q")
    with ThreadPoolExecutor(20) as pool:
        waiting = [
            pool.submit(wait, broker, "q", partition if pinned else None, autoAck="true") for partition in partitions
        ]
        broker.wait_parked("q", 20)
        configure_without_retry_delay(broker, "q", rateLimit={"messages": 50, "seconds": 1})
        assert sorted(value for one in waiting for value in values(one.result(timeout=20))) == [
            f"{p}0" for p in partitions
        ]
