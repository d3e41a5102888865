"""`scripts/bench latest`: what a table of latest rows costs to load, to refresh and to read, against DuckDB.

A PostgreSQL source sends a table to a lake in a directory. bench/README.md says what is counted.
"""

import argparse
import contextlib
import pathlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import report
import servers
from latest_peer import Peer, Refresh, scan_of
from latest_source import Case, Change, Orders
from postgres_pipelines import Database, send
from push import load
from report import Goal
from sink_support import wait_for

CASES = {
    "small": Case(1_000_000, "bigint", 7),
    "large": Case(10_000_000, "bigint", 7),
    "small-uuid": Case(1_000_000, "uuid", 7),
    "large-uuid": Case(10_000_000, "uuid", 7),
    "small-entities": Case(1_000_000, "bigint", 7, partition_per_row=True),
    "wide": Case(1_000_000, "bigint", 100),
}
ROUTE = "/api/v1/lake/queues/orders/latest"
MEMORY_MIB, WINDOW_SECONDS = 512, 5  # the defaults under --lake
PATIENCE_SECONDS = 900
LOOK_EVERY_SECONDS, REFRESH_ATTEMPTS = 0.002, 5
SETTINGS = {
    "QUEEN_S3_QUEUES": "orders",  # not that of the pushes
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "86400000",  # compaction would count as the table's work
    "QUEEN_QLOG_SCRUB_MB_PER_S": "0",
}
# Replaced files take less room with a shorter grace period, so refreshes may follow each other sooner.
QUICK_REFRESHES = {"QUEEN_S3_DELETE_GRACE_MS": "120000"}
TOTALS = "SELECT count(*), sum(total), sum(version), count(DISTINCT customer_id) FROM {table}"

Json = dict[str, Any]


class Pipeline:
    """The table in PostgreSQL, and a running broker that follows it."""

    def __init__(self, server: servers.Server, orders: Orders):
        self.server, self.orders = server, orders

    def status(self) -> Json:
        return next(iter(servers.call(self.server, "/api/v1/lake")["queues"]), {})

    def latest(self) -> Json:
        return self.status().get("latest") or {}

    def history_rows(self) -> int:
        return int((self.status().get("contents") or {}).get("rows", 0))

    def wait_for_history(self, rows: int) -> None:
        wait_for("the history table's rows", lambda: self.history_rows() >= rows, PATIENCE_SECONDS)

    def wait_for_rows(self) -> None:
        wait_for("the latest table's rows", lambda: self.latest().get("rows") == self.orders.rows, PATIENCE_SECONDS)

    def sink_cpu_seconds(self) -> float:
        return self.server.thread_cpu_seconds(("queen-s3",))

    def begin_window(self) -> None:
        """Has the history table commit a message that is no event, so that the next window stays open."""
        rows = self.history_rows()
        servers.call(self.server, "/api/v1/push", {"items": [{"queue": "orders", "partition": "0", "payload": None}]})
        self.wait_for_history(rows + 1)

    def turn_on(self) -> None:
        servers.call(self.server, ROUTE, {}, "PUT")

    def turn_off(self) -> None:
        send(self.server, "DELETE", ROUTE)
        wait_for("the end of the latest table", lambda: not self.latest(), PATIENCE_SECONDS)

    def copy(self) -> None:
        servers.call(self.server, "/api/v1/configure", {"queue": "orders", "options": {}})
        self.turn_off()
        partitions = {} if self.orders.case.partition_per_row else {"partitionBy": {"hash": 16}}
        source = {
            "kind": "source",
            "connection": {"url": f"postgresql://postgres@127.0.0.1:{self.orders.database.port}/postgres"},
            "source": {"tables": [{"table": "public.orders", "queue": "orders", **partitions}]},
        }
        servers.call(self.server, "/api/v1/connectors/bench", source, "PUT")
        self.wait_for_history(self.orders.rows)

    def delete_source(self) -> None:
        send(self.server, "DELETE", "/api/v1/connectors/bench")
        wait_for("the delete", lambda: not servers.call(self.server, "/api/v1/connectors")["connectors"], timeout=60)


@contextlib.contextmanager
def running(directory: pathlib.Path, orders: Orders, **settings: str) -> Iterator[Pipeline]:
    """Unlike servers.queen, it keeps the directory."""
    port = servers.free_port()
    environment = servers.queen_environment(port, directory / "queen", **SETTINGS, **settings)
    command = [servers.queen_binary, "--lake", directory / "lake"]
    with servers.running(command, port, directory / "none", subprocess.DEVNULL, servers.healthy, env=environment) as it:
        yield Pipeline(it, orders)
        it.process.terminate()
        it.process.wait()


