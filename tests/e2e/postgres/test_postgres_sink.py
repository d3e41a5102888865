"""The sink: its modes, what it does with bad messages, and exactly once through faults."""

import contextlib
import json
import random
import re
import subprocess
import time

import pytest

from backups import back_up, restore
from cluster import Cluster
from ctl_runner import Ctl
from harness import QUEENCTL
from history import HISTORY, configure_history, empty_the_log
from kafka_support import start_kafka
from postgres import (
    check_connector,
    get_connector,
    put_connector,
    sink_document,
    source_document,
    wait_error,
    wait_phase,
    wait_status,
)
from queue_ops import bounds, configure, dead_letters, depth, item, push, seek
from waiting import wait_until

full = pytest.mark.full

GROUP = "/api/v1/consumer-groups/pg-out/queues/q"


def start_sink(broker, database, name: str = "out", enabled: bool = True, **settings) -> None:
    put_connector(broker, name, sink_document(database, **{"queue": "q", **settings}) | {"enabled": enabled})


def set_enabled(broker, enabled: bool) -> None:
    put_connector(broker, "out", get_connector(broker, "out") | {"enabled": enabled})
    wait_phase(broker, "out", "running" if enabled else "disabled")


def post(broker, path: str, body: dict | None = None) -> None:
    response = broker.post(path, body or {})
    assert response.ok, response.text


def wait_rows(database, query: str, rows: list[tuple]) -> None:
    __tracebackhide__ = True
    wait_until(lambda: database.sql(query), lambda found: found == rows)


def wait_drained(broker, queue: str = "q", name: str = "out") -> None:
    """Waits until the sink has acked everything."""
    __tracebackhide__ = True
    wait_status(broker, name, lambda status: status["phase"] == "running")
    wait_until(
        lambda: depth(broker, queue, f"pg-{name}")["pending"] == 0,
        explain=lambda: get_connector(broker, name)["status"],
    )


def wait_count(broker, field: str, count: int) -> dict:
    __tracebackhide__ = True
    return wait_status(broker, "out", lambda status: status[field] == count)


def waiting_sessions(database) -> int:
    return database.value(
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    )


class Ledger:
    """A sink that adds each message to a balance, so that a lost or repeated message shows. The n-th deposit is 2^n."""

    def __init__(self, database):
        self.database, self.total, self.deposits = database, 0, 0
        database.sql("""
            CREATE TABLE account (balance numeric NOT NULL, open boolean NOT NULL DEFAULT false);
            INSERT INTO account VALUES (0);
            CREATE FUNCTION deposit(amount numeric, risky boolean) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
                IF risky AND NOT (SELECT open FROM account) THEN RAISE 'refused %', amount; END IF;
                UPDATE account SET balance = balance + amount;
            END $$;
            CREATE FUNCTION pass_gate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                PERFORM pg_advisory_xact_lock_shared(1);
                RETURN NULL;
            END $$;
            CREATE CONSTRAINT TRIGGER gate AFTER UPDATE OF balance ON account INITIALLY DEFERRED
                FOR EACH ROW EXECUTE FUNCTION pass_gate()""")

    def start(self, broker, name: str = "out", **settings) -> Ledger:
        statement = {"statement": "SELECT deposit($1, $2)", "params": ["$.amount", "$.risky"]}
        start_sink(broker, self.database, name, mode="sql", **statement, **settings)
        return self

    def deposit(self, broker, count: int, risky=(), partition: str = "p") -> int:
        """Pushes them at once. Returns the sum of those at the indexes `risky`, which the database refuses until
        open(), and which are not yet in `total`."""
        amounts = [2 ** (self.deposits + n) for n in range(count)]
        payloads = [{"amount": amount, "risky": n in risky} for n, amount in enumerate(amounts)]
        push(broker, "q", *payloads, partition=partition)

        refused = sum(amounts[n] for n in risky)
        self.deposits += count
        self.total += sum(amounts) - refused
        return refused

    def open(self, is_open: bool = True) -> None:
        self.database.sql(f"UPDATE account SET open = {is_open}")

    def balance(self) -> int:
        return int(self.database.value("SELECT balance FROM account"))

    def check(self, broker) -> None:
        __tracebackhide__ = True
        wait_drained(broker)
        assert bin(self.balance()) == bin(self.total)

    def redrive(self, broker, refused: int) -> None:
        self.open()
        post(broker, "/api/v1/redrives", {"queue": "q"})
        self.total += refused
        wait_until(lambda: broker.get("/api/v1/dlq", queue="q").json()["total"] == 0)
        self.check(broker)
        self.open(False)

    @contextlib.contextmanager
    def commits_wait(self):
        """A transaction that has changed the balance waits inside its COMMIT."""
        with self.database.connect() as gate:
            gate.execute("SELECT pg_advisory_lock(1)")
            yield


