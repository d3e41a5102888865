"""The latest table of a source's table. test_postgres_types.py has every type, and test_markers_downstream.py has
dropped partitions."""

from decimal import Decimal

import pyarrow.parquet
import pytest

import envelopes
from erasures import erase, wait_erasure
from iceberg_readers import wait_committed
from latest_status import latest_of, turn_on_latest, wait_latest_complete
from postgres import CONNECTORS
from queue_ops import ack, dead_letters, pop_as
from source_lake import Lake
from sources import Source, table

UUIDS = ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000"]
ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a'), (2, 'b')"


@pytest.fixture
def lake(make_broker, work, database) -> Lake:
    return Lake(make_broker, work, database)


@pytest.fixture
def source(lake, database) -> Source:
    return Source(lake.broker, database)


def is_in_catalog(lake: Lake, queue: str) -> bool:
    return lake.broker.get(f"/iceberg/v1/namespaces/latest/tables/{queue}").status_code == 200


def resync_table(source: Source, name: str) -> None:
    response = source.broker.post(f"{CONNECTORS}/{source.name}/resync", {}, params={"table": name})
    assert response.status_code == 202, response.text


# ---- values and keys ----


def test_a_value_that_fits_no_column_is_null_and_still_tells_keys_apart(lake, source, database):
    database.sql("""
        CREATE TABLE t (day date PRIMARY KEY, n int, price numeric(6,2), ratio float8, doc jsonb, tags int[]);
        INSERT INTO t VALUES
            ('infinity', 1, 'NaN', 'NaN', 'null', '{{1},{2}}'),
            ('-infinity', 2, 1.5, '-Infinity', NULL, '{1,NULL}'),
            ('2031-04-05', 3, NULL, 0.1, '{"a": 1}', '{}')""")
    columns = "day::text, n, price, ratio::text, doc, tags, list_sort(_misfits)"
    high = (None, 1, None, "nan", "null", [None, None], ["/day", "/price", "/tags/*"])
    low = (None, 2, Decimal("1.50"), "-inf", None, [1, None], ["/day"])
    plain = ("2031-04-05", 3, None, "0.1", '{"a": 1}', [], None)

    source.start(table("t"))
    lake.wait_rows([high, low, plain], "t", columns)

    database.sql("DELETE FROM t WHERE day = '-infinity'")
    lake.wait_rows([high, plain], "t", columns)


@pytest.mark.parametrize(
    "layout",
    [
        pytest.param("key"),
        pytest.param("single", marks=pytest.mark.full),
        pytest.param({"hash": 3}, marks=pytest.mark.full),
        pytest.param(["name"], marks=pytest.mark.full),
    ],
    ids=["key", "single", "hash", "column"],
)
def test_rows_follow_changes_of_a_composite_key(lake, source, database, layout):
    names = ["", "a", "A", "a|b", "\\N", "é𝄞\x01", "x" * 200 + "1", "x" * 200 + "2"]
    database.sql("CREATE TABLE t (n int, name text, token uuid, part bigint, PRIMARY KEY (token, name, part))")
    database.sql(
        """INSERT INTO t SELECT 0, name, token, part
           FROM unnest(%s::text[]) name, unnest(%s::uuid[]) token, unnest('{-1,9007199254740993}'::bigint[]) part""",
        [names, UUIDS],
    )
    source.start(table("t", layout))
    lake.wait_latest("t", phase="current", rows=32)

    database.sql(f"""
        UPDATE t SET part = part - 1 WHERE name = 'a';
        UPDATE t SET name = 'moved' WHERE name = 'A';
        UPDATE t SET name = 'A', n = 1 WHERE name = 'moved' AND part = -1;
        UPDATE t SET token = gen_random_uuid() WHERE name = '';
        DELETE FROM t WHERE name LIKE 'x%1' OR (name = 'a|b' AND token = '{UUIDS[0]}');
        INSERT INTO t VALUES (2, 'a|b', '{UUIDS[0]}', -1)""")
    lake.wait_rows(database.sql("SELECT n, name, token::text, part FROM t"), "t")


