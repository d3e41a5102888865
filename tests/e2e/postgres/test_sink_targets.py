"""What a sink makes of its table: names of columns, who is at fault for an error, and the check for hazards."""

import pytest

from postgres import (
    CONNECTORS,
    get_connector,
    put_connector,
    require_version,
    sink_document,
    source_document,
    wait_error,
    wait_phase,
    wait_status,
)
from queue_ops import dead_letters, depth, push
from waiting import wait_until

full = pytest.mark.full


def start_sink(broker, database, **settings) -> None:
    put_connector(broker, "out", sink_document(database, **{"queue": "q", **settings}))


def start_source(broker, database, **table) -> None:
    put_connector(broker, "in", source_document(database, {"table": "source", "queue": "q", **table}))
    wait_phase(broker, "in", "streaming")


def wait_rows(database, query: str, rows: list[tuple]) -> None:
    __tracebackhide__ = True
    wait_until(lambda: database.sql(query), lambda found: found == rows)


def wait_drained(broker) -> None:
    __tracebackhide__ = True
    wait_phase(broker, "out", "running")
    wait_until(lambda: depth(broker, "q", "pg-out")["pending"] == 0, explain=lambda: get_connector(broker, "out"))


def event(key: int, **after) -> dict:
    return {"op": "c", "table": "public.source", "key": {"id": key}, "after": {"id": key, **after}, "before": None}


# ---- columns ----


@pytest.mark.parametrize(
    "migration",
    ["ADD COLUMN late text", pytest.param("RENAME COLUMN early TO late", marks=full)],
    ids=["add", "rename"],
)
def test_cdc_waits_for_a_column_that_the_target_gets_late(broker, database, migration):
    database.sql("CREATE TABLE source (id int PRIMARY KEY, early text); CREATE TABLE t (LIKE source INCLUDING ALL)")
    start_source(broker, database)
    start_sink(broker, database, table="t", mode="cdc")

    database.sql(f"ALTER TABLE source {migration}; INSERT INTO source (id, late) VALUES (1, 'secret')")
    message = wait_error(broker, "out", "statement")["message"]
    assert 'ADD COLUMN "late"' in message
    assert "secret" not in message

    database.sql(f"ALTER TABLE t {migration}")
    wait_rows(database, "SELECT id, late FROM t", [(1, "secret")])
    wait_drained(broker)


@full
@pytest.mark.parametrize("migration", ["DROP COLUMN early", "RENAME COLUMN early TO late"], ids=["drop", "rename"])
def test_cdc_does_not_wait_for_a_column_that_only_old_events_have(broker, database, migration):
    database.sql("CREATE TABLE source (id int PRIMARY KEY, early text); INSERT INTO source VALUES (1, 'a'), (2, 'b')")
    start_source(broker, database)
    database.sql(f"ALTER TABLE source {migration}; CREATE TABLE t (LIKE source INCLUDING ALL)")

    start_sink(broker, database, table="t", mode="cdc")

    wait_rows(database, "TABLE t ORDER BY id", database.sql("TABLE source ORDER BY id"))
    wait_drained(broker)


def test_a_field_takes_the_only_column_that_differs_in_case(broker, database):
    database.sql('CREATE TABLE t (n int, customerid int, "Ab" int, "aB" int)')
    push(
        broker,
        "q",
        {"n": 1, "customerId": 7, "ab": 1},
        {"n": 2, "customerid": 8, "customerId": 9, "aB": 2},
        {"n": 3, "customerId": 1, "CustomerID": 2},
    )
    start_sink(broker, database, table="t", mode="append")

    wait_drained(broker)
    assert database.sql("TABLE t ORDER BY n") == [(1, 7, None, None), (2, 8, None, 2), (3, None, None, None)]


