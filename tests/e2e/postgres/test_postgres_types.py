"""The values of every type of PostgreSQL: in events, back in a table, and in the lake."""

from decimal import Decimal

import pytest

from postgres import (
    MAJOR_VERSION,
    delete_connector,
    put_connector,
    sink_document,
    source_document,
)
from queue_ops import configure
from source_lake import Lake
from waiting import wait_until

pytestmark = pytest.mark.full

# ---- events ----

TEXTS = ["", "NULL", ' a "b" \\ {c,d};\n\t\x01 é𝄞', "2031-04-05T06:07:08Z", "7"]
DOCUMENTS = [
    '{"a": [1.50, null], "b": "\\"é"}',
    "[1, 2]",
    '"text"',
    "123456789012345678901234567890.10",
    "true",
    "null",
]
FLOATS = ["1.1", "-1e-37", "3e38", "NaN", "Infinity", "-Infinity"]
TIMES = ["2031-04-05 06:07:08.000123", "0001-01-01", "0044-03-15 12:00 BC", "20000-01-01", "infinity", "-infinity"]
RANGES = {
    "int4": "[1,5)",
    "int8": "(,5]",
    "num": "[1.50,2]",
    "date": "[2031-04-05,infinity]",
    "ts": "[2031-04-05 06:07,)",
    "tstz": "[2031-04-05 06:07+02,)",
}
BUILT_IN = {
    **dict.fromkeys(["text", "varchar", "bpchar", "name", "refcursor"], TEXTS),
    **dict.fromkeys(["json", "jsonb"], DOCUMENTS),
    **dict.fromkeys(["date", "timestamp", "timestamptz"], TIMES),
    **{name: ["4294967295"] for name in ["oid", "xid", "xid8", "cid"]},
    **{name: ["1 2 3", "7"] for name in ["int2vector", "oidvector"]},
    **{name: ["10:20:10,14"] for name in ["pg_snapshot", "txid_snapshot"]},
    **{name: ["1", "0"] for name in ["bit", "varbit"]},
    **{f"{name}range": [text, "empty"] for name, text in RANGES.items()},
    **{f"{name}multirange": [f"{{{text}}}", "{}"] for name, text in RANGES.items()},
    "bool": ["true", "false"],
    "int2": ["-32768"],
    "int4": ["2147483647", "0"],
    "int8": ["-9223372036854775808", "9007199254740993"],
    "float4": FLOATS,
    "float8": [*FLOATS, "0.30000000000000004", "5e-324", "1.7976931348623157e308"],
    "numeric": ["9.50", "1e-60", "9" * 200, "NaN", "Infinity"],
    "money": ["-1234.56"],
    "char": ["a", "\\377"],
    "bytea": ["\\x00ff5c22", ""],
    "time": ["06:07:08.5", "24:00"],
    "timetz": ["06:07:08+05:30"],
    "interval": ["1 year -2 days +03:04:05.5", "-1 days -02:00", "infinity" if MAJOR_VERSION >= 17 else "00:00:00"],
    "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"],
    "inet": ["10.0.0.1/8", "::1"],
    "cidr": ["10.0.0.0/8"],
    "macaddr": ["08:00:2b:01:02:03"],
    "macaddr8": ["08:00:2b:01:02:03:04:05"],
    "point": ["(0.30000000000000004,2)"],
    "line": ["{1,2,3}"],
    "lseg": ["[(0,0),(1,1)]"],
    "box": ["(1,1),(0,0)"],
    "path": ["[(0,0),(1,1)]"],
    "polygon": ["((0,0),(1,1),(2,0))"],
    "circle": ["<(0,0),1.5>"],
    "xml": ['<a b="c">d</a>'],
    "jsonpath": ["$.a[*] ? (@ > 1)"],
    "tsvector": ["'a b':1 c:2A"],
    "tsquery": ["a & !b"],
    "tid": ["(1,2)"],
    "pg_lsn": ["16/B374D848"],
    "aclitem": ["postgres=r/postgres"],
    "regclass": ["pg_class", "public.original"],
    "regcollation": ['"C"'],
    "regconfig": ["english"],
    "regdictionary": ["simple"],
    "regnamespace": ["public"],
    "regoper": ["||/"],
    "regoperator": ["+(integer,integer)"],
    "regproc": ["now"],
    "regprocedure": ["abs(integer)"],
    "regrole": ["postgres"],
    "regtype": ["integer", "public.mood"],
}
# PostgreSQL accepts no text for these.
INTERNAL = {
    "gtsvector",
    "pg_brin_bloom_summary",
    "pg_brin_minmax_multi_summary",
    "pg_dependencies",
    "pg_mcv_list",
    "pg_ndistinct",
    "pg_node_tree",
}
CREATE_TYPES = """
    CREATE TYPE mood AS ENUM ('sad', 'very "happy"');
    CREATE TYPE pair AS (at timestamptz, tags text[]);
    CREATE TYPE floatrange AS RANGE (subtype = float8);
    CREATE DOMAIN price AS numeric(10,2);
    CREATE DOMAIN low_price AS price CHECK (VALUE < 100);
    CREATE DOMAIN counts AS int[];
    CREATE DOMAIN document AS jsonb"""
