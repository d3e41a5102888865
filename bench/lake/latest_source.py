"""The source of `scripts/bench latest`: a PostgreSQL table of orders, and the transactions that change it."""

import dataclasses
from collections.abc import Callable
from typing import Any

from postgres_pipelines import Database

CUSTOMERS = 100_000
RECENT_ROWS = 100_000  # the newest rows, among which recent changes fall
STRIDE = 2_654_435_761  # a prime, so that its multiples visit every row

# By name, the type and the value in row n. hashint8extended is the source of random bits.
BASE_COLUMNS = {
    "customer_id": ("bigint", f"abs(hashint8extended(n, 1) % {CUSTOMERS})"),
    "city": ("text", "'city-' || abs(hashint8extended(n, 2) % 200)"),
    "status": ("text", "(ARRAY['new', 'paid', 'shipped', 'returned'])[1 + abs(hashint8extended(n, 3) % 4)]"),
    "total": ("numeric(10, 2)", "abs(hashint8extended(n, 4) % 100000) / 100.0"),
    "version": ("int", "0"),
    "created_at": ("timestamptz", "timestamptz '2026-01-01' + n * interval '1.001 s'"),
}
FURTHER_COLUMNS = (
    ("int", "abs(hashint8extended(n, {seed}) % 1000)"),
    ("text", "'tag-' || abs(hashint8extended(n, {seed}) % 20)"),
    ("boolean", "hashint8extended(n, {seed}) % 10 = 0"),
    ("float8", "nullif(abs(hashint8extended(n, {seed}) % 8), 0) / 4.0"),
)


@dataclasses.dataclass(frozen=True)
class Case:
    rows: int
    key_type: str
    columns: int
    partition_per_row: bool = False  # a source's default; the other cases have 16 partitions

    @property
    def title(self) -> str:
        layout = "a partition for each" if self.partition_per_row else f"{self.key_type}, {self.columns} columns"
        return f"{self.rows:,} rows, {layout}"

    @property
    def patterns(self) -> tuple[str, ...]:
        """Random keys scatter recent rows too."""
        return ("scattered",) if self.key_type == "uuid" else ("recent", "scattered")


@dataclasses.dataclass(frozen=True)
class Change:
    """One transaction. The rows that it inserted or updated have its `version`."""

    version: int
    events: int
    deleted: list[str]


class Orders:
    def __init__(self, database: Database, case: Case):
        self.database, self.case = database, case
        self.key = "md5(n::text)::uuid" if case.key_type == "uuid" else "n"
        self.columns = {"id": (f"{case.key_type} PRIMARY KEY", self.key), **BASE_COLUMNS}
        for seed in range(len(self.columns), case.columns):
            kind, value = FURTHER_COLUMNS[seed % len(FURTHER_COLUMNS)]
            self.columns[f"field_{seed}"] = kind, value.format(seed=seed)
        self.inserted = self.rows = self.version = 0

        definitions = ", ".join(f"{name} {kind}" for name, (kind, _) in self.columns.items())
        self.execute("DROP TABLE IF EXISTS orders")
        self.execute(f"CREATE TABLE orders ({definitions})")
        self.insert(case.rows)
        self.execute("VACUUM ANALYZE orders")
        self.execute("CHECKPOINT")

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        return self.database.sql(statement)

    def insert(self, count: int) -> None:
        values = ", ".join(str(self.version) if name == "version" else each for name, (_, each) in self.columns.items())
        numbers = f"generate_series({self.inserted}::bigint, {self.inserted + count - 1})"
        self.execute(f"INSERT INTO orders SELECT {values} FROM {numbers} n")
        self.inserted += count
        self.rows += count

    def change(self, pattern: str, count: int, before_commit: Callable[[], object] = lambda: None) -> Change:
        """A tenth are deletes and an eighth inserts, which come last: so the count of rows shows that all arrived."""
        self.version += 1
        deletes, inserts = count // 10, count // 8
        among = min(RECENT_ROWS, self.inserted) if pattern == "recent" else self.inserted

        def keys(first: int, end: int) -> str:
            number = f"{self.inserted - 1} - (step * {STRIDE} + {self.version * 7919}) % {among}"
            steps = f"generate_series({first}::bigint, {end - 1}) step"
            return f"ARRAY(SELECT {self.key} FROM (SELECT {number} AS n FROM {steps}) numbers)"

        with self.database.connection.transaction():
            deleted = self.execute(f"DELETE FROM orders WHERE id = ANY({keys(0, deletes)}) RETURNING id::text")
            updated = self.execute(
                f"UPDATE orders SET status = 'paid', total = total + 1, version = {self.version} "
                f"WHERE id = ANY({keys(deletes, count - inserts)}) RETURNING 1"
            )
            self.insert(inserts)
            before_commit()
        self.rows -= len(deleted)
        return Change(self.version, len(deleted) + len(updated) + inserts, [key for (key,) in deleted])
