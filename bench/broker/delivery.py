"""`scripts/bench delivery`: schedules, filtered groups and HTTP delivery, and what they cost those who use none.

bench/README.md says what is counted.
"""

import argparse
import base64
import concurrent.futures
import contextlib
import datetime
import pathlib
import re
import subprocess
import sys
import time
import urllib.parse
import urllib.request
import uuid
import zoneinfo
from collections.abc import Callable, Iterator
from typing import Any

import jwt

import peers
import report
import servers
from report import Goal
from sink_support import wait_for

TIMERS, TIMERS_PER_REQUEST, LEAD_SECONDS = 100_000, 200, 10
SKIPPED_MESSAGES = 300_000
DELIVERED_MESSAGES = {1: 50_000, 100: 400_000}  # by the size of a batch
CONCURRENCY = 8
KEY = "the key that signs each request"
ZONE = zoneinfo.ZoneInfo("Europe/Oslo")
WHERE = "data.status = 'paid'"

Json = dict[str, Any]
WORKLOADS: Json = peers.WORKLOADS


def cpu_seconds(server: servers.Server) -> float:
    return server.thread_cpu_seconds(("",))


def timers_fired(server: servers.Server) -> int:
    with urllib.request.urlopen(f"http://127.0.0.1:{server.port}/metrics/prometheus") as response:
        return sum(map(int, re.findall(r"^queen_timers_fired_total\S* (\d+)", response.read().decode(), re.M)))


def timer_operation(kind: str, number: int, due: datetime.datetime) -> Json:
    key = f"customer-{number}"
    times: dict[str, Json] = {
        "single": {"at": due.isoformat(), "txn": f"{key}@{due.isoformat()}"},
        "interval": {"at": due.isoformat(), "everyMs": 86_400_000},
        "cron": {"cron": f"{due.second} {due.minute} {due.hour} * * *", "timeZone": ZONE.key},
    }
    payload = base64.b64encode(f'{{"customer":{number},"report":"daily"}}'.encode()).decode()
    place = {"queue": "bench", "partition": f"p{number % 100}", "timerKey": key}
    return {"op": "schedule", **place, "payload": payload, **times[kind]}


def measure_timers(work: pathlib.Path, kind: str) -> Json:
    with servers.queen(work, QUEEN_KV_WRITE_RATE="1000000", QUEEN_KV_WRITE_BURST="1000000") as server:
        due = datetime.datetime.fromtimestamp(int(time.time()) + LEAD_SECONDS, ZONE)
        cpu = cpu_seconds(server)
        for first in range(0, TIMERS, TIMERS_PER_REQUEST):
            operations = [timer_operation(kind, first + number, due) for number in range(TIMERS_PER_REQUEST)]
            servers.call(server, "/api/v1/timers", {"operations": operations})
        if time.time() > due.timestamp() - 1:
            raise SystemExit("setting the timers took too long")

        time.sleep(due.timestamp() - time.time() - 0.1)
        set_cpu = cpu_seconds(server)
        wait_for("the timers", lambda: timers_fired(server) >= TIMERS, interval=0.1)
        late_s = time.time() - due.timestamp()
        time.sleep(2)  # for the checkpoint of the changed rows
        return {
            "set_us": (set_cpu - cpu) * 1e6 / TIMERS,
            "fire_us": (cpu_seconds(server) - set_cpu) * 1e6 / TIMERS,
            "late_s": late_s,
        }


def push_orders(server: servers.Server, count: int, partitions: int) -> None:
    """Each partition gets 100 at a time, of 256 bytes."""
    for first in range(0, count, 1_000):
        items = [
            {
                "queue": "bench",
                "partition": f"p{number // 100 % partitions}",
                "payload": {"order": number, "note": uuid.uuid4().hex * 6 + "x" * 20, "status": "new"},
            }
            for number in range(first, first + 1_000)
        ]
        servers.call(server, "/api/v1/push", {"items": items})


def filtered_pop(group: str) -> str:
    query = {"consumerGroup": group, "subscriptionMode": "all", "where": WHERE, "partitions": 64}
    return f"/api/v1/pop/queue/bench?{urllib.parse.urlencode(query)}"


def measure_skipping(work: pathlib.Path) -> Json:
    with servers.queen(work) as server:
        push_orders(server, SKIPPED_MESSAGES, 16)
        time.sleep(2)

        cpu = cpu_seconds(server)
        servers.call(server, filtered_pop("g"))
        depth = "/api/v1/resources/queues/bench/depth?group=g"
        wait_for("the scan", lambda: servers.call(server, depth)["pending"] == 0)
        return {"cpu_us": (cpu_seconds(server) - cpu) * 1e6 / SKIPPED_MESSAGES}


def measure_neighbour(work: pathlib.Path, filters: int) -> Json:
    """The latency of workload e, beside a tenant that pushes 20,000 messages a second."""
    busy, quiet = (jwt.encode({"role": "admin", "tenant": str(uuid.uuid4())}, 2 * KEY) for _ in range(2))
    with servers.queen(work, JWT_ENABLED="true", JWT_SECRET=2 * KEY, JWT_TENANT_CLAIM="tenant") as server:
        headers = {"Authorization": f"Bearer {busy}"}
        servers.call(server, "/api/v1/configure", {"queue": "bench", "options": {}}, headers=headers)
        for number in range(filters):
            servers.call(server, filtered_pop(f"g{number}"), headers=headers)

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pushes = {"producers": 4, "consumers": 0, "batch": 100, "partitions": 16, "rate": 20_000}
            pushing = pool.submit(peers.load, server, "queen", **pushes, seconds=7, bearer=busy)
            result = peers.load(server, "queen", **WORKLOADS["e"], warm_up=1, seconds=5, bearer=quiet)
            pushing.result()
        return {"p99_ms": result["delivery_p99_us"] / 1000}