USER_DEFINED = {
    "mood": ["sad", 'very "happy"'],
    "pair": ['("2031-04-05 06:07+02","{a,""b c""}")', "(,)"],
    "floatrange": ["[0.1,0.30000000000000004)"],
    "low_price": ["9.5"],
    "counts": ["{1,2}", "{{1},{NULL}}", "[0:1]={1,2}", "{}"],
    "document": DOCUMENTS,
}
HOSTILE_SETTINGS = {
    "DateStyle": "German, DMY",
    "TimeZone": "Asia/Kathmandu",
    "IntervalStyle": "sql_standard",
    "bytea_output": "escape",
    "extra_float_digits": "-15",
    "client_encoding": "LATIN1",
    "standard_conforming_strings": "off",
    "array_nulls": "off",
}
ROWS = 9  # as many as the type with the most samples has


def fill_with_samples(database, samples: dict[str, list[str]]) -> None:
    """Makes the table `original`, with a column of each type and one of its arrays."""
    columns = ", ".join(f'"{name}" "{name}", "{name}[]" "{name}"[]' for name in samples)
    with database.connect() as connection:
        connection.execute(CREATE_TYPES)
        connection.execute(f"CREATE TABLE original (id int PRIMARY KEY, {columns})")
        connection.execute("INSERT INTO original (id) SELECT generate_series(0, %s::int)", [ROWS])
        for name, texts in samples.items():
            for row, text in enumerate(texts):
                update = f'UPDATE original SET "{name}" = %(v)s, "{name}[]" = %(array)s WHERE id = %(row)s'
                quoted = '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
                array = "{" + (";" if name == "box" else ",").join([quoted, "NULL"]) + "}"
                connection.execute(update, {"v": text, "array": array, "row": row})


def wait_events(broker, count: int) -> list[dict]:
    """Each number is a Decimal, which has its digits."""
    body = {"entries": [{"queue": "events", "partition": "all", "offset": 0, "maxBytes": 8 << 20}]}

    def events() -> list[dict]:
        [entry] = broker.post("/api/v1/fetch", body).json(parse_float=Decimal, parse_int=Decimal)["entries"]
        return [record["payload"] for record in entry.get("records", [])]

    return wait_until(events, lambda found: len(found) == count, explain=broker.log_tail)


def rows_as_text(database, table: str) -> list[tuple]:
    names = database.sql("SELECT attname FROM pg_attribute WHERE attrelid = 'original'::regclass AND attnum > 0")
    columns = ", ".join(f'"{name}"::text' for (name,) in names)
    options = "-c extra_float_digits=3 -c client_encoding=UTF8"
    return database.sql(f"SELECT {columns} FROM {table} ORDER BY {table}.id", options=options)


