"""The generated parts of the pages that show the results in bench/results.

Each replaces the text between `<!-- generated NAME -->` and `<!-- end -->`. The rest of a page is written by hand.
"""

import json
import pathlib
import re
import statistics
from collections.abc import Iterator

import ceiling
import costs
import kafka
import lake_report
import latest
import peers
import placement
import postgres
import report
import scaling
from servers import ROOT

RESULTS = ROOT / "bench/results"
PERFORMANCE, SIZING, TARGETS = (
    ROOT / path for path in ("docs/performance.md", "docs/operations/sizing.md", "bench/targets.md")
)
NOT_MEASURED = "This has not been measured."

# The result files that `scripts/bench suite` writes, with the modules that have their tables.
SUITE = {
    "peers": peers,
    "kafka": kafka,
    "lake": lake_report,
    "postgres": postgres,
    "latest": latest,
    "scaling": scaling,
    "placement": placement,
    "ceiling": ceiling,
}

SYSTEMS = ("queen", "redis", "nats", "kafka-flush", "kafka")
WORKLOADS = {"a": "a: single pushes", "b": "b: batches", "c": "c: consumed batches", "d": "d: 1,000 partitions"}
LATENCIES = {"delivery_p50_us": "e: latency p50", "delivery_p99_us": "e: latency p99"}
LAKE_COLUMNS = {
    "cpu_us": "CPU µs per order",
    "peak_mib": "Peak MiB",
    "lag_p99_s": "Push to row, p99, s",
    "row_bytes": "Bytes per row",
    "by_city_ms": "Query, CPU ms",
}
POSTGRES_COSTS = {
    "copy_per_s": "copy, rate",
    "copy_cpu_us": "copy, CPU",
    "copy_database_cpu_us": "copy, the database's CPU",
    "stream_per_s": "stream, rate",
    "stream_cpu_us": "stream, CPU",
    "stream_database_cpu_us": "stream, the database's CPU",
    "p50_ms": "latency p50",
    "p99_ms": "latency p99",
}
LOSS_MIN = 1.1  # a smaller difference is not counted as a loss

Results = dict[str, dict]  # by the name of the file


def read_results() -> Results:
    return {path.stem: json.loads(path.read_text()) for path in sorted(RESULTS.glob("*.json"))}


def provenance(results: Results) -> str:
    build = results["peers"]["build"]
    others = [name for name in SUITE if results[name]["build"] != build]
    machines = [results[name]["machine"] for name in SUITE if name not in others]
    syncs = report.number(statistics.median(machine["fdatasync_per_s"] for machine in machines))
    exceptions = "".join(
        f" Those of `scripts/bench {name}` come from another build, measured on {results[name]['machine']['date']}"
        f" with {results[name]['machine']['cores']} cores ({results[name]['machine']['cpu']})."
        for name in others
    )
    return (
        f"The results come from one build, `{build['version']}`"
        f"{' as it is packaged' if build['packaged'] else ''}, measured on {machines[0]['date']}. "
        f"The machine has {machines[0]['cores']} cores ({machines[0]['cpu']}), "
        f"and its disk syncs {syncs} times a second.{exceptions}"
    )


def machine_table(results: Results) -> str:
    def row(name: str, file: dict) -> list[str]:
        machine = file["machine"]
        return [
            f"`{name}.json`",
            file["build"]["sha256"][:8] if "build" in file else "not recorded",
            machine["date"],
            f"{machine['cores']} × {machine['cpu']}",  # noqa: RUF001 (a multiplication sign)
            report.number(machine["fdatasync_per_s"]),
            f"{machine['steal']:.0%}",
        ]

    header = ["File", "SHA-256 of `queen`", "Date", "Cores", "4 KiB appends with fdatasync, per second", "Steal time"]
    return report.table(header, [row(name, file) for name, file in results.items()])


def by_system(title: str, rows: dict[str, dict[str, str]]) -> str:
    """`rows` has the cells by row and system. A system without any cell gets no column."""
    systems = [system for system in SYSTEMS if any(system in cells for cells in rows.values())]
    return report.table(
        [title, *(report.NAMES[system] for system in systems)],
        [[name, *(cells.get(system, "") for system in systems)] for name, cells in rows.items()],
    )


def rate_and_cpu(rounds: list[dict]) -> tuple[float, float]:
    """The medians of a system's rounds in `peers` or `kafka`."""
    rate = report.median(rounds, "per_s" if "per_s" in rounds[0] else "messages_per_s")
    return rate, statistics.median(costs.cpu_us(rounds))


def rate_cells(systems: dict[str, list[dict]]) -> dict[str, str]:
    return {system: report.rate_with_cpu(*rate_and_cpu(rounds)) for system, rounds in systems.items()}


def queue_table(runs: dict) -> str:
    rows = {title: rate_cells(runs[workload]) for workload, title in WORKLOADS.items()}
    for field, title in LATENCIES.items():
        rows[f"{title}, ms"] = {
            system: report.number(report.median(each, field) / 1000) for system, each in runs["e"].items()
        }
    return by_system("Messages/s (CPU µs)", rows)


def kafka_table(runs: dict) -> str:
    return by_system("Records/s (CPU µs)", {name: rate_cells(systems) for name, systems in runs.items()})


