"""Five engines read the latest tables after pgbench, migrations, a resync and kills."""

import concurrent.futures
import contextlib
import threading

import pytest
import requests

from harness import new_session
from iceberg_readers import DuckDb, PyIceberg, Spark, clickhouse_source, keys_of, static_table
from latest_status import latest_of, wait_latest_complete
from pgbench import PGBENCH_KEYS, pgbench, run_pgbench_for_a_second
from postgres import resync_connector
from sources import Source, repeating, table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long, pytest.mark.timeout(1800)]

ACCOUNTS = 100_000
ROWS = {"pgbench_accounts": ACCOUNTS, "pgbench_branches": 1, "pgbench_tellers": 10}
PATIENCE_SECONDS = 300

# All but the last make the source copy the accounts again.
MIGRATIONS = [
    "ALTER TABLE pgbench_accounts ADD fee numeric(10,2) DEFAULT 1.5",
    "ALTER TABLE pgbench_accounts ALTER abalance TYPE bigint, ALTER fee TYPE numeric(12,3) USING aid / 8.0",
    "ALTER TABLE pgbench_accounts DROP filler; ALTER TABLE pgbench_accounts RENAME fee TO charge",
    "ALTER TABLE pgbench_tellers ADD hired date; UPDATE pgbench_tellers SET hired = date '2031-04-05' + tid",
]


class Poller:
    """Reads each version of the accounts that the catalog returns, on a thread. pgbench neither inserts nor deletes
    any, so each must have them all, and no NULL."""

    def __init__(self, broker, properties: dict[str, str]):
        self.url = broker.url("/iceberg/v1/namespaces/latest/tables/pgbench_accounts")
        self.properties = properties
        self.columns_by_version: dict[str, list[str]] = {}

    @contextlib.contextmanager
    def running(self):
        stopping = threading.Event()

        def run() -> None:
            while not stopping.wait(0.1):
                self.poll()

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            self.polling = pool.submit(run)
            try:
                yield self
            finally:
                stopping.set()
                self.polling.result()

    def poll(self) -> None:
        try:
            with new_session() as session:
                response = session.get(self.url, timeout=60)
        except requests.ConnectionError, requests.exceptions.ChunkedEncodingError:
            return
        if response.status_code == 503 or (response.status_code == 404 and not self.columns_by_version):
            return
        assert response.status_code == 200, response.text

        location = response.json()["metadata-location"]
        if location in self.columns_by_version:
            return
        rows = static_table(location, self.properties).scan().to_arrow()
        assert len(rows) == len(rows["aid"].unique()) == ACCOUNTS, location
        assert [name for name in rows.column_names if rows[name].null_count] == [], location
        self.columns_by_version[location] = rows.column_names

    def wait_version(self) -> None:
        """Waits for one that it has not read yet."""
        known = len(self.columns_by_version)
        wait_until(lambda: self.polling.done() or len(self.columns_by_version) > known, seconds=PATIENCE_SECONDS)
        assert not self.polling.done(), self.polling.exception()


def wait_half_copied(source: Source) -> None:
    def is_half_copied(status: dict) -> bool:
        copy = status["snapshot"]
        return copy is not None and copy["table"] == "public.pgbench_accounts" and copy["rows"] > ACCOUNTS // 4

    source.wait_status(is_half_copied, PATIENCE_SECONDS)


def under_load(database):
    return repeating(database, lambda connection: run_pgbench_for_a_second(connection, database), threads=1)


def kill_and_restart(*victims) -> None:
    for victim in victims:
        victim.kill9()
    for victim in reversed(victims):
        victim.start()


def test_every_reader_finds_the_rows_of_the_database_and_none_a_half_copied_table(make_broker, postgres, bucket):
    import chdb
    import polars

    database = postgres.database()
    assert pgbench(database, "--initialize").returncode == 0
    settings = bucket.settings("*")  # for the readers
    broker = make_broker(
        **bucket.aws_variables(),
        QUEEN_LAKE_DIR=f"s3://{bucket.name}/queen",
        QUEEN_S3_MAX_WINDOW_MS="3000",
    ).start()
    properties = {**keys_of(settings), "s3.endpoint": settings["QUEEN_S3_ENDPOINT"], "s3.region": "us-east-1"}
    source = Source(broker, database).put(*(table(name, {"hash": 4}) for name in ROWS), snapshotChunkRows=500)

    disturbances = [
        (lambda: None, [broker]),
        (lambda: database.sql(MIGRATIONS[0]), [postgres]),
        (lambda: resync_connector(broker, source.name), [broker, postgres]),
        (lambda: [database.sql(migration) for migration in MIGRATIONS[1:]], [broker]),
    ]
    with Poller(broker, properties).running() as poller, under_load(database):
        for begin_copy, victims in disturbances:
            begin_copy()
            wait_half_copied(source)
            kill_and_restart(*victims)
            source.catch_up(PATIENCE_SECONDS)
            wait_latest_complete(broker, "pgbench_accounts", PATIENCE_SECONDS)

        # These fall among plain refreshes.
        for victim in (broker, postgres):
            poller.wait_version()
            kill_and_restart(victim)
        poller.wait_version()

    source.settle(PATIENCE_SECONDS)
    for name in ROWS:
        wait_latest_complete(broker, name, PATIENCE_SECONDS)
    first, *_, last = poller.columns_by_version.values()
    assert (first, last) == (["aid", "bid", "abalance", "filler"], ["aid", "bid", "abalance", "charge"])
    transactions = database.value("SELECT count(*) FROM pgbench_history")
    print(f"{transactions} transactions; the poller has read {len(poller.columns_by_version)} versions")
    assert transactions > 100

    duckdb, catalog = DuckDb(broker.url(""), settings).connection, PyIceberg(broker.url(""), settings).catalog
    with contextlib.closing(Spark(broker.url(""), settings, "unchecked")) as spark:
        for name, key in PGBENCH_KEYS.items():
            latest, opened = latest_of(broker, name), catalog.load_table(("latest", name))
            assert (latest["phase"], latest["rows"]) == ("current", ROWS[name])

            found = {
                "DuckDB": duckdb.sql(f"FROM lake.latest.{name}").to_arrow_table(),
                "PyIceberg": opened.scan().to_arrow(),
                "Polars": polars.scan_iceberg(opened).collect().to_arrow(),
                "ClickHouse": chdb.query(
                    f"SELECT * FROM {clickhouse_source(opened.location(), settings)}", "ArrowTable"
                ),
                "Spark": spark.session.table(f"lake.latest.{name}").toArrow(),
            }
            expected = database.rows(f"TABLE {name} ORDER BY {key}")
            assert [engine for engine, rows in found.items() if rows.sort_by(key).to_pylist() != expected] == [], name
