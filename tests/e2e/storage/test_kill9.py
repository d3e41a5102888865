"""kill -9 at random moments under load: acknowledged messages stay present, exactly once and in order."""

import json
import os
import pathlib
import random
import shutil
import time

import pytest

from crash_load import IDLE_QUEUE, HttpClient, Load
from harness import window_keys
from lake_check import check_lake
from soak_load import Soak
from test_queenctl_data import verify
from waiting import wait_until

pytestmark = pytest.mark.on_disk

LEASE_SECONDS = 1
SOAK_SECONDS = float(os.environ.get("QUEEN_KILL9_SECONDS", "15"))
SOAK_SETTINGS = {
    "QUEEN_RAFT_SEGMENT_BYTES": "8192",
    "QUEEN_RAFT_DURABLE_EVERY_MS": "50",
    "RETENTION_INTERVAL": "50",
    "QUEEN_QLOG_SEAL_AGE_S": "2",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
    "QUEEN_STORE_SCRUB_EVERY_S": "1",
    "QUEEN_STORE_SCRUB_ROWS_PER_S": "100000",
}
KILLS_PER_VERIFY = 7


def kill_many_times(broker, load: Load, rng: random.Random, kills: int) -> None:
    """Kills in pairs: once at a random moment, and once after checking all acknowledged writes."""
    for pair in range(kills // 2):
        if pair % 5 == 4:
            # Also kill during recovery.
            broker.spawn()
            time.sleep(rng.uniform(0.002, 0.06))
        else:
            broker.start()
            time.sleep(rng.uniform(0.020, 0.400))
        broker.kill9()
        broker.start()
        load.check_log()
        assert load.ledger.errors == []
        broker.kill9()


def finish(broker, load: Load) -> dict[tuple[str, str], list[str]]:
    """Stops the workload and checks all acknowledged writes. Requires a running broker."""
    load.stop()
    ledger = load.ledger
    log = load.check_log()
    total = sum(len(records) for records in log.values())
    print(f"{total} messages, {ledger.repeats} pushes repeated, {len(ledger.acked)} acked, applied {ledger.applied}")
    assert total == sum(len(offsets) for offsets in ledger.acknowledged.values()), (
        "a record without an acknowledged push"
    )
    load.drain(total, LEASE_SECONDS)
    stored = {(queue, transaction) for (queue, _), records in log.items() for transaction in records}
    assert ledger.acked.keys() <= stored
    assert stored <= ledger.acked.keys() | ledger.maybe_acked
    # After a final crash and the expiry of all leases, no acked message is redelivered.
    broker.kill9()
    broker.start()
    time.sleep(LEASE_SECONDS + 0.2)
    load.drain(total, LEASE_SECONDS)
    assert (
        ledger.increments_applied
        <= load.read_counter(HttpClient(broker.port))[0]
        <= ledger.increments_applied + ledger.increments_unknown
    )
    assert ledger.errors == []
    return log


def seed_of_run() -> int:
    seed = int(os.environ.get("QUEEN_TEST_SEED", "0")) or random.SystemRandom().randrange(1, 1 << 31)
    print(f"QUEEN_TEST_SEED={seed}")
    return seed


def start_load(broker, queues: list[str], seed: int) -> Load:
    broker.start()
    load = Load(broker.port, seed, queues)
    for queue in load.queues:
        response = broker.post(
            "/api/v1/configure", {"queue": queue, "options": {"leaseTime": LEASE_SECONDS, "retryLimit": 1000}}
        )
        assert response.status_code in (200, 201), response.text
    load.push_to_idle_queue()
    load.start()
    time.sleep(0.3)
    broker.kill9()
    return load


def run(broker, queues: list[str], kills: int) -> dict[tuple[str, str], list[str]]:
    seed = seed_of_run()
    load = start_load(broker, queues, seed)
    try:
        kill_many_times(broker, load, random.Random(seed), kills)
        broker.start()
        time.sleep(0.3)
        return finish(broker, load)
    finally:
        load.stopping.set()


def wait_lake(bucket, total: int) -> None:
    """Waits until the manifests count every committed record."""
    wait_until(
        lambda: sum(json.loads(bucket.get(key))["records"] for key in window_keys(bucket.keys())),
        lambda counted: counted >= total,
        seconds=90,
        interval=0.3,
    )


@pytest.mark.full
def test_acknowledged_writes_survive_50_kills_and_each_record_is_in_one_object(make_broker, bucket):
    queues = ["orders", "rides", "meters"]
    broker = make_broker(
        **bucket.settings(
            ",".join([*queues, IDLE_QUEUE]),
            QUEEN_S3_MAX_WINDOW_MS="1000",
            QUEEN_S3_SAFE_GUARD_MS="200",
            QUEEN_S3_LEASE_TTL_MS="1000",
            QUEEN_S3_CHECKPOINT_EVERY="5",
        )
    )
    log = run(broker, queues, 50)
    wait_lake(bucket, sum(len(records) for records in log.values()))
    check_lake(bucket, log)


def test_acknowledged_writes_survive_10_kills_with_tiny_segments_and_shared_logs(make_broker):
    broker = make_broker(QUEEN_RAFT_SEGMENT_BYTES="4096", QUEEN_QLOG_SHARDS="3", QUEEN_RAFT_DURABLE_EVERY_MS="100")
    run(broker, [f"q{n}" for n in range(6)], 10)


@pytest.mark.parametrize("ends", ["terminate", "kill9"])
def test_a_queue_idle_since_before_a_crash_does_not_block_later_startups(make_broker, ends):
    """A checkpoint taken after replay must not expect a log to extend beyond its own last entry."""
    broker = make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="50").start(QUEEN_RAFT_DURABLE_EVERY_MS="3600000")
    for queue in ("first", "second", "third"):
        broker.push([{"queue": queue, "partition": "p", "transactionId": queue, "payload": 1}])
    broker.kill9()
    for _ in range(3):
        broker.start()
        time.sleep(0.2)  # lets the replayed entries be checkpointed
        getattr(broker, ends)()
    broker.start()
    for queue in ("first", "second", "third"):
        assert [record["transactionId"] for record in broker.fetch_all(queue, "p")] == [queue]


