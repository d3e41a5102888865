"""Fills a node's deduplication budget, so that transaction ids are looked up on disk."""

import re

from waiting import wait_until

TINY_BUDGET = {"QUEEN_DEDUP_MEMORY_MB": "1", "QUEEN_RAFT_DURABLE_EVERY_MS": "50"}
IDS = 32_000  # their rows take 512,000 bytes, which is more than that budget leaves for rows


def metric(node, series: str) -> float:
    return float(re.search(rf"^{re.escape(series)} (\S+)$", node.get("/metrics/prometheus").text, re.M)[1])


def item(number: int, queue: str = "q") -> dict:
    return {"queue": queue, "partition": f"p{number % 2}", "transactionId": f"id{number}", "payload": number}


def push_until_evicted(node) -> dict[int, dict]:
    """Returns the results of the first pushes by number."""
    results = [node.push([item(number) for number in range(first, first + 4000)]) for first in range(0, IDS, 4000)]
    # Eviction starts with the oldest rows, in both partitions at once.
    wait_until(lambda: metric(node, 'queen_dedup_memory_bytes{kind="rows"}') < IDS * 16, explain=node.log_tail)
    return dict(enumerate(results[0][:100]))


def check_duplicates(node, originals: dict[int, dict]) -> None:
    """Waits while the node rebuilds its index. It must never accept an id twice in the meantime."""
    body = {"items": [item(number) for number in originals]}
    response = wait_until(
        lambda: node.post("/api/v1/push", body), lambda response: response.status_code != 503, explain=node.log_tail
    )
    assert response.json() == [{**original, "status": "duplicate"} for original in originals.values()]
