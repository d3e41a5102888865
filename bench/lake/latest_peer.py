"""DuckDB on one thread, as the reader of a latest table and as the peer that does the same work."""

import dataclasses
import pathlib
import statistics
import sys
import time
from typing import Any

from latest_source import CUSTOMERS, Change
from servers import ROOT

sys.path.append(str(ROOT / "scripts"))
import lake_query

QUERIES = {
    "scan": "SELECT city, count(*), sum(total) FROM {table}",
    "join": "SELECT segment, status, sum(total) FROM {table} JOIN customers USING (customer_id)",
}
QUERY_ROUNDS = 9


@dataclasses.dataclass(frozen=True)
class Refresh:
    """The metadata files of the table before and after a change."""

    before: str
    change: Change
    after: str


def scan_of(metadata: str | pathlib.Path) -> str:
    return f"iceberg_scan('{metadata}')"


class Peer:
    def __init__(self, work: pathlib.Path):
        self.work = work
        self.database = lake_query.with_extensions()
        self.database.execute("SET threads = 1; SET enable_external_file_cache = false")
        self.fetch(f"CREATE TABLE customers (customer_id, segment) AS SELECT n, n % 12 FROM range({CUSTOMERS}) t(n)")

    def fetch(self, query: str, *parameters: object) -> list[tuple[Any, ...]]:
        return self.database.execute(query, parameters).fetchall()

    def timed(self, query: str) -> tuple[float, list[tuple[Any, ...]]]:
        started = time.process_time()
        rows = self.fetch(query)
        return time.process_time() - started, rows

    def merge_cpu_seconds(self, refresh: Refresh) -> float:
        """The changes are in memory before the time starts. Only the files whose range has one are written."""
        after = scan_of(refresh.after)
        self.fetch(f"CREATE OR REPLACE TABLE changed AS FROM {after} WHERE version = {refresh.change.version}")
        self.fetch("CREATE OR REPLACE TABLE touched AS SELECT id FROM changed")
        self.fetch("INSERT INTO touched SELECT unnest(?)", refresh.change.deleted)
        columns = ", ".join(name for name, *_ in self.fetch("DESCRIBE changed"))
        files = self.fetch(f"SELECT filename, min(id)::text FROM {scan_of(refresh.before)} GROUP BY 1 ORDER BY min(id)")

        seconds = 0.0
        for number, (path, first) in enumerate(files):
            in_range = f"id >= '{first}'" if number > 0 else "true"
            if number + 1 < len(files):
                in_range += f" AND id < '{files[number + 1][1]}'"
            if self.fetch(f"FROM touched WHERE {in_range} LIMIT 1"):
                kept = f"SELECT {columns} FROM read_parquet('{path}') ANTI JOIN touched USING (id)"
                seconds += self.timed(
                    f"COPY (FROM ({kept} UNION ALL FROM changed WHERE {in_range}) ORDER BY id) "
                    f"TO '{self.work}/merged.parquet' (COMPRESSION zstd, COMPRESSION_LEVEL 1)"
                )[0]
        return seconds

    def query_cpu_ms(self, metadata: str, name: str) -> dict[str, float]:
        """Of the queries on the table, and on a copy that DuckDB writes with its defaults. The two take turns."""
        copy = self.work / name
        self.fetch(f"COPY (FROM {scan_of(metadata)}) TO '{copy}' (FORMAT iceberg)")
        tables = {"ms": scan_of(metadata), "plain_ms": scan_of(next(copy.glob("metadata/*.metadata.json")))}

        result = {"plain_bytes": float(sum(file.stat().st_size for file in copy.glob("data/*")))}
        for title, query in QUERIES.items():
            both = [f"{query.format(table=table)} GROUP BY ALL ORDER BY ALL" for table in tables.values()]
            rounds = [[self.timed(each) for each in both] for _ in range(QUERY_ROUNDS)]
            if any(ours != theirs for (_, ours), (_, theirs) in rounds):
                raise SystemExit(f"the {title} gives other rows on DuckDB's copy")
            for position, field in enumerate(tables):
                result[f"{title}_{field}"] = 1000 * statistics.median(pair[position][0] for pair in rounds)
        return result
