"""`scripts/bench dedup`: memory and push rate while the deduplication window fills with unique ids.

16 connections push batches of 100 with 64-byte payloads, each to its own partition. The window is a day, so no id expires.
Anonymous memory is read ten times a second. At the end the first id is pushed again.
"""

import argparse
import concurrent.futures
import pathlib
import shutil
import statistics
import sys

import report
import servers
from report import Goal
from state import call_api

DISK_BYTES_PER_ID = 200  # an upper estimate for the log and the checkpoint
FIRST_PARTITION = "p_0000000"  # where message_load pushes its first message


def push_ids(server: servers.Server, count: int) -> tuple[dict, float]:
    """Returns the result of message_load, and the peak of anonymous memory in MB."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pushing = pool.submit(servers.push_load, server.port, 16, batch=100, payload=64, messages=count, seconds=86_400)
        peak_mib = 0.0
        while concurrent.futures.wait([pushing], timeout=0.1).not_done:
            peak_mib = max(peak_mib, server.rss_mib("RssAnon"))
        return pushing.result(), peak_mib * (1 << 20) / 1e6


def measure(options: argparse.Namespace, work: pathlib.Path) -> dict:
    needed, free = options.ids * DISK_BYTES_PER_ID, shutil.disk_usage(work).free
    if needed > free:
        raise SystemExit(f"{options.ids:,} ids need {needed / 1e9:.1f} GB in {work.parent}, and {free / 1e9:.1f} GB are free; lower --ids")
    with servers.queen(work) as server:
        call_api(server, "/api/v1/configure", {"queue": "bench", "options": {"dedupWindowSeconds": 86_400}})
        load, peak_mb = push_ids(server, options.ids)
        again = {"queue": "bench", "partition": FIRST_PARTITION, "transactionId": load["first_id"], "payload": 1}
        status = call_api(server, "/api/v1/push", {"items": [again]})[0]["status"]
    whole_seconds = load["by_second"][:-1]
    if len(whole_seconds) < 2:
        raise SystemExit("the run took less than two seconds; raise --ids")
    return {"ids": load["pushed"], "peak_anonymous_mb": peak_mb, "first_id_status": status, "by_second": whole_seconds}


def goals(results: dict) -> list[Goal]:
    rates = results["by_second"]
    span = min(60, len(rates) // 2)
    return [Goal(f"Peak anonymous memory with {results['ids']:,} ids, MB", results["peak_anonymous_mb"], "<=", 600),
            Goal.ratio(f"Last {span} s against the first {span} s, messages/s", statistics.mean(rates[-span:]), statistics.mean(rates[:span]),
                       ">=", 0.8),
            Goal("Copies stored when the first id is pushed again", int(results["first_id_status"] != "duplicate"), "<=", 0)]


def tables(results: dict) -> dict[str, str]:
    return {"dedup": report.goal_table(goals(results))}


def main() -> int:
    arguments = report.parser(__doc__)
    arguments.add_argument("--ids", type=int, default=100_000_000)
    return report.run(arguments.parse_args(), measure, tables, goals)


if __name__ == "__main__":
    sys.exit(main())