def measure_load(pipeline: Pipeline) -> Json:
    def build() -> Json:
        started = time.monotonic()
        pipeline.turn_on()
        pipeline.wait_for_rows()
        return {"load_s": time.monotonic() - started}

    cpu, idle_mib = pipeline.sink_cpu_seconds(), pipeline.server.rss_mib("RssAnon")
    result, peak_mib = pipeline.server.with_peak_mib(build)
    cpu = pipeline.sink_cpu_seconds() - cpu
    return result | {"load_cpu_s": cpu, "load_mib": peak_mib - idle_mib}


def refresh_cpu_seconds(pipeline: Pipeline, pattern: str, changes: int) -> tuple[float | None, Change]:
    """Counts from the last look before the history table commits the transaction. Gives no time if that has taken
    several windows, because each has a refresh of its own."""
    rows_before = pipeline.history_rows() + 1
    change = pipeline.orders.change(pattern, changes, before_commit=pipeline.begin_window)

    cpu, deadline = pipeline.sink_cpu_seconds(), time.monotonic() + PATIENCE_SECONDS
    while True:
        so_far, arrived = pipeline.sink_cpu_seconds(), pipeline.history_rows() - rows_before
        if arrived > 0 or time.monotonic() > deadline:
            break
        cpu = so_far
        time.sleep(LOOK_EVERY_SECONDS)

    pipeline.wait_for_rows()
    return pipeline.sink_cpu_seconds() - cpu if arrived == change.events else None, change


def measure_refresh(pipeline: Pipeline, peer: Peer, pattern: str, changes: int) -> Json:
    for _ in range(REFRESH_ATTEMPTS):
        before = pipeline.latest()["metadata"]
        cpu, change = refresh_cpu_seconds(pipeline, pattern, changes)
        if cpu is not None:
            refresh = Refresh(before, change, pipeline.latest()["metadata"])
            return {"cpu_s": cpu, "peer_cpu_s": peer.merge_cpu_seconds(refresh)}
    raise SystemExit("no transaction has reached the history table in one window; lower --changes")


def measure_pushes(pipeline: Pipeline, changes: int) -> Json:
    """The medians of the p99 of single seconds, in turns with the table idle and at work."""

    def p99_ms() -> float:
        return float(load("queen", pipeline.server.port, 8, 10, 1)["push_p99_us"]) / 1000

    def while_it_works(start: Callable[[], object], seconds: int) -> list[float]:
        start()
        p99 = [p99_ms() for _ in range(seconds)]
        if pipeline.latest().get("rows") == pipeline.orders.rows:
            raise SystemExit("the table's work ended before latency was measured")
        return p99

    def start_refresh() -> None:
        rows = pipeline.history_rows()
        pipeline.wait_for_history(rows + pipeline.orders.change("scattered", changes).events)

    idle, merging = [], []
    for _ in range(3):
        idle += [p99_ms() for _ in range(3)]
        merging += while_it_works(start_refresh, 3)
        pipeline.wait_for_rows()

    # A load is not interrupted, so there is only one.
    pipeline.turn_off()
    idle += [p99_ms() for _ in range(3)]
    loading = while_it_works(pipeline.turn_on, 9)
    pipeline.wait_for_rows()
    idle += [p99_ms() for _ in range(3)]
    return {
        "idle": statistics.median(idle),
        "merging": statistics.median(merging),
        "loading": statistics.median(loading),
    }


def commit_to_row_seconds(pipeline: Pipeline, pattern: str, changes: int) -> float:
    """The worst case: the commit follows a refresh of the same kind at once, and so waits for the whole interval."""
    for _ in range(2):
        pipeline.orders.change(pattern, changes)
        committed = time.monotonic()
        pipeline.wait_for_rows()
    return time.monotonic() - committed


def run_case(name: str, database: Database, directory: pathlib.Path, options: argparse.Namespace) -> Json:
    case, changes = CASES[name], options.changes
    orders, peer = Orders(database, case), Peer(directory)

    with running(directory, orders, **QUICK_REFRESHES) as pipeline:
        pipeline.copy()
        result = measure_load(pipeline)
        for pattern in case.patterns:
            result[pattern] = [measure_refresh(pipeline, peer, pattern, changes) for _ in range(options.rounds)]

        table = pipeline.latest()
        if peer.fetch(TOTALS.format(table=scan_of(table["metadata"]))) != orders.execute(TOTALS.format(table="orders")):
            raise SystemExit(f"the latest table of {name} differs from PostgreSQL's")
        result |= {"bytes": table["bytes"], "files": table["files"], **peer.query_cpu_ms(table["metadata"], "plain")}
        if name == "large":
            result["push_p99_ms"] = measure_pushes(pipeline, changes)

    with running(directory, orders) as pipeline:
        result["commit_to_row_s"] = {each: commit_to_row_seconds(pipeline, each, changes) for each in case.patterns}
        pipeline.delete_source()
    return result


