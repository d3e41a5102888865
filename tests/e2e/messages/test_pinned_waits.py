"""A pop that waits on one partition is woken by everything that can give it a message.

src/engine/broker/tests/pop_flow_test.cc checks that nothing else wakes it."""

import concurrent.futures

import pytest

from harness import new_session
from queue_ops import push

GROUP = {"consumerGroup": "g", "subscriptionMode": "all"}
QUEUE = "/api/v1/resources/queues/q"
CURSOR = "/api/v1/consumer-groups/g/queues/q/partitions/mine"


def post(broker, path: str, body: dict | None = None) -> None:
    response = broker.post(path, body or {})
    assert response.ok, response.text


def delete(broker, path: str) -> None:
    response = broker.session.delete(broker.url(path), timeout=60)
    assert response.ok, response.text


@pytest.fixture
def park(broker):
    """Starts a pinned long poll. Returns a function that returns its ids, and fails long before the poll's timeout."""
    pool = concurrent.futures.ThreadPoolExecutor(1)

    def start():
        poll = pool.submit(
            new_session().get,
            broker.url("/api/v1/pop/queue/q/partition/mine"),
            params={**GROUP, "wait": "true", "timeout": 60_000},
            timeout=90,
        )
        broker.wait_parked("q")
        return lambda: [message["transactionId"] for message in poll.result(30).json()["messages"]]

    yield start
    pool.shutdown(wait=False)


def test_the_push_that_creates_the_partition(broker, park):
    push(broker, "q", 1, partition="other", ids=["m"])
    received = park()

    push(broker, "q", 1, partition="mine", ids=["m"])

    assert received() == ["m"]


@pytest.mark.parametrize("deleted", [f"{QUEUE}/partitions/mine", QUEUE])
def test_a_push_after_a_deletion(broker, park, deleted):
    push(broker, "q", 1, partition="mine", ids=["old"])
    broker.pop("q", "mine", autoAck="true", **GROUP)
    received = park()

    delete(broker, deleted)
    push(broker, "q", 1, partition="mine", ids=["new"])

    assert received() == ["new"]


def test_the_ack_that_frees_the_partition(broker, park):
    push(broker, "q", 1, partition="mine", ids=["first"])
    leased = broker.pop("q", "mine", **GROUP)
    push(broker, "q", 1, partition="mine", ids=["second"])
    received = park()

    broker.ack_all(leased, "g")

    assert received() == ["second"]


def test_the_expiry_of_a_lease(broker):
    push(broker, "q", 1, partition="mine", ids=["m"])
    broker.pop("q", "mine", leaseSeconds=2, **GROUP)

    response = broker.pop("q", "mine", wait="true", timeout=30_000, **GROUP)

    assert response["messages"][0]["deliveryAttempt"] == 2


def test_the_end_of_a_delay(broker, park):
    post(broker, "/api/v1/configure", {"queue": "q", "options": {"delayedProcessing": 1}})
    received = park()

    push(broker, "q", 1, partition="mine", ids=["m"])

    assert received() == ["m"]


def test_a_seek(broker, park):
    push(broker, "q", 1, partition="mine", ids=["m"])
    broker.pop("q", "mine", autoAck="true", **GROUP)
    received = park()

    post(broker, f"{CURSOR}/seek", {"offset": 0})

    assert received() == ["m"]


def test_a_redrive(broker, park):
    push(broker, "q", 1, partition="mine", ids=["m"])
    broker.ack_all(broker.pop("q", "mine", **GROUP), "g", status="dlq")
    received = park()

    post(broker, "/api/v1/redrives", {"queue": "q"})

    assert received() == ["m"]


def test_the_end_of_a_pause(broker, park):
    push(broker, "q", 1, partition="mine", ids=["m"])
    post(broker, f"{QUEUE}/partitions/mine/pause")
    received = park()

    post(broker, f"{QUEUE}/partitions/mine/resume")

    assert received() == ["m"]


def test_the_deletion_of_its_group(broker, park):
    push(broker, "q", 1, partition="mine", ids=["m"])
    broker.pop("q", "mine", autoAck="true", **GROUP)
    received = park()

    delete(broker, "/api/v1/consumer-groups/g/queues/q")

    assert received() == ["m"]
