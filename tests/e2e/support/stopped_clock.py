"""A wall clock for brokers that moves only when the test says so."""

import ctypes
import mmap
import pathlib
import subprocess
import time


def build_clock_library(directory: pathlib.Path) -> pathlib.Path:
    library = directory / "stopped_clock.so"
    subprocess.run(
        ["cc", "-shared", "-fPIC", "-Wall", "-o", library, pathlib.Path(__file__).with_suffix(".c"), "-ldl"], check=True
    )
    return library


class StoppedClock:
    """Controls the log time of brokers that start with `settings`, and so their leases, delays,
    lifetimes, timers and retention.

    The monotonic clock keeps running, and with it timeouts, background work and ephemeral queues."""

    def __init__(self, library: pathlib.Path, path: pathlib.Path):
        path.write_bytes(bytes(ctypes.c_int64(time.time_ns() // 1000)))
        with path.open("r+b") as file:
            self.wall_us = ctypes.c_int64.from_buffer(mmap.mmap(file.fileno(), 0))
        # Without the last setting, a leader would ignore a step until its followers have reported it too.
        self.settings = {
            "LD_PRELOAD": str(library),
            "STOPPED_CLOCK": str(path),
            "QUEEN_RAFT_CLOCK": "wall",
            "QUEEN_RAFT_MAX_CLOCK_SKEW_MS": "3600000",
        }

    def now(self) -> float:
        """Seconds since the Unix epoch."""
        return self.wall_us.value / 1e6

    def advance(self, seconds: float) -> None:
        """The next request sees the new time. Each log entry adds a microsecond, so step slightly beyond an expiry."""
        self.wall_us.value += round(seconds * 1e6)