def measure(options: argparse.Namespace, work: pathlib.Path) -> Json:
    cases = {}
    with contextlib.ExitStack() as stack:
        database = Database(stack)
        for name in options.only:
            (work / name).mkdir()
            cases[name] = run_case(name, database, work / name, options)
            shutil.rmtree(work / name)
            print(f"  {CASES[name].title}: {cases[name]}", flush=True)
    return {"cases": cases}


def refresh_goal(name: str, case: Json, pattern: str, limit: float) -> Goal:
    theirs = [{"cpu_s": each["peer_cpu_s"]} for each in case[pattern]]
    title = f"{CASES[name].title}: refresh of {pattern} changes, CPU s"
    return Goal.paired(title, case[pattern], theirs, "cpu_s", "<=", limit)


def refresh_goals(results: Json, limit: float) -> list[Goal]:
    cases = results["cases"]
    return [refresh_goal(name, cases[name], pattern, limit) for name in cases for pattern in CASES[name].patterns]


def requirements(results: Json) -> list[Goal]:
    """Only these decide the exit status of --check."""
    cases, found = results["cases"], refresh_goals(results, 1)
    for name, case in cases.items():
        title = CASES[name].title
        for query in ("scan", "join"):
            found.append(
                Goal.ratio(f"{title}: {query}, CPU ms", case[f"{query}_ms"], case[f"{query}_plain_ms"], "<=", 1.2)
            )
        found.append(Goal(f"{title}: MiB of memory for the load", case["load_mib"], "<=", MEMORY_MIB))

        if small := name.startswith("large") and cases.get(name.replace("large", "small")):
            found.append(
                Goal.ratio(f"{title}: load over a tenth's, CPU s", case["load_cpu_s"], small["load_cpu_s"], "<=", 12)
            )
        if p99 := case.get("push_p99_ms"):
            for phase in ("loading", "merging"):
                found.append(Goal.ratio(f"{title}: push p99 while {phase}, ms", p99[phase], p99["idle"], "<=", 1.3))
    return found


def goals(results: Json) -> list[Goal]:
    delays = [
        Goal(f"{CASES[name].title}: commit to row, s", max(case["commit_to_row_s"].values()), "<=", 2 * WINDOW_SECONDS)
        for name, case in results["cases"].items()
        if name.startswith("small")
    ]
    return refresh_goals(results, 0.5) + delays


def tables(results: Json) -> dict[str, str]:
    def row(name: str, case: Json) -> list[str]:
        def by_pattern(cell: Callable[[str], str]) -> list[str]:
            return [cell(each) if each in case else "" for each in ("recent", "scattered")]

        def against(ours: float, theirs: float) -> str:
            return f"{report.number(ours)} ({ours / theirs:.2f})"

        def refresh(pattern: str) -> str:
            goal = refresh_goal(name, case, pattern, 1)
            return f"{report.number(goal.operands[0])} ({goal.value:.2f})"

        return [
            CASES[name].title,
            report.number(case["load_cpu_s"]),
            *by_pattern(refresh),
            *by_pattern(lambda each: f"{case['commit_to_row_s'][each]:.0f}"),
            *(against(case[f"{query}_ms"], case[f"{query}_plain_ms"]) for query in ("scan", "join")),
        ]

    header = ["Table", "Load, CPU s", "Refresh, CPU s: recent", "Scattered", "Commit to row, s: recent", "Scattered"]
    return {
        "latest": report.table([*header, "Scan, CPU ms", "Join"], [row(*each) for each in results["cases"].items()]),
        "latest-requirements": report.goal_table(requirements(results)),
        "latest-goals": report.goal_table(goals(results), "DuckDB"),
    }


def main() -> int:
    arguments = report.parser(__doc__)
    arguments.add_argument("--only", type=report.names_from(CASES), default=list(CASES), metavar=",".join(CASES))
    arguments.add_argument("--rounds", type=int, default=5, help="refreshes of each kind")
    arguments.add_argument("--changes", type=int, default=25_000, help="in each refresh")
    return report.run(arguments.parse_args(), measure, tables, requirements)


if __name__ == "__main__":
    sys.exit(main())