def test_every_type_is_the_same_in_a_copy_and_a_change_and_comes_back_unchanged(make_broker, database):
    listed = database.sql("""
        SELECT typname FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype IN ('b', 'r', 'm')
        AND oid NOT IN (SELECT typarray FROM pg_type)""")
    assert {name for (name,) in listed} == BUILT_IN.keys() | INTERNAL

    fill_with_samples(database, BUILT_IN | USER_DEFINED)
    database.sql("CREATE TABLE target (LIKE original INCLUDING INDEXES)")
    for name, value in HOSTILE_SETTINGS.items():
        database.sql(f"ALTER DATABASE {database.name} SET {name} = '{value}'")
    broker = make_broker().start()

    table = {"table": "public.original", "queue": "events", "partitionBy": "single"}
    put_connector(broker, "in", source_document(database, table))
    wait_events(broker, ROWS + 1)
    database.sql("CREATE TEMP TABLE t AS TABLE original; UPDATE t SET id = id + 100; INSERT INTO original TABLE t")
    events = {int(event["after"].pop("id")): event for event in wait_events(broker, 2 * (ROWS + 1))}

    for row in range(ROWS + 1):
        copied, inserted = events[row], events[row + 100]
        assert (copied["op"], inserted["op"]) == ("r", "c")
        assert repr(copied["after"]) == repr(inserted["after"])

    wanted = {
        "bool": True,
        "int8": Decimal(-(2**63)),
        "numeric[]": [Decimal("9.50"), None],
        "low_price": Decimal("9.50"),
        "counts": [Decimal(1), Decimal(2)],
        "document": {"a": [Decimal("1.50"), None], "b": '"é'},
        "date": "2031-04-05",
        "timestamp": "2031-04-05T06:07:08.000123",
        "tstzrange": '["2031-04-05 04:07:00+00",)',
        "interval": "1 year -2 days +03:04:05.5",
        "bytea": "\\x00ff5c22",
        "box[]": ["(1,1),(0,0)", None],
        "int2vector": "1 2 3",
    }
    assert repr({name: events[0]["after"][name] for name in wanted}) == repr(wanted)

    put_connector(broker, "out", sink_document(database, queue="events", table="public.target", mode="cdc"))
    wait_until(lambda: database.value("SELECT count(*) FROM target") == len(events), explain=broker.log_tail)
    assert rows_as_text(database, "target") == rows_as_text(database, "original")


# ---- the lake ----

# By column: its type in PostgreSQL, a value, its type in DuckDB, and the text of the value there.
TYPED_COLUMNS = {
    "id": ("bigint PRIMARY KEY", "1", "BIGINT", "1"),
    "small": ("smallint", "2", "INTEGER", "2"),
    "price": ("numeric(10,2)", "9", "DECIMAL(10,2)", "9.00"),
    "low": ("low_price", "9.5", "DECIMAL(10,2)", "9.50"),
    "exact": ("numeric", "0." + "3" * 50, "VARCHAR", "0." + "3" * 50),
    "single": ("real", "1.1", "FLOAT", "1.1"),
    "twice": ("double precision", "1", "DOUBLE", "1.0"),
    "paid": ("boolean", "t", "BOOLEAN", "true"),
    "day": ("date", "2031-04-05", "DATE", "2031-04-05"),
    "wall": ("timestamp", "2031-04-05 06:07:08.5", "TIMESTAMP", "2031-04-05 06:07:08.5"),
    "instant": ("timestamptz", "2031-04-05 06:07+02", "TIMESTAMP WITH TIME ZONE", "2031-04-05 04:07:00+00"),
    "token": ("uuid", BUILT_IN["uuid"][0], "VARCHAR", BUILT_IN["uuid"][0]),
    "note": ("text", "2031-04-05T06:07:08Z", "VARCHAR", "2031-04-05T06:07:08Z"),
    "doc": ("jsonb", '{"a": 1}', "VARCHAR", '{"a": 1}'),
    "prices": ("numeric(4,1)[]", "{1,NULL}", "DECIMAL(4,1)[]", "[1.0, NULL]"),
    "vector": ("int2vector", "1 2", "VARCHAR", "1 2"),
    "absent": ("date", None, "DATE", None),
}


