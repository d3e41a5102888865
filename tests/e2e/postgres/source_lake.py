"""Reads the events of a source, and its latest tables, from the lake with DuckDB."""

import functools

import lake_query
from harness import BINARY
from iceberg_readers import wait_committed
from latest_status import latest_of, wait_latest
from postgres import put_connector, source_document, wait_phase
from waiting import wait_until


class Lake:
    """A broker with a lake, and a source that writes tables to its queue `events`."""

    def __init__(self, make_broker, work, database, binary=BINARY, **settings: str):
        self.database = database
        settings = {"QUEEN_LAKE_DIR": str(work / "lake"), "QUEEN_S3_MAX_WINDOW_MS": "200"} | settings
        self.broker = make_broker(**settings)
        self.broker.binary = binary
        self.broker.start()

    def capture(self, *tables: str, partition_by="key", **settings) -> None:
        listed = [{"table": f"public.{name}", "queue": "events", "partitionBy": partition_by} for name in tables]
        put_connector(self.broker, "in", source_document(self.database, *listed, **settings))
        wait_phase(self.broker, "in", "streaming")

    def wait(self, events: int) -> None:
        wait_committed(self.broker, "events", events)
        self.wait_query("SELECT count(*) FROM lake.queen.events", [(events,)])

    def query(self, sql: str) -> list[tuple]:
        endpoint = self.broker.url("/iceberg")
        attach = (
            f"SET TimeZone = 'UTC'; ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{endpoint}', AUTHORIZATION_TYPE 'none')"
        )
        with lake_query.with_extensions() as connection:
            return connection.execute(attach).execute(sql).fetchall()

    def wait_query(self, sql: str, wanted: list[tuple]) -> None:
        wait_until(lambda: self.query(sql), lambda rows: rows == wanted, interval=0.2, explain=self.broker.log_tail)

    def types(self, columns: str = "after.*") -> dict[str, str]:
        return {row[0]: row[1] for row in self.query(f"DESCRIBE SELECT {columns} FROM lake.queen.events")}

    def misfits(self) -> list[str]:
        return [path for (path,) in self.query("SELECT DISTINCT unnest(_misfits) FROM lake.queen.events ORDER BY 1")]

    def latest_types(self, queue: str = "events") -> list[tuple[str, str]]:
        return [row[:2] for row in self.query(f"DESCRIBE FROM lake.latest.{queue}")]

    def wait_latest(self, queue: str = "events", **wanted) -> dict:
        return wait_latest(self.broker, queue, **wanted)

    def wait_rows(self, wanted: list[tuple], queue: str = "events", columns: str = "*") -> None:
        """Waits until the latest table has these rows, in any order."""

        @functools.cache
        def rows_of(metadata: str | None) -> list[tuple] | None:
            return metadata and self.query(f"SELECT {columns} FROM lake.latest.{queue}")

        wait_until(
            lambda: rows_of(latest_of(self.broker, queue).get("metadata")),
            lambda rows: rows is not None and len(rows) == len(wanted) and all(row in rows for row in wanted),
            interval=0.1,
            explain=lambda: f"wanted: {wanted}\n{latest_of(self.broker, queue)}\n{self.broker.log_tail()}",
        )

    def wait_rows_of(self, table: str, queue: str = "events") -> None:
        self.wait_rows(self.database.sql(f"TABLE {table}"), queue)