# ---- the modes ----


def test_append_writes_each_message_once_and_sets_a_bad_one_aside(broker, database):
    database.sql("CREATE TABLE t (id serial, n int, note text DEFAULT 'none', part text, at bigint)")
    push(broker, "q", {"n": 1, "note": "a", "unknown": 1}, {"n": "secret"}, {"n": 3})
    start_sink(
        broker, database, table="t", mode="append", maxAttempts=1, metadata={"partition": "part", "offset": "at"}
    )

    rows = [(1, "a", "p", 0), (3, "none", "p", 2)]
    wait_drained(broker)
    assert database.sql("SELECT n, note, part, at FROM t ORDER BY id") == rows
    [letter] = dead_letters(broker, "q")
    assert letter["data"] == {"n": "secret"}
    assert "22P02" in letter["errorMessage"]
    assert "secret" not in letter["errorMessage"] + broker.log()

    seek(broker, "pg-out", "q", position="earliest")
    wait_count(broker, "skipped", 2)
    assert database.sql("SELECT n, note, part, at FROM t ORDER BY id") == rows


@full
def test_append_converts_values_and_writes_metadata(broker, database):
    database.sql("""
        CREATE TYPE pair AS (a int, b text);
        CREATE DOMAIN code AS varchar(3);
        CREATE TABLE "Odd ""name" (
            "a b" text, code code, tags text[], grid int[], doc jsonb, pair pair,
            pid bigint, tid text, created timestamptz, whole jsonb)""")
    payload = {"a b": {"x": 1}, "code": "abc", "tags": ['"\\', None, "NULL"], "grid": [[1], [2]], "doc": "s"}
    payload["pair"] = {"a": 1, "b": "two"}
    push(broker, "q", payload, [1], {"code": "abcd"}, {"a b": "\0"}, ids=["t0", "t1", "t2", "t3"])
    metadata = {"partitionId": "pid", "transactionId": "tid", "createdAt": "created", "payload": "whole"}
    start_sink(broker, database, table='public."Odd ""name"', mode="append", metadata=metadata)

    wait_drained(broker)
    first, second = database.sql(
        """SELECT "a b", code, tags, grid, doc, pair::text, whole FROM "Odd ""name" ORDER BY tid"""
    )
    assert json.loads(first[0]) == {"x": 1}
    assert first[1:] == ("abc", payload["tags"], [[1], [2]], "s", "(1,two)", payload)
    assert second == (*[None] * 6, [1])
    assert sorted(letter["transactionId"] for letter in dead_letters(broker, "q")) == ["t2", "t3"]

    message = broker.pop("q")["messages"][0]
    query = """SELECT pid::text, created = %s FROM "Odd ""name" WHERE tid = 't0'"""
    assert database.sql(query, [message["createdAt"]]) == [(message["partitionId"], True)]


@full
def test_upsert_changes_only_the_named_columns_in_order(broker, database):
    database.sql("CREATE TABLE t (id numeric PRIMARY KEY, name text NOT NULL, n int DEFAULT 7)")
    push(broker, "q", {"id": 1, "name": "a"}, {"id": 2, "name": "b"}, {"id": 1, "n": 1}, {"id": 1, "n": 2})
    # These keys are equal, although their texts differ.
    push(broker, "q", *({"id": "2." + "0" * n, "n": n} for n in range(1, 6)))
    push(broker, "q", {"id": 1}, {"name": "no key"}, {"id": 3, "n": 3}, {"id": 4, "name": "d", "n": None})
    start_sink(broker, database, table="t", mode="upsert", maxAttempts=1)

    wait_drained(broker)
    assert database.sql("SELECT * FROM t ORDER BY id") == [(1, "a", 2), (2, "b", 5), (4, "d", None)]
    no_name, no_key = (letter["errorMessage"] for letter in dead_letters(broker, "q"))
    assert "23502" in no_name
    assert "key column id" in no_key

    # The running sink sees a new column.
    database.sql("ALTER TABLE t ADD COLUMN later text")
    push(broker, "q", {"id": 1, "later": "seen"})
    wait_rows(database, "SELECT later FROM t WHERE id = 1", [("seen",)])