@pytest.mark.parametrize("partition_by,encrypted", [("key", False), ({"hash": 4}, True)], ids=["key", "hash-encrypted"])
def test_the_lake_has_the_types_of_the_table(make_broker, work, database, partition_by, encrypted):
    declared, values, types, texts = zip(*TYPED_COLUMNS.values())
    database.sql(CREATE_TYPES)
    database.sql(f"CREATE TABLE t ({', '.join(map(' '.join, zip(TYPED_COLUMNS, declared)))})")
    database.sql(f"INSERT INTO t VALUES ({', '.join(['%s'] * len(values))})", values)
    lake = Lake(make_broker, work, database, QUEEN_ENCRYPTION_KEY="ab" * 32)
    configure(lake.broker, "events", encryptionEnabled=encrypted)

    lake.capture("t", partition_by=partition_by)
    lake.wait(1)

    assert lake.types() == lake.types("before.*") == dict(zip(TYPED_COLUMNS, types))
    assert lake.query("SELECT COLUMNS(*)::text FROM (SELECT after.* FROM lake.queen.events)") == [texts]
    fixed = {name: type_ for name, type_ in lake.types("* EXCLUDE (after, before)").items() if name[0] != "_"}
    assert list(fixed.items())[5:] == [
        ("op", "VARCHAR"),
        ("table", "VARCHAR"),
        ("lsn", "VARCHAR"),
        ("xid", "BIGINT"),
        ("commit_ts", "TIMESTAMP WITH TIME ZONE"),
        ("seq", "BIGINT"),
        ("unchanged", "VARCHAR[]"),
        ("jsonNull", "VARCHAR[]"),
        ("gen", "BIGINT"),
        ("sweep", 'STRUCT(below BIGINT, "range" STRUCT("column" VARCHAR, "from" VARCHAR, "to" VARCHAR))'),
        ("key", "STRUCT(id BIGINT)"),
    ]
    assert lake.misfits() == []

    lake.wait_rows([texts], columns="COLUMNS(*)::text")
    assert lake.latest_types() == list(zip(TYPED_COLUMNS, types))


def test_the_latest_table_has_every_type_as_the_events_do(make_broker, work, database):
    fill_with_samples(database, BUILT_IN | USER_DEFINED)
    lake = Lake(make_broker, work, database)
    lake.capture("original", heartbeatSeconds=1)
    lake.wait(ROWS + 1)
    lake.wait_latest(phase="current", rows=ROWS + 1)

    # The others are copied from the old file.
    database.sql("DELETE FROM original WHERE id = %s", [ROWS])
    lake.wait_latest(phase="current", rows=ROWS)

    *columns, (last, _) = lake.latest_types()
    assert last == "_misfits"
    assert columns == [(name, type_) for name, type_ in lake.types().items() if not name.endswith("__text")]

    # The history table has NULL for the document `null`, and names the column in `jsonNull`.
    copied = "SELECT after.* FROM lake.queen.events WHERE op = 'r'"
    events = lake.query(f"SELECT COLUMNS(lambda name: NOT suffix(name, '__text'))::text FROM ({copied}) ORDER BY id")
    rows = lake.query("SELECT COLUMNS(* EXCLUDE _misfits)::text FROM lake.latest.events ORDER BY id")
    differences = {
        name: (in_event, in_row)
        for event, row in zip(events[:ROWS], rows, strict=True)
        for (name, _), in_event, in_row in zip(columns, event, row, strict=True)
        if in_event != in_row
    }
    assert differences == dict.fromkeys(["json", "jsonb", "document"], (None, "null"))