def test_upserts_with_optional_fields_share_a_statement_and_leave_the_other_columns(broker, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, a int, b text NOT NULL DEFAULT 'default', c int[]);
        INSERT INTO t SELECT n, 0, 'old', '{0}' FROM generate_series(1, 4) n;
        CREATE TABLE statements (n serial);
        CREATE FUNCTION note() RETURNS trigger AS 'BEGIN INSERT INTO statements DEFAULT VALUES; RETURN NULL; END'
            LANGUAGE plpgsql;
        CREATE TRIGGER note AFTER INSERT ON t EXECUTE FUNCTION note()""")
    fields = [{}, {"a": None}, {"b": "new", "c": [1]}, {"a": 1, "c": None}]
    push(broker, "q", *({"id": n + 1, **fields[n % 4]} for n in range(8)))
    start_sink(broker, database, table="t", mode="upsert")

    wait_drained(broker)
    assert database.sql("TABLE t ORDER BY id") == [
        (1, 0, "old", [0]),
        (2, None, "old", [0]),
        (3, 0, "new", [1]),
        (4, 1, "old", None),
        (5, None, "default", None),
        (6, None, "default", None),
        (7, None, "new", [1]),
        (8, 1, "default", None),
    ]
    has_merge = int(database.sql("SHOW server_version_num")[0][0]) >= 150000
    assert database.sql("SELECT count(*) FROM statements") == [(1 if has_merge else 8,)]


@full
def test_cdc_leaves_generated_columns_to_the_target_even_in_its_key(broker, database):
    database.sql("""
        CREATE TABLE t (n int, id int GENERATED ALWAYS AS (n + 1) STORED PRIMARY KEY, note text,
                        twice int GENERATED ALWAYS AS (2 * n) STORED)""")
    push(
        broker,
        "q",
        *(event(n + 1, n=n, note="new", twice=2 * n) for n in (1, 2, 3)),
        event(2, n=1, note="changed", twice=2) | {"op": "u"},
        event(9, n=8, note="moved", twice=16) | {"op": "u", "before": {"id": 3}},
        event(4) | {"op": "d", "after": None},
    )
    start_sink(broker, database, table="t", mode="cdc")

    wait_drained(broker)
    assert database.sql("TABLE t ORDER BY n") == [(1, 2, "changed", 2), (8, 9, "moved", 16)]


# ---- upserts, which have another statement before PostgreSQL 15 ----


@full
def test_an_update_that_a_trigger_skips_is_no_insert(broker, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, n int);
        INSERT INTO t VALUES (1, 1), (2, 0);
        CREATE TRIGGER quiet BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()""")
    push(broker, "q", *({"id": n, "n": n} for n in (1, 2, 3)))
    start_sink(broker, database, table="t", mode="upsert", maxAttempts=1)

    wait_drained(broker)
    assert database.sql("TABLE t ORDER BY id") == [(1, 1), (2, 2), (3, 3)]
    assert dead_letters(broker, "q") == []