@full
def test_sql_binds_parts_of_the_message(broker, database):
    database.sql("CREATE TABLE t (whole jsonb, deep text, missing int, part text, at bigint, tid text)")
    payload = {"a": [{"b": 'x"y'}]}
    push(broker, "q", payload, ids=["t0"])
    params = ["$", "$.a[0].b", "$.a[1].b", "@partition", "@offset", "@transactionId"]
    start_sink(broker, database, mode="sql", statement="INSERT INTO t VALUES ($1, $2, $3, $4, $5, $6)", params=params)

    wait_rows(database, "TABLE t", [(payload, 'x"y', None, "p", 0, "t0")])


@full
def test_kafka_records_keep_binary_and_null_values(make_broker, database):
    kafka = start_kafka(make_broker)
    kafka.topic(name="q")
    values = [b'{"n":1}', b"\x00\xff", None, b""]
    kafka.produce("q", [{"key": b"k", "value": value, "timestamp": 1000 - n} for n, value in enumerate(values)])
    database.sql("CREATE TABLE t (at int, n int, raw bytea); CREATE TABLE plain (n int)")
    start_sink(kafka.queen, database, table="t", mode="append", metadata={"offset": "at", "payload": "raw"})
    start_sink(kafka.queen, database, "plain", table="plain", mode="append", maxAttempts=1)

    wait_rows(
        database, "TABLE t ORDER BY at", [(0, 1, values[0]), (1, None, values[1]), (2, None, None), (3, None, b"")]
    )
    wait_drained(kafka.queen, name="plain")
    assert database.sql("TABLE plain") == [(1,)]
    assert len(dead_letters(kafka.queen, "q")) == 3

    wait_drained(kafka.queen)
    seek(kafka.queen, "pg-out", "q", position="earliest")
    wait_count(kafka.queen, "skipped", 4)


# ---- exactly once ----


@full
def test_a_balance_is_exact_after_lost_acks_a_seek_a_redrive_and_a_restore(make_broker, database, work):
    broker = make_broker().start()
    ledger = Ledger(database).start(broker, maxAttempts=1)
    ledger.deposit(broker, 3)
    ledger.check(broker)

    # The broker dies while the database commits, so it gets no response and makes no ack.
    with ledger.commits_wait():
        ledger.deposit(broker, 3)
        wait_until(lambda: waiting_sessions(database))
        broker.kill9()
    wait_until(lambda: ledger.balance() == ledger.total)
    ledger.check(broker.start())
    assert get_connector(broker, "out")["status"]["skipped"] == 3

    archive = back_up(broker, work / "queen.tar")
    refused = ledger.deposit(broker, 5, risky=[1, 4])
    ledger.check(broker)
    assert len(dead_letters(broker, "q")) == 2

    ledger.redrive(broker, refused)
    seek(broker, "pg-out", "q", position="earliest")
    wait_count(broker, "skipped", 3 + 11)
    ledger.check(broker)
    ledger.deposit(broker, 2, partition="second")
    ledger.check(broker)
    broker.terminate()

    # The restored broker gives the offsets 6 to 9, and the id of the second partition, to new messages.
    restored = make_broker("restored")
    restore(archive, restored)
    restored.start()
    refused = ledger.deposit(restored, 4, risky=[0])
    ledger.deposit(restored, 2, partition="second")
    ledger.start(restored, maxAttempts=1).check(restored)
    assert database.value("SELECT count(DISTINCT partition_id) FROM queen.sink_progress") == 2

    ledger.redrive(restored, refused)
    seek(restored, "pg-out", "q", position="earliest")
    wait_count(restored, "skipped", 12)
    ledger.check(restored)


@full
def test_a_worker_that_has_lost_its_lease_and_its_successor_write_once(broker, database):
    ledger = Ledger(database).start(broker, workers=2)
    wait_phase(broker, "out", "running")

    # In the first round both insert the progress row, and in the second it exists.
    for skipped in (3, 6):
        with ledger.commits_wait():
            ledger.deposit(broker, 3)
            wait_until(lambda: waiting_sessions(database) == 1)
            post(broker, f"{GROUP}/partitions/p/release")
            wait_until(lambda: waiting_sessions(database) == 2)
        wait_count(broker, "skipped", skipped)
        ledger.check(broker)


@full
def test_the_locks_of_a_frozen_leader_end_by_themselves(work, database):
    with contextlib.closing(Cluster(work / "cluster")) as cluster:
        frozen = cluster.start().leader()
        ledger = Ledger(database).start(frozen)
        ledger.deposit(frozen, 1)
        ledger.check(frozen)

        # The leader freezes between locking its progress row and writing.
        with database.connect(autocommit=False) as blocker:
            blocker.execute("SELECT FROM queen.sink_progress FOR UPDATE")
            ledger.deposit(frozen, 2)
            wait_until(lambda: waiting_sessions(database))
            frozen.pause()
        wait_until(lambda: ledger.balance() == ledger.total, seconds=90)
        assert "idle-in-transaction timeout" in database.server.log_path.read_text()

        frozen.resume()
        leader = cluster.leader(cluster.others(frozen))
        ledger.deposit(leader, 1)
        ledger.check(leader)


