"""On a full volume, responses stay correct and no acknowledged message is lost. Needs root."""

import contextlib
import os
import pathlib
import random
import re
import shutil
import subprocess
import time

import pytest
import requests

from harness import Broker
from lake_directory import LakeDirectory
from mounts import mounted, require_root
from queue_ops import configure
from requirements import require
from s3_proxy import Proxy
from sink_settings import FAST
from waiting import wait_until

SIZE_MB = 24


@pytest.fixture
def volume():
    """A small RAM-backed volume."""
    with mounted("-t", "tmpfs", "-o", f"size={SIZE_MB}m", "tmpfs") as path:
        yield path


RESERVE = 64 << 20
LARGE_MB = 220


@pytest.fixture(params=["ext4", "tmpfs"])
def large_volume(request, work):
    """Large enough for the reserve; ext4 has blocks, inodes and a journal that can run out as well."""
    require_root()
    source = ["-t", "tmpfs", "-o", f"size={LARGE_MB}m", "tmpfs"]
    if request.param == "ext4":
        require(shutil.which("mkfs.ext4"), "mkfs.ext4")
        image = work / "image"
        image.touch()
        os.truncate(image, LARGE_MB << 20)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], check=True)
        source = ["-o", "loop", image]
    with mounted(*source) as path:
        yield path


@pytest.fixture
def on_volume(volume, work):
    made: list[Broker] = []

    def make(**settings: str) -> Broker:
        broker = Broker(volume / "data", QUEEN_RAFT_QLOG_ZSTD_LEVEL="0", **settings)
        broker.log_path = work / "broker.log"
        made.append(broker)
        return broker

    yield make
    for broker in made:
        broker.close()


class Pusher:
    """Pushes distinct payloads of one size and records which were accepted and which were rejected."""

    def __init__(self, broker: Broker):
        self.broker = broker
        self.rng = random.Random(11)
        self.stored: list[str] = []
        self.rejected: list[str] = []

    def push(self, size: int = 50_000):
        transaction = f"t{len(self.stored) + len(self.rejected)}"
        response = self.broker.post(
            "/api/v1/push",
            {
                "items": [
                    {
                        "queue": "q",
                        "partition": "p",
                        "transactionId": transaction,
                        "payload": self.rng.randbytes(size // 2).hex(),
                    }
                ]
            },
        )
        if response.status_code == 201:
            assert response.json()[0]["offset"] == len(self.stored)
            self.stored.append(transaction)
        else:
            self.rejected.append(transaction)
        return response

    def fill(self) -> requests.Response:
        for _ in range(SIZE_MB * 1_000_000 // 50_000 * 2):
            response = self.push()
            if response.status_code != 201:
                return response
        raise AssertionError("the volume takes all")

    def check(self) -> None:
        assert [record["transactionId"] for record in self.broker.fetch_all("q", "p")] == self.stored


def consume(broker: Broker, count: int) -> list[str]:
    popped = broker.pop("q", batch=count, consumerGroup="g", subscriptionMode="all")
    assert all(result["success"] for result in broker.ack_all(popped, "g"))
    return [message["transactionId"] for message in popped["messages"]]


def test_above_the_high_mark_pushes_are_507_and_consumers_continue(on_volume):
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="85", QUEEN_RAFT_DISK_LOW_PCT="80").start()
    pusher = Pusher(broker)
    first = pusher.fill()
    assert first.status_code == 507, first.text
    assert first.json()["code"] == "storage_full", first.text
    assert [pusher.push(10).status_code for _ in range(5)] == [507] * 5
    kv = broker.post("/api/v1/kv", {"operations": [{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}]})
    assert kv.status_code == 507
    health = broker.get("/health")
    assert health.status_code == 200
    assert health.json()["warnings"][0]["code"] == "disk"
    assert consume(broker, 20) == pusher.stored[:20]
    broker.kill9()
    broker.start()
    pusher.check()
    assert consume(broker, 20) == pusher.stored[20:40]
    assert pusher.push(10).status_code == 507


@pytest.mark.full
@pytest.mark.parametrize("remedy", ["delete", "delete and restart", "retention", "purge"])
def test_removing_messages_frees_a_full_volume_before_the_seal_age(on_volume, remedy):
    broker = on_volume(
        QUEEN_RAFT_DISK_HIGH_PCT="60",
        QUEEN_RAFT_DISK_LOW_PCT="50",
        RETENTION_INTERVAL="200",
        QUEEN_RAFT_TXN_WINDOW_MIN_S="1",
    ).start()
    assert Pusher(broker).fill().status_code == 507
    if remedy == "purge":
        assert broker.post("/api/v1/resources/queues/q/purge", {}).ok
    if remedy in ("retention", "purge"):
        options = {"retentionEnabled": remedy == "retention", "retentionSeconds": 1, "dedupWindowSeconds": 1}
        configure(broker, "q", **options)
    else:
        assert requests.delete(broker.url("/api/v1/resources/queues/q")).ok
    if remedy == "delete and restart":
        broker.kill9()
        broker.start()
    wait_until(lambda: broker.post("/api/v1/push", {"items": [{"queue": "other", "payload": 1}]}).ok, interval=0.2)


def test_a_full_volume_blocks_pushes_before_the_next_watermark_check(on_volume):
    """Pushes can fill the volume between two usage checks, even though later small pushes would still fit."""
    broker = on_volume(
        QUEEN_RAFT_DISK_HIGH_PCT="85", QUEEN_RAFT_DISK_LOW_PCT="80", QUEEN_TEST_DISK_CHECK_MS="60000"
    ).start()
    pusher = Pusher(broker)
    assert pusher.fill().status_code == 507
    assert [pusher.push(10).status_code for _ in range(5)] == [507] * 5


def test_pushes_are_accepted_again_when_space_is_freed(on_volume, volume):
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="85", QUEEN_RAFT_DISK_LOW_PCT="80")
    ballast = volume / "ballast"
    ballast.write_bytes(bytes(12_000_000))
    broker.start()
    pusher = Pusher(broker)
    assert pusher.fill().status_code == 507
    ballast.unlink()
    wait_until(lambda: pusher.push(10).status_code == 201)
    pusher.check()


