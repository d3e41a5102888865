"""Engines read a table while three nodes compact and expire it, and lose their leaders."""

import concurrent.futures
import contextlib
import itertools
import threading

import pytest

from iceberg_readers import DuckDb, PyIceberg, Spark
from lake import micros
from test_lake_maintenance import MAINTAINED, ROUTES, data_files, findings, wait_table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long, pytest.mark.xdist_group("readers")]

PARTITIONS = ["a", "b", "c"]
COLUMNS = ["partition", "offset", "transaction_id"]
# The grace period must exceed the longest query.
SETTINGS = {
    **MAINTAINED,
    "QUEEN_S3_DELETE_GRACE_MS": "5000",
    "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "300",
    "QUEEN_S3_LEASE_TTL_MS": "2000",
}
RETENTION_SECONDS, ROUNDS = 4, 3


@contextlib.contextmanager
def repeating(step):
    """Calls `step` again and again on a thread. Its first exception fails the test."""

    def run() -> None:
        while not stopped.wait(0.03):
            step()

    stopped = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            stopped.set()
            running.result()


def test_a_polling_reader_never_fails_or_sees_a_row_twice(make_cluster, bucket):
    def push() -> None:
        n = next(numbers)
        items = [
            {"queue": "orders", "partition": name, "transactionId": f"{name}{n}", "payload": {"n": n}}
            for name in PARTITIONS
        ]
        wait_until(
            lambda: front.post("/api/v1/push", {"items": items}),
            lambda response: response.ok and all(item["status"] in ("queued", "duplicate") for item in response.json()),
        )

    def read() -> None:
        reads.append(duckdb.rows("orders", COLUMNS))

    def wait_maintained() -> None:
        """Waits for an owner to compact, expire and delete. On a slow machine, files would expire before there
        are enough to merge."""
        keep(0)
        assert front.post(f"{ROUTES}/compact", {}).ok
        wait_progress("filesWritten")
        keep(RETENTION_SECONDS)
        wait_progress("expiredBefore")
        wait_progress("objectsDeleted")

    def wait_progress(name: str) -> None:
        before = wait_table(front, lambda queue: True)["maintenance"][name]
        wait_table(front, lambda queue: queue["maintenance"][name] not in (None, 0, before))

    def keep(seconds: int) -> None:
        wait_until(lambda: front.session.put(front.url(f"{ROUTES}/retention"), json={"retentionSeconds": seconds}).ok)

    settings, numbers, reads = bucket.settings("orders", **SETTINGS), itertools.count(), []
    cluster = make_cluster(**settings)
    cluster.start()
    front = cluster[1]  # serves the clients
    push()
    for number in range(ROUNDS):
        leader, owner = cluster.leader(), cluster[wait_table(front, lambda queue: True)["ownerNode"]]
        front = cluster.others(leader, owner)[0]
        duckdb = DuckDb(front.url(""), settings)
        with repeating(read), repeating(push):
            if number == 0:
                wait_maintained()
            for victim in dict.fromkeys([leader, owner]):
                victim.kill9()
                wait_maintained()
                victim.start()
    with repeating(read):
        with repeating(push):
            keep(0)
            last = wait_table(front, lambda queue: True)["maintenance"]["lastWindow"]
            wait_table(front, lambda queue: queue["maintenance"]["sweptWindow"] > last)
        pushed = next(numbers)
        wait_until(lambda: reads[-1][-1][1] == pushed - 1)
        queue = wait_table(front, lambda queue: len(data_files(bucket)) == queue["contents"]["files"] <= 2)

    # Each push has a message for every partition, so a table has the same consecutive offsets in all of them.
    spans = [(rows[0][1], rows[-1][1] + 1) for rows in reads if rows]
    for rows, span in zip(filter(None, reads), spans):
        assert rows == [(name, n, f"{name}{n}") for name in PARTITIONS for n in range(*span)]
    assert all(list(bounds) == sorted(bounds) and len(set(bounds)) > ROUNDS for bounds in zip(*spans))
    expired_before = micros(queue["maintenance"]["expiredBefore"])
    assert spans[-1] == (
        sum(micros(record["ts"]) < expired_before for record in front.fetch_all("orders", "a")),
        pushed,
    )

    assert findings(bucket) == []
    assert PyIceberg(front.url(""), settings).rows("orders", COLUMNS) == reads[-1]
    with contextlib.closing(Spark(front.url(""), settings, "unchecked")) as spark:
        assert spark.rows("orders", COLUMNS) == reads[-1]