@full
def test_new_partitions_and_other_brokers_have_their_own_progress(make_broker, database):
    first, second = make_broker("first").start(), make_broker("second").start()
    ledger = Ledger(database).start(first).start(second)
    ledger.deposit(second, 2)
    ledger.check(second)
    set_enabled(second, False)
    older = ledger.deposit(second, 2, risky=[0, 1])
    ledger.deposit(first, 6)
    ledger.check(first)

    # These have the id and offsets of messages that the first broker has written, and are older.
    ledger.open()
    ledger.total += older
    set_enabled(second, True)
    ledger.check(second)

    assert first.session.delete(first.url("/api/v1/resources/queues/q")).ok
    ledger.deposit(first, 2)
    wait_until(lambda: ledger.balance() == ledger.total)


@full
def test_an_outage_makes_no_dead_letter(broker, postgres):
    configure(broker, "q", retryLimit=0, maxDeliveries=1)
    database = postgres.database()
    ledger = Ledger(database).start(broker, leaseSeconds=2, maxAttempts=1, workers=2)

    with ledger.commits_wait():
        ledger.deposit(broker, 1)
        wait_until(lambda: waiting_sessions(database))
        time.sleep(3)  # the lease is renewed
        broker.kill9()
        postgres.kill9()
    time.sleep(2)  # the lease expires
    broker.start()
    ledger.deposit(broker, 2)
    wait_error(broker, "out", "connection")
    postgres.start()
    ledger.check(broker)

    database.sql("ALTER TABLE account RENAME TO away")
    ledger.deposit(broker, 2)
    assert "42P01" in wait_error(broker, "out", "statement")["message"]
    time.sleep(1)
    database.sql("ALTER TABLE away RENAME TO account")
    ledger.check(broker)
    assert dead_letters(broker, "q") == []


@full
def test_what_the_database_has_lost_is_written_again(broker, postgres):
    ledger = Ledger(postgres.database()).start(broker)
    ledger.deposit(broker, 2)
    ledger.check(broker)
    postgres.stop()
    postgres.save_disk()
    postgres.start()

    ledger.deposit(broker, 2)
    ledger.check(broker)
    postgres.stop()
    postgres.restore_disk()
    postgres.start()

    ledger.deposit(broker, 2)
    wait_until(lambda: ledger.balance() == ledger.total)
    ledger.check(broker)
    assert get_connector(broker, "out")["status"]["missed"] == 0


@full
def test_commits_are_durable_whatever_the_database_says(broker, database):
    database.sql(f"""
        ALTER DATABASE {database.name} SET synchronous_commit = off;
        ALTER DATABASE {database.name} SET default_transaction_isolation = serializable;
        CREATE TABLE t (n int);
        CREATE TABLE seen (commit text, isolation text);
        CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO seen VALUES (current_setting('synchronous_commit'), current_setting('transaction_isolation'));
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER look AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION look()""")
    push(broker, "q", {"n": 1})
    start_sink(broker, database, table="t", mode="append")

    wait_rows(database, "TABLE seen", [("on", "read committed")])


@full
def test_kills_of_the_leader_and_the_database_lose_and_repeat_nothing(work, postgres):
    database = postgres.database()
    database.sql("CREATE TABLE t (id bigserial, part text, n int)")
    partitions, pushed = [f"p{n}" for n in range(8)], 0

    with contextlib.closing(Cluster(work / "cluster")) as cluster:
        cluster.start()
        configure(cluster.leader(), "q", retryLimit=0, maxDeliveries=1)
        start_sink(cluster.leader(), database, table="t", mode="append", batch=10, workers=3)

        for round_number in range(8):
            leader = cluster.leader()
            wait_phase(leader, "out", "running")
            numbers = range(pushed, pushed + 250)
            leader.push([item("q", name, {"part": name, "n": n}) for name in partitions for n in numbers])
            pushed = numbers.stop

            time.sleep(random.uniform(0, 0.2))
            victim = postgres if round_number % 2 else leader
            victim.kill9()
            victim.start()

        wait_drained(cluster.leader())
        assert dead_letters(cluster.leader(), "q") == []
        assert get_connector(cluster.leader(), "out")["status"]["missed"] == 0

    written = dict(database.sql("SELECT part, array_agg(n ORDER BY id) FROM t GROUP BY part"))
    assert written == {name: list(range(pushed)) for name in partitions}