def three_nodes_table(runs: dict) -> str:
    rows = [
        [
            WORKLOADS[workload],
            *(report.rate_with_cpu(*rate_and_cpu(runs[workload][system])) for system in ("queen", "cluster")),
            report.number(report.median(runs[workload]["cluster"], "leader_cpu_us")),
        ]
        for workload in peers.CLUSTER_WORKLOADS
        if "cluster" in runs[workload]
    ]
    header = ["Messages/s (CPU µs)", "One node", "Three nodes together", "The leader's CPU µs"]
    return report.table(header, rows) if rows else NOT_MEASURED


def placement_table(runs: list[dict]) -> str:
    columns = {
        "nodes": "Nodes",
        "log_mib": "Log, MiB",
        "memory_mib": "Memory, MiB",
        "cpu_s": "CPU, s",
        "total_cpu_s": "CPU of all nodes, s",
        "partitions": "Partitions that fit",
    }
    return report.table(list(columns.values()), [[report.number(run[field]) for field in columns] for run in runs])


def costs_compared(results: Results) -> Iterator[tuple[str, dict[str, float]]]:
    """Yields each measure of the page that has a peer, and its values by the system's name. Lower is better."""
    runs = results["peers"]["runs"]
    loads = {title: runs[workload] for workload, title in WORKLOADS.items()}
    loads |= {f"Kafka clients, {name.lower()}": systems for name, systems in results["kafka"]["runs"].items()}
    for title, systems in loads.items():
        medians = {report.NAMES[system]: rate_and_cpu(systems[system]) for system in SYSTEMS if system in systems}
        yield f"{title}, rate", {name: 1 / rate for name, (rate, _) in medians.items()}
        yield f"{title}, CPU", {name: cpu_us for name, (_, cpu_us) in medians.items()}

    for field, title in LATENCIES.items():
        yield title, {report.NAMES[system]: report.median(rounds, field) for system, rounds in runs["e"].items()}

    cases = results["lake"]["cases"]
    both = {"queen": cases["automatic"], "connect": cases[lake_report.better_connect(cases)]}
    for field, title in LAKE_COLUMNS.items():
        values = {report.NAMES[system]: lake_report.median(case, field) for system, case in both.items()}
        yield f"Iceberg with automatic columns: {title}", values

    if "postgres" in results:
        rounds = results["postgres"]["rounds"]
        for field, title in POSTGRES_COSTS.items():
            power = -1 if field.endswith("per_s") else 1
            values = {postgres.NAMES[system]: report.median(rounds[system], field) ** power for system in rounds}
            yield f"PostgreSQL: {title}", values


def loss_table(results: Results) -> str:
    rows = []
    for title, values in costs_compared(results):
        best = min(values, key=values.get)
        if (factor := values[report.NAMES["queen"]] / values[best]) > LOSS_MIN:
            rows.append([title, best, f"{factor:.1f}"])
    return report.table(["Measure", "Best", "By a factor of"], rows)


def performance_parts(results: Results) -> dict[str, str]:
    largest, count = results["scaling"]["largest"], results["scaling"]["options"]["max_partitions"]
    return {
        "provenance": provenance(results),
        "queues": queue_table(results["peers"]["runs"]),
        "kafka": kafka_table(results["kafka"]["runs"]),
        "lake": lake_report.case_table(lake_report.headline(results["lake"]["cases"]), LAKE_COLUMNS),
        "postgres": postgres.tables(results["postgres"])["postgres"] if "postgres" in results else NOT_MEASURED,
        "latest": latest.tables(results["latest"])["latest"],
        "partitions": scaling.rate_table(results["scaling"]["partitions"]),
        "partition-memory": f"An idle node with {count:,} consumed partitions takes "
        f"{report.number(largest['bytes_per_partition'])} bytes of memory for each.",
        "three-nodes": three_nodes_table(results["peers"]["runs"]),
        "placement": placement_table(results["placement"]["runs"]["placed"]),
        "losses": loss_table(results),
    }


def benchmark_parts(results: Results) -> dict[str, str]:
    """The tables that the benchmarks print, and those of the comparisons with earlier releases."""
    parts = dict.fromkeys(("postgres-requirements", "postgres-goals", "baseline"), NOT_MEASURED)
    for name, module in SUITE.items():
        if name in results:
            parts |= module.tables(results[name])

    if "baseline" in results:
        parts["baseline"] = costs.tables(results["baseline"])["cost-goals"]
    parts["lake-baseline"] = lake_report.tables(results["lake_baseline"])["lake-requirements"]
    return parts | {"machines": machine_table(results)}


def regenerated(page: pathlib.Path, results: Results) -> str:
    parts = performance_parts(results) if page == PERFORMANCE else benchmark_parts(results)

    def replace(match: re.Match) -> str:
        if match[1] not in parts:
            raise SystemExit(f"bench/results has no data for '{match[1]}' in {page.name}; run scripts/bench suite")
        return f"<!-- generated {match[1]} -->\n{parts[match[1]]}\n<!-- end -->"

    return re.sub(r"<!-- generated (\S+) -->.*?<!-- end -->", replace, page.read_text(), flags=re.S)