def test_the_lake_follows_changes_of_columns(make_broker, work, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, price numeric(6,2), code int, dropped date);
        INSERT INTO t VALUES (1, 1.5, 7, '2031-04-05')""")
    lake = Lake(make_broker, work, database, QUEEN_S3_MAINTENANCE_INTERVAL_MS="200")
    lake.capture("t")
    lake.wait(1)

    database.sql("""
        ALTER TABLE t ALTER id TYPE bigint, ALTER price TYPE numeric(12,2), ALTER code TYPE text, DROP dropped,
            ADD added numeric(5,1);
        INSERT INTO t VALUES (5000000000, 1234567890, 'x', 2)""")

    wanted = {"id": "BIGINT", "price": "DECIMAL(12,2)", "code": "VARCHAR", "dropped": "DATE", "added": "DECIMAL(5,1)"}
    wait_until(lake.types, lambda types: types == wanted, interval=0.2, explain=lake.broker.log_tail)
    lake.wait_rows_of("t")
    first = "SELECT after.code, after.dropped::text FROM lake.queen.events ORDER BY ts LIMIT 1"
    assert lake.query(first) == [("7", "2031-04-05")]


def test_tables_share_a_queue_and_a_declared_type_wins(make_broker, work, database):
    database.sql("""
        CREATE TABLE a (id int PRIMARY KEY, day date, amount numeric);
        CREATE TABLE b (id bigint PRIMARY KEY, price numeric(4,1));
        INSERT INTO a VALUES (1, '2031-04-05', 0.5);
        INSERT INTO b VALUES (2, 3)""")
    lake = Lake(make_broker, work, database)
    configure(lake.broker, "events")
    declaration = {"columns": [], "types": [{"pointer": "/after/amount", "type": "decimal(20,4)"}]}
    declared = lake.broker.session.put(lake.broker.url("/api/v1/lake/queues/events/columns"), json=declaration)
    assert declared.ok, declared.text

    lake.capture("a", "b")
    lake.wait(2)

    assert lake.types() == {"id": "BIGINT", "day": "DATE", "amount": "DECIMAL(20,4)", "price": "DECIMAL(4,1)"}
    assert lake.misfits() == []


def test_the_widest_table_gets_as_many_typed_columns_as_fit(make_broker, work, database):
    names = [f"c{number:04}_{'x' * 37}" for number in range(1599)]
    columns = ", ".join(f"{name} date DEFAULT '2031-04-05'" for name in names)
    database.sql(f"CREATE TABLE t (id int PRIMARY KEY, {columns}); INSERT INTO t VALUES (1)")
    lake = Lake(make_broker, work, database)

    lake.capture("t")
    lake.wait(1)

    assert lake.types() == {"id": "INTEGER"} | dict.fromkeys(names[:985], "DATE")
    assert lake.query(f"SELECT after.{names[984]}::text FROM lake.queen.events") == [("2031-04-05",)]
    assert lake.misfits() == ["/after/?"]

    lake.wait_rows([("2031-04-05",)], columns=f"{names[-1]}::text")


def test_the_types_outlast_a_connector_that_is_deleted_before_the_first_window(make_broker, work, database):
    database.sql("CREATE TABLE t (id int PRIMARY KEY, price numeric(6,2)); INSERT INTO t VALUES (1, 1.5)")
    lake = Lake(make_broker, work, database, QUEEN_S3_QUEUES="other")
    lake.capture("t", partition_by="single")
    wait_events(lake.broker, 1)
    assert delete_connector(lake.broker, "in").ok
    wait_until(lambda: lake.broker.get("/api/v1/connectors/in").status_code == 404)

    assert lake.broker.terminate() == 0
    lake.broker.start(QUEEN_S3_QUEUES="events")
    lake.wait(1)

    assert lake.types() == {"id": "INTEGER", "price": "DECIMAL(6,2)"}