@full
def test_a_row_that_is_deleted_during_its_upsert_is_inserted(broker, database):
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
    with database.connect(autocommit=False) as application:
        application.execute("DELETE FROM t")
        push(broker, "q", {"id": 1, "n": 1})
        start_sink(broker, database, table="t", mode="upsert")
        wait_until(lambda: database.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'transactionid'"))

    wait_drained(broker)
    assert database.sql("TABLE t") == [(1, 1)]


# ---- who is at fault ----


def in_sql(value: str, param: str) -> dict:
    return {"mode": "sql", "statement": f"INSERT INTO t (path) VALUES ({value})", "params": [param]}


@pytest.mark.parametrize(
    "kind,bad,settings",
    [
        ("ltree", "secret..b", {"mode": "append", "table": "t"}),
        pytest.param("tsquery", "secret &&& b", {"mode": "append", "table": "t"}, marks=full),
        pytest.param("regclass", "secret", {"mode": "append", "table": "t"}, marks=full),
        pytest.param("ltree", "secret..b", in_sql("$1", "$.path"), marks=full),
        pytest.param("ltree", "secret..b", in_sql("($1::jsonb ->> 'path')::ltree", "$"), marks=full),
    ],
    ids=["ltree", "tsquery", "regclass", "parameter", "expression"],
)
def test_a_value_that_its_type_refuses_is_a_dead_letter_whatever_the_code(broker, database, kind, bad, settings):
    database.sql(f"CREATE EXTENSION ltree; CREATE TABLE t (path {kind})")
    push(broker, "q", {"path": "t"}, {"path": bad}, {"path": "t"})
    start_sink(broker, database, maxAttempts=1, **settings)

    wait_rows(database, "SELECT count(*) FROM t", [(2,)])
    [letter] = wait_until(lambda: dead_letters(broker, "q"))
    assert letter["data"] == {"path": bad}
    assert "secret" not in letter["errorMessage"] + broker.log()


SEQUENCE_OF_BIGINT = "ALTER SEQUENCE t_id_seq AS bigint"
WIDEN = f"ALTER TABLE t ALTER id TYPE bigint; {SEQUENCE_OF_BIGINT}"
USE_UP = "SELECT setval('t_id_seq', 2147483647)"
BROKEN_TRIGGER = """
    CREATE FUNCTION broken() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN EXECUTE ''SELEC''; RETURN NEW; END';
    CREATE TRIGGER broken BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION broken()"""


@pytest.mark.parametrize(
    "fault,sqlstate,cure",
    [
        (USE_UP, "2200H", WIDEN),
        pytest.param(f"{SEQUENCE_OF_BIGINT}; {USE_UP}", "22003", WIDEN, marks=full),
        pytest.param("ALTER TABLE t ALTER id SET DEFAULT 1 / (random() * 0)::int", "22012", "", marks=full),
        pytest.param("ALTER TABLE t ALTER id SET DEFAULT current_setting('app.id')::int", "42704", "", marks=full),
        pytest.param(BROKEN_TRIGGER, "42601", "DROP TRIGGER broken ON t", marks=full),
    ],
    ids=["serial", "wider_sequence", "default", "setting", "trigger"],
)
def test_a_fault_of_the_table_is_retried_and_makes_no_dead_letter(broker, database, fault, sqlstate, cure):
    database.sql(f"CREATE TABLE t (id serial, n int); {fault}")
    push(broker, "q", *({"n": n} for n in range(3)))
    start_sink(broker, database, table="t", mode="append", maxAttempts=1)
    assert sqlstate in wait_error(broker, "out", "statement")["message"]

    database.sql(cure or "ALTER TABLE t ALTER id SET DEFAULT 0")
    wait_drained(broker)
    assert database.sql("SELECT n FROM t ORDER BY n") == [(0,), (1,), (2,)]
    assert dead_letters(broker, "q") == []


# ---- hazards ----

USERS = "CREATE TABLE source (id int PRIMARY KEY, email text UNIQUE); CREATE TABLE t (LIKE source INCLUDING ALL)"


def check(broker, document: dict) -> tuple[list[str], list[str]]:
    """Returns the messages of the problems, and the advice."""
    response = broker.post(f"{CONNECTORS}/out/check", document)
    assert response.status_code == 200, response.text
    return [problem["message"] for problem in response.json()["problems"]], response.json().get("advice", [])


def run_cures(database, messages: list[str]) -> None:
    for message in messages:
        database.sql(message.rpartition("Run: ")[2])


def test_the_check_names_a_second_unique_index_and_its_cure_lets_rows_trade_values(broker, database):
    database.sql(f"{USERS}; INSERT INTO source VALUES (1, 'a'), (2, 'b')")
    start_source(broker, database)
    document = sink_document(database, queue="q", table="t", mode="cdc")

    [problem], _ = check(broker, document)
    assert "t_email_key" in problem
    run_cures(database, [problem])
    assert check(broker, document) == ([], [])

    put_connector(broker, "out", document)
    for key, email in ((1, "c"), (2, "a"), (1, "b")):
        database.sql("UPDATE source SET email = %s WHERE id = %s", [email, key])
    wait_rows(database, "TABLE t ORDER BY id", [(1, "b"), (2, "a")])


@full
def test_a_sink_with_a_hazard_runs_and_gets_advice(broker, database):
    database.sql(USERS)
    push(broker, "q", event(1, email="a"))
    document = sink_document(database, queue="q", table="t", mode="cdc")
    put_connector(broker, "out", document)

    wait_rows(database, "TABLE t", [(1, "a")])
    [advice] = wait_status(broker, "out", lambda status: status["advice"])["advice"]
    assert "t_email_key" in advice
    assert check(broker, document) == ([], [advice])


@full
def test_a_single_partition_makes_the_hazards_of_order_advice(broker, database):
    database.sql(USERS)
    start_source(broker, database, partitionBy="single")

    problems, [advice] = check(broker, sink_document(database, queue="q", table="t", mode="cdc"))

    assert problems == []
    assert "copied again" in advice


@full
def test_the_check_names_every_hazard_and_the_cures_can_be_pasted(make_broker, database):
    broker = make_broker(QUEEN_ENCRYPTION_KEY="11" * 32).start()
    database.sql("""
        CREATE ROLE "a writer" LOGIN PASSWORD 'pw';
        CREATE SCHEMA "{s}";
        CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE "{s}"."T" (
            id int PRIMARY KEY, code text CONSTRAINT "a code" UNIQUE, parent int CONSTRAINT up REFERENCES parent,
            during int4range, fixed int GENERATED ALWAYS AS IDENTITY,
            CONSTRAINT apart EXCLUDE USING gist (during WITH &&), CONSTRAINT harmless UNIQUE (code, id));
        CREATE UNIQUE INDEX lowered ON "{s}"."T" (lower(code)) INCLUDE (id) WHERE parent > 0;
        CREATE TABLE child (code text CONSTRAINT down REFERENCES "{s}"."T" (code));
        CREATE RULE keep AS ON DELETE TO "{s}"."T" DO INSTEAD NOTHING;
        CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TRIGGER stamp BEFORE UPDATE ON "{s}"."T" FOR EACH ROW EXECUTE FUNCTION pass();
        CREATE TRIGGER audit AFTER INSERT ON "{s}"."T" EXECUTE FUNCTION pass();
        ALTER TABLE "{s}"."T" ENABLE ROW LEVEL SECURITY;
        GRANT ALL ON "{s}"."T" TO "a writer";
        GRANT ALL ON SCHEMA "{s}" TO "a writer";""")
    document = sink_document(database, queue="q", table='"{s}"."T"', mode="cdc", progressTable='"{s}".done')
    document["connection"] |= {"user": "a writer", "password": "pw"}

    problems, advice = check(broker, document)

    names = ["rule keep", "key down", "key up", '"a code"', ".apart", ".lowered", "stamp", "row security", '"fixed"']
    assert len(problems) == len(names), problems
    for name, problem in zip(names, problems, strict=True):
        assert name in problem
    assert ["trigger audit" in text for text in advice] == [True]
    run_cures(database, problems + advice)
    assert check(broker, document) == ([], [])


@full
def test_the_check_looks_into_partitions(broker, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, code text) PARTITION BY RANGE (id);
        CREATE UNLOGGED TABLE leaf PARTITION OF t DEFAULT;
        CREATE UNIQUE INDEX of_leaf ON leaf (code);
        CREATE TRIGGER quiet BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()""")
    document = sink_document(database, queue="q", table="t", mode="cdc")

    (index, trigger), [unlogged] = check(broker, document)

    assert "of_leaf" in index
    assert "quiet of public.t" in trigger
    assert "a crash would empty public.leaf" in unlogged
    run_cures(database, [index, trigger, unlogged])
    assert check(broker, document) == ([], [])


@full
def test_the_check_compares_the_columns_with_a_source_in_the_same_database(broker, database):
    database.sql("""
        CREATE TABLE source (id int PRIMARY KEY, price numeric(10,4), "Note" varchar(5), absent date, hidden text);
        CREATE TABLE t (id bigint PRIMARY KEY, price numeric(10,2), note varchar(9) NOT NULL, own int NOT NULL,
                        seen timestamptz NOT NULL DEFAULT now())""")
    start_source(broker, database, exclude=["hidden"])
    document = sink_document(database, queue="q", table="t", mode="cdc")

    problems, advice = check(broker, document)

    assert problems == []
    assert [text.split("column ")[1].split()[0] for text in advice] == ["absent", "price", "note", "own"]
    run_cures(database, advice)
    assert check(broker, document) == ([], [])


@full
def test_a_key_without_overlaps_is_a_hazard_of_order(broker, database):
    require_version(18, "WITHOUT OVERLAPS")
    database.sql("CREATE TABLE t (id int4range, during daterange, PRIMARY KEY (id, during WITHOUT OVERLAPS))")
    document = sink_document(database, queue="q", table="t", mode="cdc")

    [problem], _ = check(broker, document)

    assert "t_pkey" in problem
    run_cures(database, [problem])
    assert check(broker, document) == ([], [])