# ---- bad messages ----


@full
def test_halving_keeps_the_order_of_each_partition_and_tolerates_equal_ids(broker, database):
    configure(broker, "q", dedupWindowSeconds=0, onExhausted="hold")
    database.sql("""
        CREATE TABLE known (n int PRIMARY KEY);
        INSERT INTO known SELECT n FROM generate_series(0, 59) n WHERE n <> 40;
        CREATE TABLE t (id serial, part text, n int CHECK (n % 23 <> 0) REFERENCES known INITIALLY DEFERRED)""")
    partitions, bad = ["a", "b", "c"], [0, 23, 40, 46]
    for n in range(60):  # within one push, equal ids are always duplicates
        broker.push([item("q", name, {"n": n}, transactionId="same") for name in partitions])
    start_sink(broker, database, table="t", mode="append", maxAttempts=2, metadata={"partition": "part"})

    wait_drained(broker)
    written = dict(database.sql("SELECT part, array_agg(n ORDER BY id) FROM t GROUP BY part"))
    assert written == {name: [n for n in range(60) if n not in bad] for name in partitions}
    assert sorted(letter["data"]["n"] for letter in dead_letters(broker, "q")) == sorted(bad * 3)
    status = wait_count(broker, "deadLetters", 12)
    assert status["messages"] == 3 * 56


def test_a_message_whose_parent_is_later_in_the_batch_waits_for_it(broker, database):
    database.sql("CREATE TABLE t (id serial, n int PRIMARY KEY, parent int REFERENCES t, CHECK (n > 0))")
    rows = {"a": [(2, 1), (3, 2)], "b": [(-1, None), (4, None)], "c": [(1, None)]}
    broker.push([item("q", name, {"n": n, "parent": parent}) for name in rows for n, parent in rows[name]])
    start_sink(broker, database, table="t", mode="append")

    wait_drained(broker)
    assert database.sql("SELECT n FROM t WHERE n <> 4 ORDER BY id") == [(1,), (2,), (3,)]
    assert database.sql("SELECT count(*) FROM t") == [(4,)]
    assert [letter["data"]["n"] for letter in dead_letters(broker, "q")] == [-1]


@full
def test_workers_that_deadlock_make_no_dead_letter(broker, database):
    database.sql("""
        CREATE TABLE t (id int PRIMARY KEY, n int);
        INSERT INTO t VALUES (1, 0), (2, 0);
        CREATE FUNCTION bump(k int) RETURNS void LANGUAGE sql AS
            'UPDATE t SET n = n + 1 WHERE id = k; SELECT pg_sleep(0.5)'""")
    broker.push([item("q", "up", 1), item("q", "up", 2), item("q", "down", 2), item("q", "down", 1)])
    start_sink(
        broker, database, mode="sql", statement="SELECT bump($1)", params=["$"], workers=2, batch=2, maxAttempts=1
    )

    wait_drained(broker)
    assert "deadlock detected" in database.server.log_path.read_text()
    assert database.sql("SELECT n FROM t") == [(2,), (2,)]


# ---- cdc ----


def event(op: str, key: int, table: str = "public.source", **fields) -> dict:
    after = None if op == "d" else {"id": key, **fields.pop("after", {})}
    return {"op": op, "table": table, "key": {"id": key}, "after": after, "before": None, **fields}


@full
def test_cdc_applies_each_kind_of_event(broker, database):
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n int, large text NOT NULL, own text DEFAULT 'default')")
    database.sql("INSERT INTO t VALUES (9, 0, 'truncated', '')")
    push(
        broker,
        "q",
        {"op": "t", "table": "public.source", "tables": ["public.source"]},
        *(event("r", key, after={"n": 0, "large": f"L{key}"}) for key in (1, 2, 3, 4)),
        event("u", 1, after={"n": 1}, unchanged=["large"]),
        event("u", 5, after={"n": 1}, unchanged=["large"]),
        event("d", 2),
        event("c", 2, after={"n": 2, "large": "again"}),
        event("d", 4),
        event("d", 8),
    )
    start_sink(broker, database, table="t", mode="cdc")
    wait_drained(broker)
    assert database.sql("SELECT id, n, large FROM t ORDER BY id") == [(1, 1, "L1"), (2, 2, "again"), (3, 0, "L3")]

    # A new key keeps the columns that the event lacks, and replaces a row that has it.
    database.sql("UPDATE t SET own = 'kept' WHERE id = 3")
    push(broker, "q", event("u", 2, after={"n": 3}, before={"id": 3}, unchanged=["large"]))
    wait_rows(database, "TABLE t ORDER BY id", [(1, 1, "L1", "default"), (2, 3, "L3", "kept")])


