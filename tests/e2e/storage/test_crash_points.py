"""Kills the broker at each named crash point and compares the recovered state with the responses
that clients received."""

import json
import re
import threading
import time

import pytest

from crash_load import HttpClient, Load

pytestmark = pytest.mark.on_disk

POINTS = [
    "batcher.drained",
    "planner.planned",
    "propose.sent",
    "qlog.record_written",
    "log.appended",
    "qlog.record_fsynced",
    "log.flushed",
    "commit.before_apply",
    "apply.mid_entry",
    "apply.store_committed",
    "durable.files_synced",
    "durable.store_committed",
    "seg.rolled",
    "seg.qidx_written",
]
SMALL = {
    "QUEEN_RAFT_SEGMENT_BYTES": "8192",
    "QUEEN_RAFT_DURABLE_EVERY_MS": "150",
    "QUEEN_RAFT_QLOG_ZSTD_LEVEL": "0",
    "RETENTION_INTERVAL": "3600000",
}
HELD_LEASE_SECONDS = 60


class MatrixLoad(Load):
    """`orders` is only verified, `warm` is popped and acked, and `held` is popped but never acked.

    Calls that span several queues or keys are never retried, so that their atomicity can be checked."""

    SPREAD = ("spread1", "spread2", "spread3")

    def __init__(self, port: int, seed: int):
        super().__init__(port, seed, ["orders", "warm", "held"], partitions=2, pushers=2, consumers=2)
        self.held: dict[str, int] = {}
        self.spread_acknowledged: set[str] = set()
        self.keys_acknowledged = 0
        self.threads += [
            threading.Thread(target=self.guard, args=(work, 0)) for work in (self.hold, self.spread, self.set_keys)
        ]

    def consume(self, number: int) -> None:
        caller = HttpClient(self.port)
        while not self.stopping.is_set():
            if not self.pop_and_ack(caller, "warm", number == 1):
                time.sleep(0.01)

    def hold(self, number: int) -> None:
        """Pops without acking. The leased messages must not be redelivered during the test."""
        caller = HttpClient(self.port)
        while not self.stopping.is_set():
            self.pop_held(caller)
            time.sleep(0.02)

    def pop_held(self, caller: HttpClient) -> None:
        response = caller.call("GET", "/api/v1/pop/queue/held?consumerGroup=holders&subscriptionMode=all&batch=5")
        if response is None or response[0] != 200:
            return
        with self.ledger.lock:
            for message in json.loads(response[1])["messages"]:
                name = message["transactionId"]
                if name in self.held:
                    self.ledger.errors.append(f"{name} is leased to two")
                self.held[name] = message["offset"]

    def spread(self, number: int) -> None:
        caller = HttpClient(self.port)
        made = 0
        while not self.stopping.is_set():
            made += 1
            name = f"s{made}"
            items = [
                {"queue": queue, "partition": "p", "transactionId": name, "payload": made} for queue in self.SPREAD
            ]
            response = caller.call("POST", "/api/v1/push", json.dumps({"items": items}))
            if response is not None and response[0] == 201:
                self.spread_acknowledged.add(name)
            time.sleep(0.004)

    def set_keys(self, number: int) -> None:
        caller = HttpClient(self.port)
        made = 0
        while not self.stopping.is_set():
            made += 1
            puts = [{"op": "put", "ns": "crash", "key": f"k{n}", "value": made, "forever": True} for n in range(4)]
            response = caller.call("POST", "/api/v1/kv", json.dumps({"operations": puts}))
            if response is not None and response[0] == 200:
                self.keys_acknowledged = made
            time.sleep(0.004)

    # ---- checks ----

    def check_atomicity(self) -> None:
        """Checks that each call wrote either all of its queues and keys or none."""
        caller = HttpClient(self.port)
        acknowledged = set(self.spread_acknowledged)
        keys_acknowledged = self.keys_acknowledged
        logs = [[name for name, _ in self.read_spread(caller, queue)] for queue in self.SPREAD]
        # The producer keeps running, so recent pushes may appear only in the queues that are read later.
        shortest = min(len(log) for log in logs)
        assert logs[0][:shortest] == logs[1][:shortest] == logs[2][:shortest]
        assert len(set(logs[0])) == len(logs[0])
        assert acknowledged <= set(logs[0][:shortest]), sorted(acknowledged - set(logs[0][:shortest]))
        gets = [{"op": "get", "ns": "crash", "key": f"k{n}"} for n in range(4)]
        status, raw = caller.call("POST", "/api/v1/kv", json.dumps({"operations": gets}))
        assert status == 200, raw
        values = [row.get("value") if row["found"] else 0 for row in json.loads(raw)["results"]]
        assert len(set(values)) == 1, (values, keys_acknowledged)
        assert values[0] >= keys_acknowledged, (values, keys_acknowledged)

    def read_spread(self, caller: HttpClient, queue: str) -> list[tuple[str, str]]:
        records: list[tuple[str, str]] = []
        while True:
            body = {"entries": [{"queue": queue, "partition": "p", "offset": len(records), "maxBytes": 8388608}]}
            status, raw = caller.call("POST", "/api/v1/fetch", json.dumps(body))
            assert status == 200, raw
            entry = json.loads(raw)["entries"][0]
            found = entry.get("records", [])
            if not found:
                return records
            for record in found:
                assert record["offset"] == len(records), (queue, record)
                records.append((record["transactionId"], json.dumps(record["payload"])))


