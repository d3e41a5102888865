"""Heap allocations of the whole broker per message, on workloads a and d of docs/performance.md.

A slow machine can only add allocations to a round: more background work falls into it, and its requests share
fewer log entries. So the limit applies to the best round, in which an allocation per message or per request shows
as much as in any other.
"""

import contextlib
import http.client
import json
import random
import signal
import uuid

import pytest

from allocation_counter import AllocationCounter

ROUNDS_MAX = 200
# All names and ids are too long for a string to hold without allocating.
QUEUE, GROUP, *PARTITIONS = (str(uuid.uuid4()) for _ in range(1002))
POP = f"/api/v1/pop/queue/{QUEUE}?consumerGroup={GROUP}&subscriptionMode=all&batch=100&partitions=64&wait=true"


@pytest.fixture
def counter(work):
    return AllocationCounter(work)


@pytest.fixture
def send_together(make_broker, counter):
    """A function that sends up to 64 requests while the broker is suspended, so that it finds them all
    waiting, as under load."""
    broker = make_broker(**counter.settings).start()
    assert counter.total() > 0, "the counter does not see the broker's allocator"
    with contextlib.ExitStack() as stack:
        connections = [
            stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", broker.port, 60)))
            for _ in range(64)
        ]

        def send(method: str, path: str, bodies: list[dict | None]) -> list:
            broker.process.send_signal(signal.SIGSTOP)
            for connection, body in zip(connections, bodies):
                connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            broker.process.send_signal(signal.SIGCONT)
            return [json.load(connection.getresponse()) for connection in connections[: len(bodies)]]

        yield send


def push_together(send_together, batches: list[list[str]]) -> int:
    """Pushes a message to each partition of each batch, and returns their number."""
    bodies = [
        {
            "items": [
                {
                    "queue": QUEUE,
                    "partition": partition,
                    "payload": {"text": "x" * 244},
                    "transactionId": str(uuid.uuid4()),
                }
                for partition in batch
            ]
        }
        for batch in batches
    ]
    statuses = [item["status"] for response in send_together("POST", "/api/v1/push", bodies) for item in response]
    assert set(statuses) == {"queued"}
    return len(statuses)


def pop_and_ack(send_together, consumers: int) -> int:
    bodies = [
        {
            "consumerGroup": GROUP,
            "acknowledgments": [
                {
                    "status": "completed",
                    **{field: message[field] for field in ("transactionId", "partitionId", "leaseId")},
                }
                for message in popped["messages"]
            ],
        }
        for popped in send_together("GET", POP, [None] * consumers)
    ]
    successes = [
        item["success"] for response in send_together("POST", "/api/v1/ack/batch", bodies) for item in response
    ]
    assert all(successes)
    return len(successes)


def assert_allocations_per_message(counter: AllocationCounter, run_round, limit: float) -> None:
    """`run_round` returns its number of messages."""
    rounds = []
    for _ in range(ROUNDS_MAX):
        before = counter.total()
        messages = run_round()
        rounds.append((counter.total() - before) / messages)
        if rounds[-1] <= limit:
            break
    assert min(rounds) <= limit


def test_a_single_push_allocates_at_most_ten_times(counter, send_together):
    assert_allocations_per_message(
        counter, lambda: push_together(send_together, [[partition] for partition in PARTITIONS[:64]]), 10
    )


def test_push_pop_and_ack_over_a_thousand_partitions_allocate_at_most_once_per_message(counter, send_together):
    chooser = random.Random(1)

    def run_round() -> int:
        push_together(send_together, [chooser.sample(PARTITIONS, 100) for _ in range(8)])
        return pop_and_ack(send_together, 8)

    push_together(send_together, [PARTITIONS[start::10] for start in range(10)])  # a backlog, so that no pop waits
    assert_allocations_per_message(counter, run_round, 1)