@pytest.mark.parametrize(
    "queue,group", [("orders $(echo x); eu", "it's `echo y`"), ("--yes", "-g"), ("++", "two\nlines")]
)
def test_the_remedy_for_a_held_partition_can_be_pasted(broker, database, queue, group):
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n smallint)")
    push(broker, queue, *(event("u", 1, after={"n": n}) for n in (77777, 3)), partition="p")
    start_sink(broker, database, queue=queue, consumerGroup=group, table="t", mode="cdc", progressTable='"user".done')

    message = wait_error(broker, "out", "statement")["message"]
    lookup, skip = re.search("with `(.*)`, and run `(.*)`$", message, re.S).groups()
    script = 'queenctl() { "$0" "$1" "$2" --yes "${@:3}"; }\n' + skip.replace("PARTITION", database.value(lookup))
    subprocess.run(["bash", "-c", script, QUEENCTL], env=Ctl(broker.url("")).env, check=True)
    wait_rows(database, "TABLE t", [(1, 3)])


@full
def test_cdc_holds_a_partition_until_the_cause_is_removed_or_the_event_is_skipped(broker, database):
    configure(broker, "q", retryLimit=0, maxDeliveries=1)
    database.sql("CREATE TABLE t (id int PRIMARY KEY, n smallint)")
    push(broker, "q", *(event("u", 1, after={"n": n}) for n in (1, 77777, 3)), partition="secret")
    start_sink(broker, database, table="t", mode="cdc", leaseSeconds=2)

    message = wait_error(broker, "out", "statement")["message"]
    assert "offset 1" in message
    assert "77777" not in message
    assert "secret" not in message
    lookup, skip = re.findall("`(.*?)`", message)
    assert database.value(lookup) == "secret"
    assert skip == "queenctl partition skip q PARTITION --cg pg-out --offset 1"

    push(broker, "q", event("c", 2, after={"n": 2}), partition="other")
    wait_rows(database, "TABLE t ORDER BY id", [(1, 1), (2, 2)])
    time.sleep(3)  # longer than a lease, and than the first delays
    assert get_connector(broker, "out")["status"]["held"] == 1

    database.sql("ALTER TABLE t ALTER n TYPE int; ALTER TABLE t ADD CHECK (n >= 0)")
    wait_drained(broker)
    assert database.sql("TABLE t ORDER BY id") == [(1, 3), (2, 2)]

    push(broker, "q", *(event("u", 1, after={"n": n}) for n in (-1, 5)), partition="secret")
    wait_count(broker, "held", 1)
    post(broker, f"{GROUP}/partitions/secret/skip", {"offset": 3})
    wait_drained(broker)
    assert get_connector(broker, "out")["status"]["held"] == 0

    # The skipped event could now be written, but it is older than the row.
    database.sql("ALTER TABLE t DROP CONSTRAINT t_n_check")
    seek(broker, "pg-out", "q", position="earliest")
    wait_count(broker, "skipped", 6)
    assert database.sql("TABLE t ORDER BY id") == [(1, 5), (2, 2)]
    assert dead_letters(broker, "q") == []


@full
def test_cdc_never_mixes_two_tables(broker, database):
    database.sql("CREATE TABLE t (id int PRIMARY KEY)")
    push(broker, "q", event("c", 1), partition="1")
    push(broker, "q", event("c", 2, "public.other"), partition="2")
    start_sink(broker, database, table="t", mode="cdc")
    wait_count(broker, "held", 1)

    broker.kill9()
    message = wait_error(broker.start(), "out", "statement")["message"]
    assert "public.other" in message
    assert database.sql("TABLE t") == [(1,)]

    database.sql(message[message.index("DELETE") : message.index("IS NULL") + len("IS NULL")])
    wait_rows(database, "TABLE t ORDER BY id", [(1,), (2,)])