def fill_to_the_last_byte(broker: Broker) -> Pusher:
    """With the watermark at 100%, the file system itself rejects the write."""
    pusher = Pusher(broker.start())
    first = pusher.fill()
    assert first.status_code == 507, first.text
    assert first.json()["code"] == "storage_full", first.text
    while pusher.push(200).status_code == 201:
        pass
    return pusher


def test_a_full_disk_loses_no_acknowledged_message(on_volume, volume):
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="100")
    ballast = volume / "ballast"
    ballast.write_bytes(bytes(1_000_000))
    pusher = fill_to_the_last_byte(broker)
    pusher.check()
    broker.kill9()
    broker.start()
    pusher.check()
    broker.kill9()
    ballast.unlink()
    broker.start()
    pusher.check()
    assert pusher.push(10).status_code == 201


def test_a_node_on_a_full_disk_continues_and_recovers_without_a_restart(on_volume, volume):
    """Runs long enough for a checkpoint to become due."""
    ballast = volume / "ballast"
    ballast.write_bytes(bytes(12_000_000))
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="100")
    pusher = fill_to_the_last_byte(broker)
    until = time.monotonic() + 2.5
    while time.monotonic() < until:
        assert pusher.push(10_000).status_code == 507
        assert broker.get("/health").status_code == 200, broker.log()[-1500:]
        time.sleep(0.05)
    ballast.unlink()
    wait_until(lambda: pusher.push(10).status_code == 201)
    pusher.check()


def test_freeing_space_is_enough_to_recover_from_a_full_disk(on_volume, volume):
    ballast = volume / "ballast"
    ballast.write_bytes(bytes(12_000_000))
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="100").start()
    pusher = Pusher(broker)
    assert pusher.fill().status_code == 507
    ballast.unlink()
    # If the volume filled completely, writes stay blocked until the next watermark check.
    wait_until(lambda: pusher.push().status_code == 201)
    assert consume(broker, 20) == pusher.stored[:20]
    pusher.check()


@pytest.mark.full
def test_usage_agrees_with_df_when_blocks_are_reserved_for_root(work):
    require_root()
    require(shutil.which("mkfs.ext4"), "mkfs.ext4")
    subprocess.run(["mkfs.ext4", "-q", "-m", "30", work / "image", "64M"], check=True)
    with mounted("-o", "loop", work / "image") as path, contextlib.closing(Broker(path / "data")) as broker:
        (path / "ballast").write_bytes(bytes(16 << 20))
        ratio = re.search(r"^queen_disk_used_ratio\S* (\S+)", broker.start().get("/metrics/prometheus").text, re.M)[1]
        percent = subprocess.check_output(["df", "--output=pcent", path], text=True).split()[-1]
        assert 100 * float(ratio) == pytest.approx(int(percent.rstrip("%")), abs=3)


def free_of(path: pathlib.Path) -> int:
    use = os.statvfs(path)
    return use.f_bavail * use.f_frsize


def fill_up(ballast: pathlib.Path) -> None:
    """Fills the volume from outside the broker."""
    with open(ballast, "ab", buffering=0) as out:
        for size in (1 << 20, 4096, 1):
            try:
                while True:
                    out.write(bytes(size))
            except OSError:
                continue