@pytest.mark.full
def test_a_large_value_that_an_event_lacks_comes_from_the_old_row(lake, source, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, n int, large text, parts int[]);
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL, ALTER parts SET STORAGE EXTERNAL;
        INSERT INTO t SELECT id, 0, repeat(id::text, 5000), array_fill(id, '{2000}') FROM generate_series(1, 4) id""")
    source.start(table("t"), fillUnchanged=False)
    lake.wait_rows_of("t", "t")

    database.sql("""
        UPDATE t SET n = 1 WHERE id = 1;
        UPDATE t SET large = repeat('new', 2000) WHERE id = 2;
        UPDATE t SET n = 2 WHERE id = 2;
        UPDATE t SET id = 30 WHERE id = 3;
        UPDATE t SET n = 3 WHERE id = 30;
        UPDATE t SET large = NULL WHERE id = 4;
        INSERT INTO t VALUES (5, 0, repeat('5', 5000), NULL);
        UPDATE t SET n = 5 WHERE id = 5""")
    lake.wait_rows_of("t", "t")
    assert any("unchanged" in event for event in source.events("t"))

    database.sql("ALTER TABLE t ADD added int; UPDATE t SET n = n + 1, added = id")
    lake.wait_rows_of("t", "t")


# ---- migrations ----


def test_the_columns_follow_a_migration(lake, source, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, dropped date, old_name text, wall timestamp, code int);
        INSERT INTO t VALUES (1, '2031-04-05', 'a', '2031-04-05 06:07', 7), (2, NULL, 'b', NULL, 8)""")
    source.start(table("t"))
    lake.wait_rows_of("t", "t")

    database.sql("""
        ALTER TABLE t RENAME old_name TO name;
        ALTER TABLE t DROP dropped, ADD paid boolean DEFAULT true, ALTER id TYPE bigint, ALTER code TYPE text,
            ALTER wall TYPE timestamptz USING wall AT TIME ZONE 'UTC'""")
    lake.wait_rows_of("t", "t")

    assert lake.latest_types("t") == [
        ("id", "BIGINT"),
        ("name", "VARCHAR"),
        ("wall", "TIMESTAMP WITH TIME ZONE"),
        ("code", "VARCHAR"),
        ("paid", "BOOLEAN"),
    ]