def begin(broker, seed: int, **settings: str) -> MatrixLoad:
    broker.start(**settings)
    load = MatrixLoad(broker.port, seed)
    for queue in load.queues:
        lease = HELD_LEASE_SECONDS if queue == "held" else 1
        response = broker.post(
            "/api/v1/configure", {"queue": queue, "options": {"leaseTime": lease, "retryLimit": 1000}}
        )
        assert response.status_code in (200, 201), response.text
    load.push_to_idle_queue()
    return load.start()


def check_invariants(load: MatrixLoad) -> None:
    load.check_log()
    load.check_atomicity()
    assert load.ledger.errors == []


def errors_of(broker) -> list[str]:
    return [line for line in broker.log().splitlines() if " ERROR " in line]


def die_at(broker, point: str, times: int) -> None:
    """Runs the workload until the broker dies at the crash point."""
    broker.spawn(QUEEN_TEST_FAULTS=f"{point}:{times}")
    assert broker.wait_exit(30) == -9, broker.log()[-2000:]
    assert broker.log().count(f"fault: crash point {point} fired") == times


@pytest.mark.sample(2)
@pytest.mark.parametrize("point", POINTS)
def test_a_crash_point_loses_and_duplicates_nothing(make_broker, point):
    broker = make_broker(**SMALL)
    load = begin(broker, seed=POINTS.index(point) + 1)
    try:
        broker.terminate()
        for times in (1, 2):
            die_at(broker, point, times)
            broker.start(timeout=20)
            check_invariants(load)
            broker.kill9()
        broker.start()
        load.stop()
        check_invariants(load)
        load.pop_held(HttpClient(broker.port))
        assert load.ledger.errors == []
        assert errors_of(broker) == []
    finally:
        load.stopping.set()


def test_a_stop_under_load_leaves_nothing_to_replay(make_broker):
    broker = make_broker(**SMALL)
    load = begin(broker, seed=70)
    try:
        for _ in range(3):
            time.sleep(0.4)
            assert broker.terminate() == 0
            broker.start()
            check_invariants(load)
            replayed = re.findall(r"recovered .*?replayed=(\d+)", broker.log())
            assert replayed[-1] == "0", replayed
        load.stop()
        check_invariants(load)
        assert errors_of(broker) == []
    finally:
        load.stopping.set()


@pytest.mark.full
def test_state_is_recovered_from_the_logs_alone(make_broker):
    """The checkpoint interval is an hour, so no checkpoint is taken."""
    never = {**SMALL, "QUEEN_RAFT_DURABLE_EVERY_MS": "3600000", "QUEEN_RAFT_DURABLE_EVERY_BYTES": str(1 << 40)}
    broker = make_broker(**never)
    load = begin(broker, seed=100)
    try:
        for _ in range(4):
            time.sleep(0.4)
            broker.kill9()
            broker.start()
            check_invariants(load)
        load.stop()
        check_invariants(load)
        confirmed, most = (
            load.ledger.increments_applied,
            load.ledger.increments_applied + load.ledger.increments_unknown,
        )
        assert confirmed <= load.read_counter(HttpClient(broker.port))[0] <= most
        assert errors_of(broker) == []
    finally:
        load.stopping.set()


def test_an_unknown_point_is_rejected_with_the_list_of_all(make_broker):
    broker = make_broker().spawn(QUEEN_TEST_FAULTS="log.apended:2")
    assert broker.wait_exit() == 2
    lines = [line for line in broker.log().splitlines() if "FATAL: " in line]
    assert len(lines) == 1
    assert "log.apended:2" in lines[0]
    assert all(point in lines[0] for point in POINTS)
    assert not broker.directory.exists()
    # Settings are validated first.
    broker.spawn(QUEEN_TEST_FAULTS="log.apended:2", QUEEN_RAFT_REPLICATOR="paper")
    assert broker.wait_exit() == 1
