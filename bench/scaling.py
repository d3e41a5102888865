"""`scripts/bench scaling`: workload e at increasing rates, and workload d over 1 to 1,000,000 partitions.

The systems are one node, three nodes on this machine and Redis Streams. Each point is one measurement on a new server.
Every partition is created and consumed once before workload d is measured. The goal for the rate has its
own interleaved rounds.
"""

import argparse
import contextlib
import os
import pathlib
import sys
import tempfile
import time

import peers
import report
import servers
from cluster import Cluster
from report import Goal

SYSTEMS = ("queen", "cluster", "redis")
RATES = (500, 1000, 2000, 5000, 10_000, 20_000, 40_000, 80_000)
PARTITIONS = (1, 10, 100, 1000, 10_000, 100_000, 1_000_000)
REFERENCE_PARTITIONS = peers.WORKLOADS["d"]["partitions"]


@contextlib.contextmanager
def new_server(work: pathlib.Path, system: str):
    """Yields the server that takes the load, which in a cluster is the leader."""
    os.sync()
    start = {"queen": servers.queen, "cluster": Cluster, "redis": servers.redis}[system]
    with tempfile.TemporaryDirectory(dir=work) as directory, start(pathlib.Path(directory)) as started:
        yield started.nodes[started.roles()[0]] if system == "cluster" else started


def sustained(point: dict) -> bool:
    return point["messages_per_s"] >= 0.95 * point["rate"]


def latency_curves(options: argparse.Namespace, work: pathlib.Path) -> dict[str, list[dict]]:
    """A curve ends with the first rate that its system does not sustain."""
    curves = {system: [] for system in options.systems}
    for rate in (rate for rate in RATES if rate <= options.max_rate):
        for system, curve in curves.items():
            if curve and not sustained(curve[-1]):
                continue
            with new_server(work, system) as server:
                workload = {**peers.WORKLOADS["e"], "rate": rate}
                curve.append(
                    {
                        "rate": rate,
                        **peers.load(server, system, warm_up=options.warm_up, seconds=options.seconds, **workload),
                    }
                )
            print(f"e {system}: {curve[-1]}", flush=True)
    return curves


def rate_over(options: argparse.Namespace, server: servers.Server, system: str, partitions: int) -> dict:
    # Over very many streams, Redis completes too few XREADGROUP commands for a short measurement.
    scale = max(1, partitions / 30_000) if system == "redis" else 1
    result = {
        "partitions": partitions,
        **peers.load(
            server,
            system,
            warm_up=scale * options.warm_up,
            seconds=scale * options.seconds,
            **{**peers.WORKLOADS["d"], "partitions": partitions},
        ),
    }
    print(f"d {system}: {result}", flush=True)
    return result


def partition_point(options: argparse.Namespace, work: pathlib.Path, system: str, partitions: int) -> dict:
    with new_server(work, system) as server:
        peers.consume_once(server, system, partitions)
        return rate_over(options, server, system, partitions)


def largest_on_one_node(options: argparse.Namespace, work: pathlib.Path) -> dict:
    with new_server(work, "queen") as server:
        empty_mib = server.rss_mib("RssAnon")
        peers.consume_once(server, "queen", options.max_partitions)
        time.sleep(options.settle)
        bytes_each = (server.rss_mib("RssAnon") - empty_mib) * (1 << 20) / options.max_partitions
        result = {"bytes_per_partition": bytes_each, "rounds": [], "reference_rounds": []}
        for _ in range(options.rounds):
            result["rounds"].append(rate_over(options, server, "queen", options.max_partitions))
            # The large server is stopped, so that its checkpoints and scans do not slow the reference.
            with server.suspended():
                result["reference_rounds"].append(partition_point(options, work, "queen", REFERENCE_PARTITIONS))
        return result


def measure(options: argparse.Namespace, work: pathlib.Path) -> dict:
    results = {"latency": latency_curves(options, work), "partitions": {system: [] for system in options.systems}}
    for partitions in (count for count in PARTITIONS if count <= options.max_partitions):
        for system, curve in results["partitions"].items():
            # Creating the partitions is slow, so it is done once.
            if (system, partitions) == ("queen", options.max_partitions):
                results["largest"] = largest_on_one_node(options, work)
                curve.append(
                    {
                        "partitions": partitions,
                        "messages_per_s": report.median(results["largest"]["rounds"], "messages_per_s"),
                    }
                )
            elif system != "redis" or partitions <= options.redis_max_partitions:
                curve.append(partition_point(options, work, system, partitions))
    return results


def goals(results: dict) -> list[Goal]:
    if "largest" not in results:
        return []
    largest, count = results["largest"], results["options"]["max_partitions"]
    rates = (report.median(largest[name], "messages_per_s") for name in ("rounds", "reference_rounds"))
    return [
        Goal.ratio(f"d over {count:,} partitions against {REFERENCE_PARTITIONS:,}, messages/s", *rates, ">=", 0.6),
        Goal("Anonymous memory per consumed partition, idle, bytes", largest["bytes_per_partition"], "<=", 420),
    ]


def curve_table(title: str, curves: dict[str, list[dict]], x: str, cell) -> str:
    cells = [{point[x]: cell(point) for point in curve} for curve in curves.values()]
    return report.table(
        [title, *(report.NAMES[system] for system in curves)],
        [[f"{value:,}", *(column.get(value, "") for column in cells)] for value in sorted(set().union(*cells))],
    )


def latency_cell(point: dict) -> str:
    if not sustained(point):
        return f"only {report.number(point['messages_per_s'])}/s"
    return " / ".join(report.number(point[field] / 1000) for field in ("delivery_p50_us", "delivery_p99_us"))


def tables(results: dict) -> dict[str, str]:
    return {
        "latency": curve_table("Offered messages/s", results["latency"], "rate", latency_cell),
        "partitions": curve_table(
            "Partitions", results["partitions"], "partitions", lambda point: report.number(point["messages_per_s"])
        ),
        "partition-goals": report.goal_table(goals(results)),
    }


def main() -> int:
    arguments = report.parser(__doc__)
    arguments.add_argument("--systems", type=report.names_from(SYSTEMS), default=SYSTEMS, metavar=",".join(SYSTEMS))
    arguments.add_argument("--max-rate", type=int, default=RATES[-1], help="0 skips workload e")
    arguments.add_argument(
        "--max-partitions", type=int, default=PARTITIONS[-1], choices=(0, *PARTITIONS), help="0 skips workload d"
    )
    arguments.add_argument(
        "--redis-max-partitions", type=int, default=100_000, help="a million takes minutes and about 6 GB of memory"
    )
    arguments.add_argument("--rounds", type=int, default=3, help="for the goal")
    arguments.add_argument("--seconds", type=float, default=2, help="of each measurement")
    arguments.add_argument("--warm-up", type=float, default=0.5, help="seconds before each measurement")
    arguments.add_argument(
        "--settle",
        type=float,
        default=30,
        help="idle seconds before memory is read; the last checkpoint can start 10 s late",
    )
    return report.run(arguments.parse_args(), measure, tables, goals)


if __name__ == "__main__":
    sys.exit(main())