@pytest.mark.full
def test_each_kind_of_migration_is_followed_alone(lake, source, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, price numeric(10,2), amount numeric, a text, b text);
        INSERT INTO t VALUES (1, 1.5, 2, 'a1', 'b1'), (2, 99999999.99, 0.5, 'a2', 'b2')""")
    source.start(table("t"))
    lake.wait_rows_of("t", "t")

    for migration in (
        "ALTER TABLE t ADD later int",
        "ALTER TABLE t ALTER price TYPE numeric(12,2); INSERT INTO t VALUES (3, 9999999999.99)",
        f"INSERT INTO t (id, amount) VALUES (4, {'9' * 20}.125)",
        "ALTER TABLE t RENAME a TO swap; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME swap TO b",
        "ALTER TABLE t DROP a; ALTER TABLE t ADD a int",
        "ALTER TABLE t ALTER price TYPE numeric(14,4) USING price / 8",
        "ALTER TABLE t ALTER b TYPE numeric USING id + 0.25",
        "TRUNCATE t",
        "INSERT INTO t (id) VALUES (1)",
    ):
        database.sql(migration)
        source.settle()
        wait_latest_complete(lake.broker, "t")

        expected = database.rows("TABLE t ORDER BY id")
        names = [name for name, _ in lake.latest_types("t")]
        assert [dict(zip(names, row)) for row in lake.query("FROM lake.latest.t ORDER BY id")] == expected, migration

    assert lake.latest_types("t") == [
        ("id", "INTEGER"),
        ("price", "DECIMAL(14,4)"),
        ("amount", "DECIMAL(23,3)"),
        ("b", "DECIMAL(3,2)"),
        ("later", "INTEGER"),
        ("a", "INTEGER"),
    ]


@pytest.mark.full
def test_a_name_is_kept_if_every_reader_can_use_it(lake, source, database):
    names = {
        "schema": "schema",
        "payload": "payload",
        "partition": "partition",
        "offset": "offset",
        "ts": "ts",
        "Total": "Total",
        "total": "total_2",
        "two words": "two_words_2",
        "two_words": "two_words",
        "a/b~c.d": "a_b_c_d",
        'say ""no""': "say__no_",
        "größe": "größe",
        "1st": "f1st",
        "_misfits": "f_misfits",
        "_queen_key": "f_queen_key",
    }
    columns = ", ".join(f'"{name}" int DEFAULT {number}' for number, name in enumerate(names))
    database.sql(f'CREATE TABLE t ({columns}, PRIMARY KEY ("a/b~c.d")); INSERT INTO t DEFAULT VALUES')

    source.start(table("t"))
    lake.wait_latest("t", phase="current", rows=1)

    assert [name for name, _ in lake.latest_types("t")] == list(names.values())
    lake.wait_rows_of("t", "t")


# ---- sources that cannot vouch for their table ----


@pytest.mark.full
def test_rows_that_change_without_a_repair_hold_the_table_until_a_resync(lake, source, database):
    database.sql(ORDERS)
    source.start(table("orders"), repair=False)
    lake.wait_rows_of("orders", "orders")

    database.sql("TRUNCATE orders; INSERT INTO orders VALUES (3, 'c')")
    held = lake.wait_latest("orders", phase="waiting", healthy=False)
    assert "rows have changed without events" in held["reason"]
    assert lake.query("FROM lake.latest.orders ORDER BY id") == [(1, "a"), (2, "b")]

    resync_table(source, "orders")
    lake.wait_rows_of("orders", "orders")
    lake.wait_latest("orders", phase="current", healthy=True)


@pytest.mark.full
def test_a_table_that_was_never_copied_gets_none_until_it_is_resynced(lake, source, database):
    database.sql(ORDERS)
    source.start(table("orders"), snapshot="never")
    database.sql("INSERT INTO orders VALUES (3, 'c')")
    wait_committed(lake.broker, "orders", 1)
    source.settle()
    assert latest_of(lake.broker, "orders") == {}

    turn_on_latest(lake.broker, "orders", "source")
    assert "has not copied all rows; resync" in lake.wait_latest("orders", healthy=False)["reason"]
    assert not is_in_catalog(lake, "orders")

    resync_table(source, "orders")
    lake.wait_rows_of("orders", "orders")


@pytest.mark.full
def test_an_empty_table_has_its_columns(lake, source, database):
    database.sql("CREATE TABLE orders (id int PRIMARY KEY, note text)")
    source.start(table("orders"))

    lake.wait_latest("orders", phase="current", rows=0)
    assert lake.latest_types("orders") == [("id", "INTEGER"), ("note", "VARCHAR")]
    listed = lake.broker.get("/iceberg/v1/namespaces/latest/tables").json()["identifiers"]
    assert [each["name"] for each in listed] == ["orders"]

    database.sql("INSERT INTO orders VALUES (1, 'a')")
    lake.wait_rows_of("orders", "orders")


@pytest.mark.full
def test_a_dead_letter_that_is_sent_again_brings_no_row_back(lake, source, database):
    database.sql(ORDERS)
    source.start(table("orders", "single"))
    lake.wait_rows_of("orders", "orders")
    ack(lake.broker, pop_as(lake.broker, "orders", batch=2, subscriptionMode="all")["messages"], "dlq", "g")
    database.sql("DELETE FROM orders WHERE id = 1; UPDATE orders SET note = 'new'")
    lake.wait_rows([(2, "new")], "orders")

    letters = dead_letters(lake.broker, "orders")
    assert [lake.broker.post(f"/api/v1/dlq/{letter['id']}/replay", {}).status_code for letter in letters] == [200, 200]
    database.sql("INSERT INTO orders VALUES (3, 'c')")

    lake.wait_rows([(2, "new"), (3, "c")], "orders")


def test_a_queue_that_mixes_tables_is_refused(lake, source, database):
    database.sql(f"{ORDERS}; CREATE TABLE refunds (id int PRIMARY KEY)")
    source.start(table("orders"), table("refunds", queue="orders"))

    refused = lake.wait_latest("orders", phase="refused", metadata=None)
    assert "give each a queue of its own" in refused["reason"]
    assert not is_in_catalog(lake, "orders")


@pytest.mark.full
def test_the_table_is_not_current_while_its_source_is_stopped(lake, source, database):
    database.sql(ORDERS)
    source.start(table("orders"))
    lake.wait_latest("orders", phase="current", rows=2)

    with source.disabled():
        assert "has not confirmed the table since" in lake.wait_latest("orders", phase="waiting")["reason"]
    lake.wait_latest("orders", phase="current", healthy=True)


@pytest.mark.full
def test_the_table_outlasts_its_source_and_follows_the_next(lake, source, database):
    database.sql(ORDERS)
    source.start(table("orders"))
    lake.wait_rows_of("orders", "orders")

    source.delete()
    database.sql("DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (3, 'c')")
    assert lake.query("FROM lake.latest.orders ORDER BY id") == [(1, "a"), (2, "b")]

    Source(lake.broker, database, "next").start(table("orders"))
    lake.wait_rows_of("orders", "orders")
    lake.wait_latest("orders", phase="current", healthy=True)


# ---- erasure ----


def files_with(directory, text: str) -> set[str]:
    found = {path for path, held in envelopes.contents(directory) if text.encode() in held}
    for path in directory.rglob("*.parquet"):
        if text in str(pyarrow.parquet.ParquetFile(path).read().to_pylist()):
            found.add(path)
    return {str(path.relative_to(directory)) for path in found}


def test_no_object_has_an_erased_row_after_the_receipt(make_broker, work, database):
    waits = {f"QUEEN_S3_{name}_MS": "200" for name in ("MAINTENANCE_INTERVAL", "DELETE_GRACE", "REDO_WAIT")}
    lake = Lake(make_broker, work, database, **waits)
    database.sql(f"{ORDERS}; INSERT INTO orders VALUES (7, 'zz-secret')")
    Source(lake.broker, database).start(table("orders", "key"))
    lake.wait_latest("orders", phase="current", rows=3)
    assert any("/latest/rows/" in name for name in files_with(work / "lake", "zz-secret"))

    erase(lake.broker, "7")
    assert wait_erasure(lake.broker, "7")["lake"]["state"] == "erased"

    # Maintenance may delete a file while it is being read.
    assert lake.broker.terminate() == 0
    assert files_with(work / "lake", "zz-secret") == set()
    lake.broker.start()
    lake.wait_rows([(1, "a"), (2, "b")], "orders")