@full
@pytest.mark.parametrize("partition_by", ["key", "single", {"hash": 3}], ids=["key", "single", "hash"])
def test_cdc_makes_the_target_equal_to_a_real_source(broker, database, partition_by):
    """test_postgres_types.py does this with a column of every type."""
    database.sql("""
        CREATE TABLE source (
            id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, serial int GENERATED ALWAYS AS IDENTITY (START 500),
            n int NOT NULL DEFAULT 0, twice int GENERATED ALWAYS AS (2 * n) STORED,
            j json, b jsonb, required jsonb NOT NULL DEFAULT 'null', js jsonb[], f float8, bytes bytea, large text);
        ALTER TABLE source ALTER large SET STORAGE EXTERNAL;
        CREATE TABLE t (LIKE source INCLUDING ALL)""")
    insert = r"""
        INSERT INTO source (j, b, js, f, bytes, large) VALUES
            (NULL, NULL, NULL, NULL, NULL, NULL),
            ('null', 'null', ARRAY['null', NULL, '[1]']::jsonb[], '-0', '\x005c', repeat('x', 9000)),
            ('{"b": "\u0000",  "b": 1e2}', '"null"', ARRAY['"a"', '{"k": "\\"}']::jsonb[], 'NaN', '', 'small')"""
    database.sql(insert)
    table = {"table": "public.source", "queue": "q", "partitionBy": partition_by}
    put_connector(broker, "in", source_document(database, table))
    wait_phase(broker, "in", "streaming")
    start_sink(broker, database, table="t", mode="cdc", workers=3)

    with database.connect() as connection:
        for step in range(20):
            connection.execute(insert)
            connection.execute("UPDATE source SET n = n + 1")
            connection.execute(f"UPDATE source SET id = DEFAULT WHERE id % 7 = {step % 7}")
            connection.execute(f"DELETE FROM source WHERE serial = {503 + 2 * step}")

    wait_rows(database, "SELECT t::text FROM t ORDER BY id", database.sql("SELECT s::text FROM source s ORDER BY id"))


@full
def test_cdc_refuses_a_layout_that_gives_a_row_no_order(broker, database):
    database.sql("""
        CREATE TABLE source (id int PRIMARY KEY, region text);
        ALTER TABLE source REPLICA IDENTITY FULL;
        INSERT INTO source VALUES (1, 'north');
        CREATE TABLE t (LIKE source INCLUDING ALL)""")
    table = {"table": "public.source", "queue": "q", "partitionBy": ["region"]}
    put_connector(broker, "in", source_document(database, table))
    start_sink(broker, database, table="t", mode="cdc")

    assert "region" in wait_error(broker, "out", "partition_by")["message"]
    assert database.sql("TABLE t") == []


# ---- the queue ----


@full
def test_a_paused_group_gets_nothing_and_a_conflating_one_is_refused(broker, database):
    ledger = Ledger(database).start(broker)
    wait_phase(broker, "out", "running")
    post(broker, f"{GROUP}/pause")
    ledger.deposit(broker, 2)
    time.sleep(0.5)
    assert ledger.balance() == 0
    post(broker, f"{GROUP}/resume")
    ledger.check(broker)

    assert broker.pop("q", consumerGroup="newest", conflation="true", subscriptionMode="new")["messages"] == []
    ledger.start(broker, consumerGroup="newest")
    wait_until(lambda: get_connector(broker, "out")["status"]["phase"] == "error")
    ledger.deposit(broker, 2)
    assert "conflation" in wait_error(broker, "out", "setting")["message"]
    assert ledger.balance() == 3


@full
@pytest.mark.serial
def test_an_idle_sink_waits_and_stops_at_once(broker, database):
    Ledger(database).start(broker, workers=2)
    broker.wait_parked("q", 2)

    started = time.monotonic()
    set_enabled(broker, False)
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'queen sink out'"
    wait_rows(database, sessions, [(0,)])
    assert time.monotonic() - started < 10


@full
def test_messages_that_were_missed_are_counted(broker, database):
    ledger = Ledger(database).start(broker, maxAttempts=1)
    ledger.deposit(broker, 3, risky=[2])
    ledger.check(broker)

    set_enabled(broker, False)
    push(broker, "q", 1, 2, 3, 4)
    post(broker, "/api/v1/resources/queues/q/purge")
    assert bounds(broker, "q") == (7, 7)
    ledger.deposit(broker, 1)
    set_enabled(broker, True)
    ledger.check(broker)
    assert get_connector(broker, "out")["status"]["missed"] == 4


@full
def test_an_encrypted_queue_waits_for_its_key(make_broker, database):
    key = {"QUEEN_ENCRYPTION_KEY": "11" * 32}
    broker = make_broker().start(**key)
    configure(broker, "q", encryptionEnabled=True, retryLimit=0, maxDeliveries=1)
    ledger = Ledger(database)
    ledger.deposit(broker, 2)
    broker.terminate()

    ledger.start(broker.start(QUEEN_ENCRYPTION_KEY="22" * 32))
    wait_error(broker, "out", "unseal")
    broker.terminate()
    ledger.check(broker.start(**key))