def check_copy(broker, copy: pathlib.Path) -> int:
    """Verifies a copy of the crashed directory with queenctl. Returns the number of files."""
    shutil.copytree(broker.directory, copy)
    report = verify(copy)
    assert report["healthy"], [each for each in report["findings"] if each["severity"] != "note"]
    assert report["wouldBoot"], [each for each in report["findings"] if each["severity"] != "note"]
    files = sum(path.is_file() for path in copy.rglob("*"))
    shutil.rmtree(copy)
    return files


def kill_for(broker, soak: Soak, rng: random.Random, seconds: float) -> None:
    """Kills at random moments, one time in five during startup, and checks the state after each restart."""
    kills = checks = copies = files = 0
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        if rng.random() < 0.2:
            broker.spawn()
            time.sleep(rng.uniform(0.002, 0.150))
            broker.kill9()
            kills += 1
        broker.start()
        soak.check()
        checks += 1
        time.sleep(rng.uniform(0.0, 1.5))
        broker.kill9()
        kills += 1
        if checks % KILLS_PER_VERIFY == 1:
            files += check_copy(broker, broker.directory.parent / "copy")
            copies += 1
    deleted = sum(getattr(owner, "deleted", 0) for owner in soak.owners)
    aged = sum(soak.aging.starts.values())
    print(
        f"{kills} kills in {seconds:.0f} s, {checks} restarts checked, {copies} copies verified ({files} files), "
        f"{deleted} queues deleted, {aged} messages aged away, {[owner.steps for owner in soak.owners]} steps of "
        "owners"
    )


@pytest.mark.full
@pytest.mark.long
@pytest.mark.timeout(SOAK_SECONDS + 600)
def test_acknowledged_writes_survive_the_soak_run(make_broker):
    """Runs for QUEEN_KILL9_SECONDS with tiny segments, 20 checkpoints a second, retention, queue
    deletion, reclaim and scrubs.

    Expired and deleted messages must disappear on time and never reappear."""
    broker = make_broker(**SOAK_SETTINGS).start()
    seed = seed_of_run()
    soak = Soak(broker.port, seed)
    soak.configure(broker.post, LEASE_SECONDS)
    soak.start()
    time.sleep(0.3)
    broker.kill9()
    try:
        kill_for(broker, soak, random.Random(seed), SOAK_SECONDS)
        broker.start()
        soak.stop_all_but_retained()
        finish(broker, soak.kept)
        assert [line for line in broker.log().splitlines() if " ERROR " in line] == []
    finally:
        soak.abandon()
