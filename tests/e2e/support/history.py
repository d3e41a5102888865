"""A queue `orders` that is read beyond its retention."""

from iceberg_readers import ICEBERG
from queue_ops import configure
from waiting import wait_until

HISTORY = {
    **ICEBERG,
    "QUEEN_S3_MAX_WINDOW_MS": "100",
    "QUEEN_S3_DISCOVERY_INTERVAL_MS": "30",
    "QUEEN_S3_LEASE_TTL_MS": "1000",
    "QUEEN_S3_MAINTENANCE": "true",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "100",
    "RETENTION_INTERVAL": "50",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
}


def configure_history(node, **options) -> None:
    configure(node, "orders", **{"readBeyondRetention": True, "dedupWindowSeconds": 0, **options})


def push_history(node, partitions, numbers: range, **fields) -> None:
    node.push(
        [
            {"queue": "orders", "partition": name, "transactionId": f"t{n}", "payload": {"n": n}, **fields}
            for name in partitions
            for n in numbers
        ]
    )


def empty_the_log(node) -> None:
    """Later messages stay in it."""

    def retained() -> int:
        return node.get("/api/v1/resources/queues/orders").json()["totals"]["total"]

    configure_history(node, retentionEnabled=True, retentionSeconds=1)
    wait_until(retained, lambda count: count == 0, explain=node.log_tail)
    configure_history(node, retentionEnabled=False)


def drain(node, group: str, acking=None, pops: int = 10**6, **params) -> list[dict]:
    messages = []
    for _ in range(pops):
        popped = node.pop(
            "orders", **{"consumerGroup": group, "subscriptionMode": "all", "batch": 100, "partitions": 8, **params}
        )
        if not popped or not popped["messages"]:
            break
        results = (acking or node).ack_all(popped, group)
        assert all(result["success"] for result in results), results
        messages += popped["messages"]
    return messages


def numbers_of(messages: list[dict]) -> dict[str, list[int]]:
    out = {}
    for message in messages:
        out.setdefault(message["partition"], []).append(message["data"]["n"])
    return out
