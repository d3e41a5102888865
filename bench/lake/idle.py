"""`scripts/bench idle`: what many idle queues cost under --lake, and one message to each of them.

bench/README.md says what is counted.
"""

import argparse
import contextlib
import os
import pathlib
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import report
import servers
from report import Goal
from sink_support import wait_for

SETTLE_SECONDS, IDLE_SECONDS, PATIENCE_SECONDS = 10, 20, 900
RUN_SECONDS, STOP_SECONDS = 0.02, 0.08  # a fifth of the time
PUSHES_PER_REQUEST = 100

Json = dict[str, Any]


class Node:
    """A running broker. Its progress is read from its log, because a status of all queues would cost it CPU."""

    def __init__(self, server: servers.Server, log: pathlib.Path, queues: int):
        self.server, self.log = server, log
        self.queues = [f"queue-{number}" for number in range(queues)]

    def count(self, event: str) -> int:
        return self.log.read_bytes().count(event.encode())

    def create_queues(self) -> None:
        for queue in self.queues:
            servers.call(self.server, "/api/v1/configure", {"queue": queue, "options": {}})
        wait_for("the claims", lambda: self.count("queue_restored") >= len(self.queues), PATIENCE_SECONDS, 1)

    def idle_percent(self) -> float:
        time.sleep(SETTLE_SECONDS)
        cpu, started = self.server.cpu_seconds(), time.monotonic()
        time.sleep(IDLE_SECONDS)
        return 100 * (self.server.cpu_seconds() - cpu) / (time.monotonic() - started)

    def mirror_one_each(self) -> Json:
        cpu, started = self.server.cpu_seconds(), time.monotonic()
        windows = self.count("window committed") + len(self.queues)
        for first in range(0, len(self.queues), PUSHES_PER_REQUEST):
            names = self.queues[first : first + PUSHES_PER_REQUEST]
            items = [{"queue": name, "partition": "p", "payload": {"n": 1}} for name in names]
            servers.call(self.server, "/api/v1/push", {"items": items})

        wait_for("the commits", lambda: self.count("window committed") >= windows, PATIENCE_SECONDS, 0.5)
        return {"cpu_s": self.server.cpu_seconds() - cpu, "wall_s": time.monotonic() - started}

    @contextlib.contextmanager
    def starved(self) -> Iterator[None]:
        """The process gets one core, for a fifth of the time."""
        process, is_over = self.server.process, threading.Event()
        for thread in pathlib.Path(f"/proc/{process.pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})

        def throttle() -> None:
            while not is_over.wait(RUN_SECONDS):
                process.send_signal(signal.SIGSTOP)
                time.sleep(STOP_SECONDS)
                process.send_signal(signal.SIGCONT)

        throttling = threading.Thread(target=throttle)
        throttling.start()
        try:
            yield
        finally:
            is_over.set()
            throttling.join()


@contextlib.contextmanager
def running(binary: pathlib.Path, directory: pathlib.Path, queues: int) -> Iterator[Node]:
    directory.mkdir()
    port, log = servers.free_port(), directory / "log"
    environment = servers.queen_environment(port, directory / "queen")
    command = [binary, "--lake", directory / "lake"]
    with (
        log.open("wb") as file,
        servers.running(command, port, directory, file, servers.healthy, env=environment) as it,
    ):
        yield Node(it, log, queues)


def measure(options: argparse.Namespace, work: pathlib.Path) -> Json:
    results: Json = {}
    for name, binary in {"queen": servers.queen_binary, "baseline": options.baseline}.items():
        if binary is None:
            continue
        with running(binary.resolve(), work / name, options.queues) as node:
            node.create_queues()
            results[name] = result = {"empty_percent": node.idle_percent(), "one_each": node.mirror_one_each()}
            if name == "queen":
                result["with_tables_percent"] = node.idle_percent()
                with node.starved():
                    result["starved"] = node.mirror_one_each()
                result["leases_lost"] = node.count("lease_lost")
        print(f"  {report.NAMES[name]}: {result}", flush=True)
    return results


def requirements(results: Json) -> list[Goal]:
    ours = results["queen"]
    found = [
        Goal("Idle and empty, % of a core", ours["empty_percent"], "<=", 3),
        Goal("Idle with tables, % of a core", ours["with_tables_percent"], "<=", 3),
        Goal("Leases lost with a fifth of a core", ours["leases_lost"], "<=", 0),
    ]
    if theirs := results.get("baseline"):
        cpu_s = ours["one_each"]["cpu_s"], theirs["one_each"]["cpu_s"]
        found.append(Goal.ratio("One message to each table, CPU s", *cpu_s, "<=", 0.33))
    return found


def tables(results: Json) -> dict[str, str]:
    return {"idle": report.goal_table(requirements(results))}


def main() -> int:
    arguments = report.parser(__doc__)
    arguments.add_argument("--queues", type=int, default=5000)
    arguments.add_argument("--baseline", type=pathlib.Path, help="another binary of Queen to compare with")
    return report.run(arguments.parse_args(), measure, tables, requirements)


if __name__ == "__main__":
    sys.exit(main())
