"""The check before a source starts names each problem, and the SQL in its message fixes it."""

import dataclasses

import pytest

from postgres import check_connector, put_connector, source_document
from sources import Source, table

pytestmark = pytest.mark.full

# The role `reader` has all that it needs for a managed publication.
SOUND = """
CREATE ROLE reader LOGIN REPLICATION PASSWORD 'secret';
CREATE TABLE orders (id int PRIMARY KEY, n int NOT NULL DEFAULT 0, partition text, payload jsonb);
INSERT INTO orders VALUES (1);
ALTER TABLE orders OWNER TO reader;
GRANT CREATE ON DATABASE {database} TO reader;
"""
ONLY_READS = "ALTER TABLE orders OWNER TO postgres; GRANT SELECT ON orders TO reader;"
PUBLISH = "CREATE PUBLICATION queen_shop FOR TABLE orders"
PARTITIONED = """
DROP TABLE orders;
CREATE TABLE orders (id int PRIMARY KEY, n int NOT NULL DEFAULT 0) PARTITION BY RANGE (id);
CREATE TABLE rest PARTITION OF orders DEFAULT;
INSERT INTO orders VALUES (1);
ALTER TABLE orders OWNER TO reader;
"""


@dataclasses.dataclass
class Case:
    code: str
    cause: str  # SQL that the superuser runs after SOUND
    managed: bool = True
    table_fields: dict = dataclasses.field(default_factory=dict)


OUTBOX = {"outbox": True}
CASES = {
    "no replication": Case("privilege", "ALTER ROLE reader NOREPLICATION"),
    "no select": Case("privilege", "REVOKE SELECT ON orders FROM reader"),
    "no usage": Case("privilege", "REVOKE USAGE ON SCHEMA public FROM public"),
    "no create": Case("privilege", "REVOKE CREATE ON DATABASE {database} FROM reader"),
    "not the owner": Case("privilege", ONLY_READS),
    "row security": Case("privilege", "ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"),
    "no key": Case("no_key", "ALTER TABLE orders DROP CONSTRAINT orders_pkey"),
    "no identity": Case("replica_identity", "ALTER TABLE orders REPLICA IDENTITY NOTHING"),
    "dropped identity index": Case(
        "replica_identity",
        "CREATE UNIQUE INDEX i ON orders (id); ALTER TABLE orders REPLICA IDENTITY USING INDEX i; DROP INDEX i",
    ),
    "full identity with a generated column": Case(
        "replica_identity", "ALTER TABLE orders REPLICA IDENTITY FULL, ADD g int GENERATED ALWAYS AS (n + 1) STORED"
    ),
    "partition without identity": Case("replica_identity", PARTITIONED + "ALTER TABLE rest REPLICA IDENTITY NOTHING"),
    "unlogged": Case("publication", "ALTER TABLE orders SET UNLOGGED"),
    "partition outside the key": Case("partition_by", "", table_fields={"partitionBy": ["n"]}),
    "no publication": Case("publication", ONLY_READS, managed=False),
    "not published": Case("publication", ONLY_READS + "CREATE PUBLICATION queen_shop", managed=False),
    "not published as its root": Case("publication", PARTITIONED + PUBLISH, managed=False),
    "row filter": Case("publication", f"{PUBLISH} WHERE (id > 5)", managed=False),
    "column list": Case("publication", f"{PUBLISH} (id)", managed=False),
    "only inserts": Case("publication", f"{PUBLISH} WITH (publish = 'insert')", managed=False),
    "outbox without payload": Case("outbox", "ALTER TABLE orders DROP payload", table_fields=OUTBOX),
    "outbox that cannot be locked": Case("privilege", ONLY_READS + PUBLISH, managed=False, table_fields=OUTBOX),
}


@pytest.fixture
def broker(make_broker):
    return make_broker(QUEEN_ENCRYPTION_KEY="ab" * 32).start()


def remedy(problem: dict) -> str:
    _, found, statement = problem["message"].partition("Run: ")
    assert found, problem
    return statement


def codes(problems: list[dict]) -> list[str]:
    return [problem["code"] for problem in problems]


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_the_sql_of_a_problem_lets_the_source_run(broker, database, case):
    database.sql((SOUND + case.cause).format(database=database.name))
    is_outbox = case.table_fields == OUTBOX
    followed = {"table": "public.orders", "queue": "orders"} | case.table_fields
    document = source_document(database, followed, managePublication=case.managed, heartbeatSeconds=1)
    document["connection"] |= {"user": "reader", "password": "secret"}

    problems = check_connector(broker, "shop", document)
    assert codes(problems) == [case.code]
    source = Source(broker, database)
    put_connector(broker, "shop", document)
    assert source.wait_error(case.code)["message"] == problems[0]["message"]
    assert database.slots() == {}
    database.sql("BEGIN; UPDATE orders SET n = n; ROLLBACK")  # a publication without a usable key would fail this

    database.sql(remedy(problems[0]))
    assert check_connector(broker, "shop", document) == []
    source.wait_phase("streaming")
    database.sql("INSERT INTO orders VALUES (2); UPDATE orders SET id = id WHERE id = 2; DELETE FROM orders")
    source.catch_up()

    payloads = [payload for each in source.payloads("orders").values() for payload in each]
    if is_outbox:
        assert payloads == [None, None]
    else:
        assert sorted(event["op"] for event in payloads) == sorted("rcudd")


@pytest.mark.parametrize(
    "settings, expected",
    [
        ({"wal_level": "minimal", "max_wal_senders": 0}, ["wal_level", "setting"]),
        ({"max_replication_slots": 0}, ["setting"]),
    ],
)
def test_the_sql_for_the_servers_settings_lets_the_source_run(broker, make_postgres, settings, expected):
    server = make_postgres(**settings).start()
    server.sql(SOUND.format(database="postgres"))
    source = Source(broker, server.database()).put(table("orders"))
    source.wait_error(expected[0])

    problems = check_connector(broker, "shop", source.document)
    assert codes(problems) == expected
    for problem in problems:
        server.sql(remedy(problem))
    server.restart()
    assert [event["op"] for event in source.all_events("orders")] == ["r"]


def test_one_check_names_the_problems_of_all_tables_and_changes_nothing(broker, database):
    database.sql("""
        CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
        CREATE VIEW shown AS SELECT 1;
        CREATE TABLE orders (id int PRIMARY KEY)""")
    tables = [table("absent"), table("deferred"), table("shown"), table("orders", ["region"])]
    problems = check_connector(broker, "shop", source_document(database, *tables))

    assert codes(problems) == ["table_missing", "replica_identity", "table_missing", "partition_by"]
    for problem, each in zip(problems, tables):
        assert each["table"] in problem["message"]
    assert database.slots() == {}
    assert database.sql("SELECT * FROM pg_publication") == []
    assert broker.get("/api/v1/connectors").json()["connectors"] == []
