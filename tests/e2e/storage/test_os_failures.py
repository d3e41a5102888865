"""Operating system failures: failed syncs, exhausted file descriptors and unsupported file systems."""

import pathlib
import resource
import subprocess
import threading

import pytest

from harness import Broker
from mounts import mounted
from queue_ops import stored_ids
from waiting import wait_until

pytestmark = pytest.mark.on_disk

# A preloaded library that fails fdatasync() and fsync() on log files while a marker file exists.
SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int is_to_fail(int fd) {
  const char* mark = getenv("SHIM_FAILS_WHILE");
  char link[64], path[4096];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t size = readlink(link, path, sizeof path - 1);
  if (size < 5 || mark == NULL) return 0;
  path[size] = 0;
  return strcmp(path + size - 5, ".qlog") == 0 && access(mark, F_OK) == 0;
}
int fdatasync(int fd) {
  if (is_to_fail(fd)) { errno = EIO; return -1; }
  return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd);
}
int fsync(int fd) {
  if (is_to_fail(fd)) { errno = EIO; return -1; }
  return ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(fd);
}
"""


@pytest.fixture
def failing_syncs(work):
    """Returns the environment that makes log syncs fail while a marker file exists, and the marker's path."""
    source, library, mark = work / "shim.c", work / "shim.so", work / "syncs-fail"
    source.write_text(SHIM)
    built = subprocess.run(
        ["cc", "-shared", "-fPIC", "-O1", "-o", str(library), str(source), "-ldl"], capture_output=True, text=True
    )
    assert built.returncode == 0, built.stderr
    return {"LD_PRELOAD": str(library), "SHIM_FAILS_WHILE": str(mark)}, mark


def numbered_item(queue: str, number: int) -> dict:
    return {"queue": queue, "partition": "p", "transactionId": f"{queue}-{number}", "payload": {"n": number}}


def test_a_failed_fsync_blocks_writes_until_a_restart(make_broker, failing_syncs):
    """No further write is acknowledged, and a restart recovers all acknowledged writes."""
    environment, mark = failing_syncs
    broker = make_broker().start(**environment)
    acknowledged = [f"q-{n}" for n in range(20) if broker.push([numbered_item("q", n)])[0]["status"] == "queued"]
    assert len(acknowledged) == 20
    mark.touch()
    rejected = broker.post("/api/v1/push", {"items": [numbered_item("q", 20)]})
    assert rejected.status_code == 503, rejected.text
    assert rejected.json()["code"] in ("outcome_unknown", "retry"), rejected.text
    mark.unlink()  # a sync that failed once is not tried again
    for body in ([numbered_item("q", 21)], [numbered_item("new", 1)]):
        later = broker.post("/api/v1/push", {"items": body})
        assert later.status_code == 503, later.text
        assert later.json()["code"] == "retry", later.text
        assert later.headers["Retry-After"]
    health = broker.get("/health")
    assert health.status_code == 503, health.text
    assert "fsync" in health.text, health.text
    assert health.json()["raft"]["role"] == "stopped", health.text
    assert broker.process.poll() is None
    assert stored_ids(broker, "q")[:20] == acknowledged  # durable data is still readable
    assert broker.log().count("log_stopped") == 1
    broker.terminate()
    broker.start()
    found = stored_ids(broker, "q")
    assert found[:20] == acknowledged
    assert set(found[20:]) <= {"q-20"}
    assert broker.push([numbered_item("q", 22)])[0]["status"] == "queued"


def open_descriptors(broker: Broker) -> int:
    return len(list(pathlib.Path(f"/proc/{broker.process.pid}/fd").iterdir()))


def limit(broker: Broker, soft: int) -> None:
    hard = resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE)[1]
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (soft, hard))


class Call(threading.Thread):
    """One push on a connection that is open already."""

    def __init__(self, broker: Broker, items: list[dict]):
        super().__init__(daemon=True)
        self.broker, self.items, self.response = broker, items, None
        self.start()

    def run(self):
        self.response = self.broker.post("/api/v1/push", {"items": self.items})


def test_writes_wait_for_free_descriptors_and_then_succeed(make_broker):
    """EMFILE is not treated as a write failure."""
    broker = make_broker(QUEEN_RAFT_QLOG_FD_CACHE="0").start()
    broker.push([numbered_item("q", 1)])
    before = resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE)[0]
    limit(broker, open_descriptors(broker))
    # The push to a new queue creates and syncs a log directory and a file.
    waiting = Call(broker, [numbered_item("new", 1), numbered_item("q", 2)])
    wait_until(lambda: "descriptors_exhausted" in broker.log() or "log_write_retrying" in broker.log())
    assert waiting.is_alive(), waiting.response.text
    assert broker.process.poll() is None
    limit(broker, before)
    waiting.join(30)
    assert waiting.response is not None, waiting.response
    assert waiting.response.status_code == 201, waiting.response
    assert [one["status"] for one in waiting.response.json()] == ["queued", "queued"]
    assert broker.get("/health").status_code == 200
    broker.kill9()
    broker.start()
    assert stored_ids(broker, "new") == ["new-1"]
    assert stored_ids(broker, "q") == ["q-1", "q-2"]


@pytest.mark.full
def test_a_node_without_descriptors_shuts_down_and_acknowledges_only_stored_writes(make_broker):
    """Shutdown cancels the wait for descriptors."""
    broker = make_broker(QUEEN_RAFT_QLOG_FD_CACHE="0").start()
    broker.push([numbered_item("q", 1)])
    limit(broker, open_descriptors(broker))
    waiting = Call(broker, [numbered_item("new", 1)])
    waiting.join(2)
    assert waiting.is_alive()
    broker.process.terminate()
    broker.process.wait(90)  # allows for the deadlines of in-flight calls, plus two seconds for the log
    waiting.join(60)
    acknowledged = waiting.response is not None and waiting.response.status_code == 201
    broker.session.close()
    broker.start()
    assert stored_ids(broker, "q") == ["q-1"]
    if acknowledged:
        assert stored_ids(broker, "new") == ["new-1"]


@pytest.fixture
def overlay(work):
    """A directory on an overlay file system. Needs root."""
    for name in ("lower", "upper", "work"):
        (work / name).mkdir()
    with mounted(
        "-t", "overlay", "overlay", "-o", f"lowerdir={work}/lower,upperdir={work}/upper,workdir={work}/work"
    ) as path:
        yield path


def test_an_unsupported_file_system_logs_one_warning(overlay, work, make_broker):
    broker = Broker(overlay / "data")
    broker.log_path = work / "overlay.log"
    try:
        broker.start()
        broker.push([numbered_item("q", 1)])
        warnings = [line for line in broker.log().splitlines() if "DATA_DIRECTORY_ON_A_DOUBTFUL_FILE_SYSTEM" in line]
        assert len(warnings) == 1, broker.log()
        assert "overlay" in warnings[0], broker.log()
        assert str(overlay / "data") in warnings[0], broker.log()
        assert "WARN" in warnings[0].upper()
        assert broker.terminate() == 0
    finally:
        broker.close()
    plain = make_broker().start()
    assert "DOUBTFUL" not in plain.log()