def drain_a_little(broker: Broker, pusher: Pusher, done: list[str], times: int) -> None:
    """Checks that pops, acks and deletes succeed on a full node."""
    for _ in range(times):
        done += consume(broker, 1)
        response = broker.post("/api/v1/kv", {"operations": [{"op": "delete", "ns": "n", "key": f"k{len(done)}"}]})
        assert response.status_code == 200, response.text
    assert done == pusher.stored[: len(done)]


@pytest.mark.sample(1)
def test_a_full_volume_drains_using_the_reserve_and_recovers(large_volume, work):
    """The broker is killed in each phase."""
    ballast, reserve = large_volume / "ballast", large_volume / "data/reserve.bin"

    def whole() -> bool:
        return reserve.exists() and reserve.stat().st_size == RESERVE and reserve.stat().st_blocks * 512 >= RESERVE

    broker = Broker(
        large_volume / "data",
        QUEEN_RAFT_QLOG_ZSTD_LEVEL="0",
        QUEEN_RAFT_SEGMENT_BYTES="262144",
        QUEEN_RAFT_DURABLE_EVERY_MS="100",
        QUEEN_RAFT_DISK_HIGH_PCT="100",
        QUEEN_RAFT_DISK_LOW_PCT="90",
        QUEEN_TEST_DISK_CHECK_MS="10",
    )
    broker.log_path = work / "broker.log"
    try:
        broker.start()
        pusher, done = Pusher(broker), []
        for _ in range(60):
            assert pusher.push(20_000).status_code == 201
        puts = [{"op": "put", "ns": "n", "key": f"k{n}", "value": n, "forever": True} for n in range(100)]
        assert broker.post("/api/v1/kv", {"operations": puts}).status_code == 200
        wait_until(whole)

        # The volume fills at run time. Calls that add no data keep working, across segment rolls and checkpoints.
        fill_up(ballast)
        assert free_of(large_volume) == 0
        assert pusher.push(200_000).status_code == 507
        drain_a_little(broker, pusher, done, 10)
        wait_until(lambda: not reserve.exists())
        assert [pusher.push(10).status_code for _ in range(5)] == [507] * 5
        assert broker.post("/api/v1/kv", {"operations": puts[:1]}).status_code == 507
        health = broker.get("/health")
        assert health.status_code == 200
        assert "disk" in [warning["code"] for warning in health.json()["warnings"]]
        pusher.check()

        # Restart on a full volume, with the reserve already released.
        broker.kill9()
        broker.start()
        assert pusher.push(10).status_code == 507
        drain_a_little(broker, pusher, done, 10)

        # Completely full with no reserve: the broker starts, serves reads and rejects writes.
        fill_up(ballast)
        broker.kill9()
        broker.start()
        pusher.check()
        assert pusher.push(10).status_code == 507

        # Space is freed. The broker recreates the reserve without a restart.
        ballast.unlink()
        wait_until(lambda: pusher.push(10).status_code == 201)
        wait_until(whole)
        drain_a_little(broker, pusher, done, 10)
        pusher.check()

        # The volume is full at startup, and the reserve still exists.
        broker.kill9()
        fill_up(ballast)
        broker.start()
        # The reserve does not count as free space.
        wait_until(lambda: pusher.push(20_000).status_code == 507)
        assert free_of(large_volume) > RESERVE - (1 << 20)
        drain_a_little(broker, pusher, done, 5)
        assert broker.terminate() == 0
        broker.start()
        pusher.check()
        drain_a_little(broker, pusher, done, 5)
    finally:
        broker.close()


def test_a_volume_filled_by_a_retention_hold_reports_the_cause(on_volume):
    """The sink that the queue waits for does not run."""
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="60", QUEEN_RAFT_DISK_LOW_PCT="50", RETENTION_INTERVAL="50").start()
    options = {"retentionEnabled": True, "retentionSeconds": 1, "retentionSinkHold": "default"}
    configure(broker, "q", **options)
    pusher = Pusher(broker)
    pusher.fill()
    response = wait_until(pusher.push, lambda response: "retention hold" in response.text, interval=0.2)
    assert response.status_code == 507
    assert "the retention hold of sinks" in response.text
    assert [hold["queue"] for hold in broker.get("/status").json()["retentionHolds"]] == ["q"]
    warnings = {warning["code"]: warning["text"] for warning in broker.get("/health").json()["warnings"]}
    assert warnings["retention_hold"].endswith("/status lists the queues")  # /health is public, so it names none
    pusher.check()


HELD = {"retentionEnabled": True, "retentionSeconds": 1, "dedupWindowSeconds": 1, "retentionSinkHold": "default"}