@contextlib.contextmanager
def webhook_worker(server: servers.Server, url: str, batch: int) -> Iterator[None]:
    flags = [f"-broker=http://127.0.0.1:{server.port}", f"-endpoint={url}", f"-key={KEY}", f"-batch={batch}"]
    with subprocess.Popen(["webhook-peer", *flags, f"-concurrency={CONCURRENCY}"]) as worker:
        try:
            yield
        finally:
            worker.kill()


@contextlib.contextmanager
def webhook_connector(server: servers.Server, url: str, batch: int) -> Iterator[None]:
    document = {
        "engine": "http",
        "endpoint": {"url": url, "secrets": ["whsec_" + base64.b64encode(KEY.encode()).decode()]},
        "sink": {"queue": "bench", "batch": batch, "concurrency": CONCURRENCY},
    }
    servers.call(server, "/api/v1/connectors/bench", document, "PUT")
    yield


def measure_http(work: pathlib.Path, sender: str, batch: int) -> Json:
    count, port = DELIVERED_MESSAGES[batch], servers.free_port()
    receive = ["webhook-peer", f"-listen=127.0.0.1:{port}", f"-key={KEY}"]
    with (
        servers.queen(work, QUEEN_ENCRYPTION_KEY="7" * 64) as server,
        servers.running(receive, port, work / "endpoint", None, servers.listens) as endpoint,
    ):
        push_orders(server, count, 100)
        time.sleep(1)

        started = time.monotonic()
        with (webhook_connector if sender == "queen" else webhook_worker)(server, f"http://127.0.0.1:{port}/", batch):
            wait_for("the delivery", lambda: servers.call(endpoint, "/")["messages"] >= count, interval=0.02)
        return {"per_s": count / (time.monotonic() - started)}


def measure_plain(work: pathlib.Path, binary: pathlib.Path, workload: str) -> Json:
    with servers.queen(work, binary=binary.resolve()) as server:
        result = peers.load(server, "queen", **WORKLOADS[workload], warm_up=0.5, seconds=1)
        return {"cpu_us": result["server_cores"] * 1e6 / result["messages_per_s"]}


def cases_of(options: argparse.Namespace, work: pathlib.Path) -> dict[str, dict[str, Callable[[], Json]]]:
    """The cases of a part take turns."""

    def case(function: Callable[..., Json], *arguments: object) -> Callable[[], Json]:
        return lambda: function(work, *arguments)

    builds = {"queen": options.queen, "baseline": options.baseline} if options.baseline else {}
    return {
        "schedules": {kind: case(measure_timers, kind) for kind in ("single", "interval", "cron")},
        "filters": {"skip": case(measure_skipping), **{str(n): case(measure_neighbour, n) for n in (0, 64)}},
        "http": {f"{by} {n}": case(measure_http, by, n) for n in DELIVERED_MESSAGES for by in ("queen", "worker")},
        "plain": {f"{name} {load}": case(measure_plain, builds[name], load) for load in "acd" for name in builds},
    }


def measure(options: argparse.Namespace, work: pathlib.Path) -> Json:
    results: Json = {}
    for part, cases in cases_of(options, work).items():
        if part not in options.only or not cases:
            continue
        results[part] = {name: [] for name in cases}
        for number in range(options.rounds * (5 if part == "plain" else 1)):
            for name in reversed(cases) if number % 2 else cases:
                results[part][name].append(cases[name]())
                print(f"  {part}, {name}: {results[part][name][-1]}", flush=True)
    return results


def requirements(results: Json) -> list[Goal]:
    found = []
    if timers := results.get("schedules"):
        for kind in ("interval", "cron"):
            name = f"Firing a schedule ({kind}) against a single timer, CPU µs"
            found.append(Goal.paired(name, timers[kind], timers["single"], "fire_us", "<=", 1.3))
    if filters := results.get("filters"):
        name = "A tenant's p99 beside one with 64 filters, and with none, ms"
        found.append(Goal.paired(name, filters["64"], filters["0"], "p99_ms", "<=", 2))
    if plain := results.get("plain"):
        for load in "acd":
            name = f"Workload {load} against the baseline, CPU µs"
            found.append(Goal.paired(name, plain[f"queen {load}"], plain[f"baseline {load}"], "cpu_us", "<=", 1.02))
    return found


def goals(results: Json) -> list[Goal]:
    found = requirements(results)
    if filters := results.get("filters"):
        found.append(Goal("Skipping a message, CPU µs", report.median(filters["skip"], "cpu_us"), "<=", 1))
    if http := results.get("http"):
        for batch in DELIVERED_MESSAGES:
            name = f"HTTP delivery against a worker, {batch} to a request, messages/s"
            found.append(Goal.paired(name, http[f"queen {batch}"], http[f"worker {batch}"], "per_s", ">=", 2))
    return found


def tables(results: Json) -> dict[str, str]:
    return {"delivery": report.goal_table(goals(results))}


def main() -> int:
    parts = ["schedules", "filters", "http", "plain"]
    arguments = report.parser(__doc__)
    arguments.add_argument("--only", type=report.names_from(parts), default=parts)
    arguments.add_argument("--rounds", type=int, default=3)
    arguments.add_argument("--baseline", type=pathlib.Path, help="a binary of Queen without these features")
    return report.run(arguments.parse_args(), measure, tables, goals)


if __name__ == "__main__":
    sys.exit(main())
