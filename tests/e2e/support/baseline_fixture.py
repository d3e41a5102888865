"""What tests/golden/baseline/make.py and the test of its archive agree on."""

from harness import ROOT
from iceberg_readers import ICEBERG
from sink_settings import FAST

ARCHIVE = ROOT / "tests/golden/baseline/d62cc889.tar.gz"
BUCKET = "baseline"  # the commit pointer and the table's files contain this name
YEARS_50 = 50 * 365 * 86400
NODE = {"QUEEN_ENCRYPTION_KEY": "ab" * 32, "QUEEN_S3_INSTANCE": "node-1@baseline", "QUEEN_RAFT_SEGMENT_BYTES": "4096",
        "QUEEN_RAFT_QLOG_PREALLOC_KB": "0", "QUEEN_TIMERS_MAX_HORIZON_S": str(2 * YEARS_50), "PARTITION_CLEANUP_DAYS": "36500"}
# The sink's settings for each mirrored queue.
LAKES = {"events": {**FAST, "QUEEN_S3_MAX_WINDOW_MS": "200"},
         "clicks": {**ICEBERG, "QUEEN_S3_TABLE": "none", "QUEEN_S3_LAYOUT": "per-partition"},
         "orders": ICEBERG}
MIRRORED = 30  # records in each of them


def item(queue: str, n: int) -> dict:
    """The n-th record of a queue, which has the offset n // 2."""
    return {"queue": queue, "partition": f"p{n % 2}", "transactionId": f"{queue}-{n}", "payload": {"n": n, "text": f"record {n} of {queue}"}}
