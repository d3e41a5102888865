"""A `numeric` without a precision in the lake."""

from decimal import Decimal

import pytest

from ctl_runner import Ctl
from harness import BASELINE, BINARY
from latest_status import latest_of
from postgres import require_version, resync_connector
from source_lake import Lake
from waiting import wait_until

MAINTAINED = {"QUEEN_S3_MAINTENANCE_INTERVAL_MS": "200"}
MAXIMUM = "SELECT max(after.amount) FROM lake.queen.events"


def wait_types(lake: Lake, **wanted: str) -> None:
    wait_until(lake.types, lambda types: types == wanted, interval=0.2, explain=lake.broker.log_tail)


def test_it_is_a_decimal_with_the_scale_that_was_seen_and_gets_a_successor_for_more(make_broker, work, database):
    database.sql("""
        CREATE TABLE t (id numeric PRIMARY KEY, amount numeric, parts numeric[]);
        INSERT INTO t VALUES (1, 9.5, '{1.25,NULL}'), (2, 100, NULL)""")
    lake = Lake(make_broker, work, database, **MAINTAINED)
    lake.capture("t", partition_by="single", heartbeatSeconds=1)
    lake.wait(2)
    assert lake.query(MAXIMUM) == [(100,)]
    assert lake.types() == {"id": "DECIMAL(1,0)", "amount": "DECIMAL(4,1)", "parts": "DECIMAL(3,2)[]"}

    database.sql(f"INSERT INTO t VALUES (2.5, {'9' * 25}.125, '{{0.0625}}'); UPDATE t SET id = 30 WHERE id = 1")
    lake.wait(4)

    wait_types(lake, id="DECIMAL(3,1)", amount="DECIMAL(28,3)", parts="DECIMAL(5,4)[]")
    assert lake.types("before.*") == lake.types()
    assert lake.types("key.*") == {"id": "DECIMAL(3,1)"}
    lake.wait_rows_of("t")
    assert lake.latest_types() == list(lake.types().items())
    wait_until(lake.misfits, lambda paths: paths == [], interval=0.2)


@pytest.mark.full
def test_what_no_decimal_holds_is_a_misfit_and_leaves_the_column_a_number(make_broker, work, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, amount numeric);
        INSERT INTO t VALUES (1, 9.5), (2, 100), (3, 'NaN'), (4, 1e40)""")
    lake = Lake(make_broker, work, database)
    lake.capture("t")
    lake.wait(4)

    database.sql("INSERT INTO t VALUES (5, 'Infinity'), (6, 1e-36)")
    lake.wait(6)

    assert lake.types() == {"id": "INTEGER", "amount": "DECIMAL(4,1)", "amount__text": "VARCHAR"}
    misfits = (
        "SELECT payload->'after'->>'amount' FROM lake.queen.events WHERE _misfits = ['/after/amount'] ORDER BY key"
    )
    found = [str(Decimal(text).normalize()) for (text,) in lake.query(misfits)]
    assert found == ["NaN", "1E+40", "Infinity", "1E-36"]


@pytest.mark.full
def test_a_string_column_of_the_last_release_stays_until_its_type_is_declared(make_broker, work, database):
    require_version(17, "the last release")
    assert (BASELINE / "queen").exists(), "run scripts/build baseline"
    database.sql("CREATE TABLE t (id int PRIMARY KEY, amount numeric); INSERT INTO t VALUES (1, 9.5)")
    lake = Lake(make_broker, work, database, binary=BASELINE / "queen", **MAINTAINED)
    lake.capture("t")
    lake.wait(1)

    assert lake.broker.terminate() == 0
    lake.broker.binary = BINARY
    lake.broker.start()
    database.sql("ALTER TABLE t ADD fee numeric; INSERT INTO t VALUES (2, 100, 0.5)")
    wait_types(lake, id="INTEGER", amount="VARCHAR", fee="DECIMAL(2,1)")

    Ctl(lake.broker.url(""))("lake", "alter-column", "events", "after.amount", "--type", "decimal(20,4)")
    wait_types(lake, id="INTEGER", amount="DECIMAL(20,4)", fee="DECIMAL(2,1)")
    lake.wait_query("SELECT after.* FROM lake.queen.events ORDER BY id", database.sql("TABLE t ORDER BY id"))

    # That release has not recorded when it copied the table.
    assert latest_of(lake.broker, "events") == {}
    resync_connector(lake.broker, "in")
    lake.wait_rows_of("t")
