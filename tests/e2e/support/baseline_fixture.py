"""What tests/golden/baseline/make.py and the test of its archives agree on."""

from harness import ROOT
from iceberg_readers import ICEBERG
from sink_settings import FAST

# By release, the oldest first. The last is the baseline.
ARCHIVES = {
    "0.1": ROOT / "tests/golden/baseline/0e76f1c6.tar.gz",
    "0.2": ROOT / "tests/golden/baseline/04b22ec6.tar.gz",
}
BUCKET = "baseline"  # the commit pointer and the table's files contain this name
START_S = 1_767_225_600  # the node's clock starts at the beginning of 2026
YEARS_50 = 50 * 365 * 86400
NODE = {
    "QUEEN_ENCRYPTION_KEY": "ab" * 32,
    "QUEEN_S3_INSTANCE": "node-1@baseline",
    "QUEEN_RAFT_SEGMENT_BYTES": "4096",
    "QUEEN_RAFT_QLOG_PREALLOC_KB": "0",
    "QUEEN_TIMERS_MAX_HORIZON_S": str(2 * YEARS_50),
    "PARTITION_CLEANUP_DAYS": "36500",
}
# The sink's settings for each mirrored queue.
LAKES = {
    "events": {**FAST, "QUEEN_S3_MAX_WINDOW_MS": "200"},
    "clicks": {**ICEBERG, "QUEEN_S3_TABLE": "none", "QUEEN_S3_LAYOUT": "per-partition"},
    "orders": ICEBERG,
}
MIRRORED = 30  # records in each of them
# For the queue `customers`, from which the partition `gone` was erased.
MAINTAINED = {
    **ICEBERG,
    "QUEEN_S3_MAINTENANCE": "true",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "200",
    "QUEEN_S3_SNAPSHOT_DAYS": "0",
    "QUEEN_S3_DELETE_GRACE_MS": "300",
}
ERASURE = "/api/v1/resources/queues/customers/partitions/gone/erasure"
ERASED = "a record that was erased"
FILLERS = 300  # KV rows that make a checkpoint go to the journal


def item(queue: str, n: int) -> dict:
    """The n-th record of a queue, which has the offset n // 2."""
    return {
        "queue": queue,
        "partition": f"p{n % 2}",
        "transactionId": f"{queue}-{n}",
        "payload": {"n": n, "text": f"record {n} of {queue}"},
    }