@full
def test_messages_from_the_lake_and_their_dead_letters_are_written_once(make_broker, database, work):
    broker = make_broker(**HISTORY, QUEEN_LAKE_DIR=str(work / "lake")).start()
    configure_history(broker)
    database.sql("CREATE TABLE t (n int CONSTRAINT odd CHECK (n <> 1))")
    push(broker, "orders", *({"n": n} for n in range(4)))
    start_sink(broker, database, queue="orders", table="t", mode="append", maxAttempts=1)
    wait_drained(broker, "orders")
    empty_the_log(broker)

    seek(broker, "pg-out", "orders", position="earliest")
    wait_count(broker, "skipped", 3)
    database.sql("ALTER TABLE t DROP CONSTRAINT odd")
    wait_drained(broker, "orders")
    post(broker, "/api/v1/redrives", {"queue": "orders"})
    wait_count(broker, "messages", 4)
    wait_drained(broker, "orders")

    skipped = get_connector(broker, "out")["status"]["skipped"]
    seek(broker, "pg-out", "orders", position="earliest")
    wait_count(broker, "skipped", skipped + 4)
    assert database.sql("TABLE t ORDER BY n") == [(0,), (1,), (2,), (3,)]


# ---- the check ----


@full
def test_the_check_names_each_problem_with_the_sql_that_fixes_it(make_broker, database):
    broker = make_broker(QUEEN_ENCRYPTION_KEY="11" * 32).start()
    database.sql("CREATE ROLE writer LOGIN PASSWORD 'pw'; CREATE SCHEMA shop")
    document = sink_document(database, queue="q", table="shop.t", mode="upsert", key=["id"], metadata={"offset": "at"})
    document["connection"] |= {"user": "writer", "password": "pw"}
    assert "table_missing" in [problem["code"] for problem in check_connector(broker, "out", document)]

    database.sql("CREATE TABLE shop.t (id int)")
    problems = check_connector(broker, "out", document)
    codes = [problem["code"] for problem in problems]
    assert codes == ["privilege", "privilege", "metadata_column", "no_key", "progress_table"]

    for problem in problems:
        database.sql(problem["message"].split(": ", 1)[1])
    assert check_connector(broker, "out", document) == []
    put_connector(broker, "out", document)
    push(broker, "q", {"id": 1})
    wait_rows(database, "TABLE shop.t", [(1, 0)])

    database.sql("CREATE TABLE closed (n int)")
    document["sink"] = {"queue": "q", "mode": "sql", "statement": "INSERT INTO closed VALUES ($1)", "params": ["$"]}
    [problem] = check_connector(broker, "out", document)
    assert problem["code"] == "privilege"
    assert "closed" in problem["message"]


@full
def test_the_check_refuses_bad_statements_and_changes_nothing(broker, database):
    database.sql("CREATE TABLE t (n int); CREATE TABLE foreign_progress (sink text, last_offset bigint)")

    def codes(statement: str, *params: str, **settings) -> list[str]:
        document = sink_document(database, queue="q", mode="sql", statement=statement, params=params, **settings)
        return [problem["code"] for problem in check_connector(broker, "out", document)]

    assert codes("INSERT INTO t VALUES ($1)", "$") == []
    assert codes("INSERT INTO t VALUES ($1)") == ["statement"]
    assert codes("INSERT INTO missing VALUES (1)") == ["statement"]
    assert codes("COMMIT") == ["statement"]
    assert codes("SELECT 1; INSERT INTO t VALUES (1)") == ["statement"]
    assert codes("SELECT 1", progressTable="foreign_progress") == ["progress_table"]
    assert codes("SELECT 1", createProgressTable=False) == ["progress_table"]
    assert database.sql("SELECT count(*), to_regnamespace('queen') FROM t") == [(0, None)]


def test_a_filtered_sink_writes_each_match_once_and_misses_nothing(broker, database):
    database.sql("CREATE TABLE t (id int)")
    push(broker, "q", *({"id": number} for number in range(10)))
    start_sink(broker, database, table="t", mode="append", where="data.id in (2, 3, 8, 14)")
    wait_drained(broker)
    broker.kill9()

    push(broker.start(), "q", *({"id": number} for number in range(10, 20)))

    wait_rows(database, "SELECT id FROM t ORDER BY id", [(2,), (3,), (8,), (14,)])
    wait_drained(broker)
    assert get_connector(broker, "out")["status"]["missed"] == 0
