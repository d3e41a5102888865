"""On a slow disk, commit groups grow, memory stays bounded and every request gets a response."""

import json
import threading
import time

import pytest

from crash_load import HttpClient
from harness import Broker
from memory import resident_bytes
from waiting import wait_until

SLOW = {
    "QUEEN_TEST_FSYNC_DELAY_MS": "150",
    "QUEEN_RAFT_QLOG_ZSTD_LEVEL": "0",
    "QUEEN_RAFT_PIPELINE": "2",
    "QUEEN_RAFT_BATCH_MAX_BYTES": str(1 << 20),
    "RETENTION_INTERVAL": "3600000",
}
CLIENTS = 24
BODY = 400_000


class ConcurrentPushers:
    """Many clients that push large messages in a closed loop."""

    def __init__(self, port: int):
        self.port = port
        self.stopping = threading.Event()
        self.lock = threading.Lock()
        self.stored: set[str] = set()
        self.statuses: dict[int, int] = {}
        self.threads = [threading.Thread(target=self.push, args=(n,)) for n in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def push(self, number: int) -> None:
        caller = HttpClient(self.port)
        made = 0
        while not self.stopping.is_set():
            made += 1
            name = f"c{number}-{made}"
            body = json.dumps(
                {"items": [{"queue": "q", "partition": f"p{number}", "transactionId": name, "payload": "x" * BODY}]}
            )
            response = caller.call("POST", "/api/v1/push", body)
            status = response[0] if response else 0
            with self.lock:
                self.statuses[status] = self.statuses.get(status, 0) + 1
                if status == 201:
                    self.stored.add(name)

    def stop(self) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join(60)
            assert not thread.is_alive(), "a client is still waiting for a response"


def stored_in(broker: Broker) -> set[str]:
    return {record["transactionId"] for n in range(CLIENTS) for record in broker.fetch_all("q", f"p{n}")}


@pytest.mark.full
def test_a_slow_disk_increases_latency_but_not_memory(make_broker):
    """The admission timeout is long enough that no push is rejected."""
    broker = make_broker(**SLOW, QUEEN_RAFT_ADMIT_MAX_MB="2").start()
    crowd = ConcurrentPushers(broker.port)
    time.sleep(1)
    early = resident_bytes(broker)
    time.sleep(4)
    late = resident_bytes(broker)
    crowd.stop()
    assert set(crowd.statuses) == {201}, crowd.statuses
    # Memory depends on the waiting bodies, the budget and the writes in flight, not on the total pushed.
    assert late - early < CLIENTS * BODY * 3, (early, late, crowd.statuses)
    assert stored_in(broker) == crowd.stored


def test_a_push_is_429_after_the_admission_timeout_and_changes_nothing(make_broker):
    """Acks and pops do not wait for the admission budget."""
    broker = make_broker(**SLOW, QUEEN_RAFT_ADMIT_MAX_MB="1", QUEEN_RAFT_ADMIT_HOLD_MS="200").start(
        QUEEN_TEST_FSYNC_DELAY_MS="700"
    )
    broker.push([{"queue": "q", "partition": "p0", "transactionId": "first", "payload": 1}])
    crowd = ConcurrentPushers(broker.port)
    wait_until(lambda: 429 in crowd.statuses)
    popped = broker.pop("q", partition="p0", consumerGroup="g", subscriptionMode="all", batch="1")
    assert [message["transactionId"] for message in popped["messages"]] == ["first"]
    assert broker.ack_all(popped, "g")[0]["success"]
    rejected = None
    for _ in range(50):
        response = broker.post(
            "/api/v1/push", {"items": [{"queue": "q", "partition": "p0", "payload": "y" * BODY, "transactionId": "z"}]}
        )
        if response.status_code == 429:
            rejected = response
            break
        crowd.stored.add("z")
    crowd.stop()
    assert set(crowd.statuses) <= {201, 429}, crowd.statuses
    assert rejected is not None
    assert rejected.json()["code"] == "overloaded"
    assert int(rejected.headers["Retry-After"]) >= 1
    assert stored_in(broker) == crowd.stored | {"first"}
