"""Random transactions on a table of PostgreSQL, which a source turns into the events of a queue."""

import contextlib
import time
from typing import ClassVar

import psycopg

from audited_table import AuditedTable
from campaign.client import Client
from campaign.history import Op, Outcome, require
from campaign.workloads.base import DRAIN_SECONDS, Workload
from current_rows import current_rows_query
from postgres import CONNECTORS, Postgres, put_connector, source_document, wait_phase
from sources import lsn_number, table
from waiting import wait_until

ROWS = 500


def pointer_of(connector: dict) -> int:
    """The position in the WAL up to which the source has committed; 0 while a new leader does not know it."""
    return lsn_number((connector.get("status") or {}).get("pointerLsn") or "0/0")


class PostgresSource(Workload):
    """The connector has the name of the workload. The history that counts is the database's own table `audit`."""

    progress_kinds = ("change", "catch_up")
    queue_options: ClassVar[dict] = {"dedupWindowSeconds": 0}  # so that it cannot hide a repeated event
    server: Postgres | None = None

    @property
    def partitions(self) -> list[str]:
        return [str(n) for n in range(self.partition_count)]

    def set_up(self, client: Client, options: dict) -> None:
        self.server = Postgres()
        self.database = self.server.start().database()
        self.items = AuditedTable(self.database, ROWS)
        super().set_up(client, options)

        mirrored = table("items", {"hash": self.partition_count}, queue=self.name)
        put_connector(client.target(), self.name, source_document(self.database, mirrored, heartbeatSeconds=1))
        wait_phase(client.target(), self.name, "streaming")

    def close(self) -> None:
        if self.server:
            self.server.close()

    def step(self, client: Client) -> None:
        if "connection" not in client.memory:
            client.memory["connection"] = self.database.connect()
        if client.random.random() < 0.5:
            self.change(client.memory["connection"])
        else:
            self.watch_pointer(client)

    def change(self, connection: psycopg.Connection) -> None:
        start = time.monotonic()
        with contextlib.suppress(psycopg.errors.DeadlockDetected):
            self.items.change(connection)
            self.ops.append(Op("change", {}, Outcome.OK, start, time.monotonic()))

    def watch_pointer(self, client: Client) -> None:
        """A `catch_up` begins when the client notes the end of the WAL, and ends when the source has passed it."""
        if "awaited" not in client.memory:
            client.memory["awaited"] = time.monotonic(), wal_end(client.memory["connection"])
        start, position = client.memory["awaited"]

        pointer = client.call("status", f"{CONNECTORS}/{self.name}", parse=pointer_of)
        if pointer.ok and pointer.result >= position:
            self.ops.append(Op("catch_up", {}, Outcome.OK, start, pointer.end))
            del client.memory["awaited"]

    def leave(self, client: Client) -> None:
        if connection := client.memory.pop("connection", None):
            connection.close()

    def drain(self, client: Client) -> None:
        with self.database.connect() as connection:
            end = wal_end(connection)
        wait_until(
            lambda: client.query(f"{CONNECTORS}/{self.name}"),
            lambda connector: pointer_of(connector) >= end,
            seconds=DRAIN_SECONDS,
        )

    def check(self) -> None:
        records = {
            partition: [{"transactionId": record.id, "payload": record.payload} for record in log]
            for (_, partition), log in self.agreed("logs").items()
        }
        counts = self.items.check(records)
        print(f"{self.name}: events {dict(counts)}")
        require(counts.keys() == set("rcud"), "a kind of event is missing", counts)

    def check_columns(self, reader) -> None:
        """The query of the guide must give the rows that the database has now."""
        current = current_rows_query(f'lake.queen."{self.name}"')
        found = reader.connection.sql(f"FROM ({current}) ORDER BY id").to_arrow_table().to_pylist()
        expected = self.database.rows("SELECT * FROM items ORDER BY id")
        differing = next((pair for pair in zip(found, expected) if pair[0] != pair[1]), None)
        require(found == expected, "the lake differs from the database", len(found), len(expected), differing)


def wal_end(connection: psycopg.Connection) -> int:
    [position] = connection.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()
    return lsn_number(position)