@pytest.mark.sample(1)
@pytest.mark.long
@pytest.mark.parametrize("restart", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize(
    "size_mb", [pytest.param(SIZE_MB, id="small"), pytest.param(160, id="with_reserve", marks=pytest.mark.full)]
)
def test_a_sink_whose_bucket_returns_frees_the_volume_that_its_hold_has_filled(work, bucket, clock, size_mb, restart):
    proxy = Proxy(bucket.server_info["endpoint"])  # not started, so the bucket is away
    settings = {
        **bucket.settings("q"),
        **FAST,
        **clock.settings,
        "QUEEN_S3_ENDPOINT": proxy.endpoint,
        "QUEEN_RAFT_QLOG_ZSTD_LEVEL": "0",
        "RETENTION_INTERVAL": "200",
        "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
        "QUEEN_RAFT_DISK_HIGH_PCT": "60",
        "QUEEN_RAFT_DISK_LOW_PCT": "50",
    }
    with (
        mounted("-t", "tmpfs", "-o", f"size={size_mb}m", "tmpfs") as volume,
        contextlib.closing(Broker(volume / "data", **settings)) as broker,
        contextlib.ExitStack() as cleanup,
    ):
        broker.log_path = work / "broker.log"
        cleanup.callback(proxy.stop)
        assert broker.start().post("/api/v1/configure", {"queue": "q", "options": HELD}).ok

        # Slowly enough for the watermark to close before the volume is full.
        pusher = Pusher(broker)
        refusal = wait_until(lambda: pusher.push(size_mb * 10_000), lambda response: not response.ok, interval=0.05)
        assert refusal.status_code == 507
        assert broker.get("/api/v1/lake").json()["ok"] is False
        if restart:
            broker.kill9()
            broker.start()
        assert pusher.push(10).status_code == 507

        clock.advance(2)  # ends the window
        proxy.start()
        mirrored = broker.wait_sink("q", lambda row: row["records"] == len(pusher.stored))
        assert mirrored["recordsLost"] == 0
        clock.advance(61)  # the hold keeps every message for a minute
        wait_until(lambda: pusher.push(10).status_code == 201, interval=0.2, explain=broker.log_tail)
        wait_until(lambda: broker.get("/api/v1/lake").json()["ok"])


def test_a_client_cannot_use_the_exemption_of_a_system_namespace(on_volume):
    broker = on_volume(QUEEN_RAFT_DISK_HIGH_PCT="30", QUEEN_RAFT_DISK_LOW_PCT="20").start()
    assert Pusher(broker).fill().status_code == 507
    wait_until(lambda: "disk" in warning_codes(broker))

    for ns in ("queen-s3", "queen-locks", "queen-kafka", "queen-restore", "px.directory", "placement"):
        put = {"op": "put", "ns": ns, "key": "k", "value": 1, "forever": True}
        assert broker.post("/api/v1/system/kv", [put]).status_code == 507, ns
        assert broker.post("/api/v1/system/kv", [{"op": "delete", "ns": ns, "key": "k"}]).status_code == 200, ns


def warning_codes(broker: Broker) -> list[str]:
    return [warning["code"] for warning in broker.get("/health").json()["warnings"]]


@pytest.mark.long
def test_a_sink_that_cannot_write_its_rows_is_unhealthy_until_it_can(on_volume, volume, work):
    broker = on_volume(**{**LakeDirectory(work / "lake").settings("q"), **FAST}).start()
    pusher = Pusher(broker)
    assert pusher.push(10).ok
    broker.wait_sink("q", lambda row: row["records"] == 1)

    # The volume is too small for a reserve. Changes of options use up what the logs have preallocated.
    fill_up(volume / "ballast")
    pusher.fill()

    def lake_after_a_write() -> dict:
        broker.post("/api/v1/configure", {"queue": "other", "options": {"task": random.randbytes(100).hex()}})
        return broker.get("/api/v1/lake").json()

    lake = wait_until(lake_after_a_write, lambda lake: not lake["ok"], seconds=20, interval=0.01)

    assert "storage_full" in lake["error"]
    assert [queue["healthy"] for queue in lake["queues"]] == [False]
    assert broker.get("/status").json()["s3"]["sinks"][0]["ok"] is False
    assert "sink" in warning_codes(broker)
    assert 'queen_s3_healthy{queue="q"} 0' in broker.get("/metrics/prometheus").text
    assert "lake_unavailable" in broker.get("/api/v1/advice").text

    (volume / "ballast").unlink()
    wait_until(lambda: broker.get("/api/v1/lake").json()["ok"], interval=0.2)
    assert "sink" not in warning_codes(broker)
