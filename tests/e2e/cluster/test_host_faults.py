"""The preloaded library of the campaign really loses unsynced writes, moves the clock and fills the disk."""

import os
import signal
import subprocess
import sys
import time

import pytest

from campaign.host import Host, build_library
from queue_ops import configure
from waiting import wait_until


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return build_library(tmp_path_factory.mktemp("library"))


@pytest.fixture
def host(library, work):
    (work / "data").mkdir()
    return Host(library, work / "data")


def run_and_kill(host: Host, work, statements: str) -> bytes:
    """Runs statements on the file descriptor `f`, and returns what the file holds after a power loss."""
    program = (
        f"import os, threading, time\nf = os.open('{work}/data/file', os.O_RDWR | os.O_CREAT)\n{statements}\n"
        "os.kill(os.getpid(), 9)"
    )
    assert (
        subprocess.run([sys.executable, "-c", program], env={**os.environ, **host.environment}).returncode
        == -signal.SIGKILL
    )
    host.lose_unsynced_writes()
    return (work / "data/file").read_bytes()


@pytest.mark.parametrize(
    "statements, left",
    [
        ("os.write(f, b'lost')", b""),
        ("os.write(f, b'kept'); os.fsync(f); os.write(f, b'lost')", b"kept"),
        ("os.write(f, b'kept'); os.fdatasync(f); os.pwrite(f, b'XXXXX', 1); os.writev(f, [b'a', b'b'])", b"kept"),
        ("os.write(f, b'kept'); os.fsync(f); os.ftruncate(f, 1); os.pwrite(f, b'X', 9)", b"kept"),
        ("os.write(f, b'kept'); os.fsync(f); os.ftruncate(f, 1); os.fsync(f)", b"k"),
    ],
)
def test_power_loss_keeps_exactly_the_synced_bytes(host, work, statements, left):
    assert run_and_kill(host, work, statements) == left


def test_a_sync_does_not_cover_a_write_that_follows_its_start(host, work):
    host.control.sync_delay_us = 3_000_000
    statements = "os.write(f, b'kept'); threading.Timer(1.5, os.write, (f, b'lost')).start(); os.fsync(f)"
    assert run_and_kill(host, work, statements) == b"kept"


def push_one(broker, name: str):
    return broker.post(
        "/api/v1/push", {"items": [{"queue": "q", "partition": "p", "transactionId": name, "payload": 1}]}
    )


def test_a_broker_loses_an_acknowledged_write_only_if_its_syncs_are_ignored(host, make_broker):
    broker = make_broker(**host.environment, QUEEN_RAFT_DURABLE_EVERY_MS="3600000").start()
    assert push_one(broker, "synced").status_code == 201
    host.control.ignores_syncs = 1
    assert push_one(broker, "unsynced").status_code == 201
    broker.kill9()
    assert host.lose_unsynced_writes() > 0
    assert [record["transactionId"] for record in broker.start().fetch_all("q", "p")] == ["synced"]


def test_a_broker_sees_the_shifted_clock_and_the_full_disk(host, make_broker):
    broker = make_broker(**host.environment).start()
    host.control.clock_offset_us = 3 * 366 * 86400 * 1_000_000
    assert push_one(broker, "later").status_code == 201
    assert int(broker.fetch_all("q", "p")[0]["ts"][:4]) >= time.gmtime().tm_year + 3
    host.control.reports_full = 1
    wait_until(lambda: push_one(broker, "later").status_code == 507)


def test_retention_frees_the_disk_after_the_clock_was_set_back(host, make_broker):
    broker = make_broker(
        **host.environment, RETENTION_INTERVAL="200", QUEEN_RAFT_TXN_WINDOW_MIN_S="1", QUEEN_QLOG_SEAL_AGE_S="1"
    ).start()
    host.control.clock_offset_us = 86400 * 1_000_000
    options = {"retentionEnabled": True, "retentionSeconds": 3600, "dedupWindowSeconds": 1}
    configure(broker, "q", **options)
    host.control.clock_offset_us = 0
    assert push_one(broker, "expires").status_code == 201
    assert broker.files_with("qlog", "expires")
    configure(broker, "q", retentionSeconds=2)
    wait_until(lambda: not broker.files_with("qlog", "expires"))
