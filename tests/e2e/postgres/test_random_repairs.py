"""Rounds of random changes, DDL, kills and restores. After each, all copies of the table must equal it.

QUEEN_TEST_REPAIR_ROUNDS sets the number of rounds in `--full`, and QUEEN_TEST_REPAIR_SEED the choices. Timing varies,
so a seed does not repeat a run exactly. A failure prints what each round has done."""

import collections
import contextlib
import itertools
import math
import os
import random
import shutil
import time

import psycopg
import pytest
from psycopg import errors

from backups import back_up, restore
from postgres import CONNECTORS, Postgres, get_connector, put_connector, require_version, resync_connector
from sources import Source, repeating, table
from table_copies import Copies, sweeps_of
from waiting import wait_until

ROUNDS = int(os.environ.get("QUEEN_TEST_REPAIR_ROUNDS", "100"))
# The layout of the queue, and whether the table has partitions. Each shape gets its share of the rounds.
SHAPES = {
    "hash": ({"hash": 4}, False),
    "hash-partitioned": ({"hash": 4}, True),
    "single": ("single", False),
    "key-partitioned": ("key", True),
}

KEYS, PARTITION_KEYS = 80, 20
GAPS = ("slot_lost", "slot_ahead", "system_changed")  # the errors that an operator answers with a resync
LARGE = "repeat(md5(random()::text), CASE WHEN random() < 0.7 THEN 80 ELSE 1 END)"
LAST_LABEL = "enum_last(NULL::stage)"
# A statement is chosen without regard to the table's present state, so the server may refuse it.
REFUSALS = (
    errors.CheckViolation,
    errors.DeadlockDetected,
    errors.DuplicateObject,
    errors.InvalidObjectDefinition,
    errors.SerializationFailure,
    errors.UndefinedColumn,
    errors.UndefinedObject,
    errors.UniqueViolation,
)


def insert(name: str, first: int, last: int) -> str:
    return f"""
        INSERT INTO {name} (id, amount, stage, title, body) SELECT n, random() * 100, {LAST_LABEL}, {LARGE}, {LARGE}
        FROM generate_series({first}, {last}) n ON CONFLICT DO NOTHING"""


def bounds(number: int) -> str:
    return f"FOR VALUES FROM ({number * PARTITION_KEYS}) TO ({(number + 1) * PARTITION_KEYS})"


def change_rows(connection: psycopg.Connection) -> None:
    """One transaction of the application."""
    with contextlib.suppress(*REFUSALS), connection.transaction(force_rollback=random.random() < 0.1):
        for _ in range(random.randint(1, 3)):
            key, other = random.randrange(KEYS), random.randrange(KEYS)
            choices = [
                insert("tasks", key, key),
                insert("tasks", key - key % PARTITION_KEYS, key),
                f"DELETE FROM tasks WHERE id = {key}",
                f"UPDATE tasks SET id = {other} WHERE id = {key}",
                f"UPDATE tasks SET body = {LARGE} WHERE id = {key}",
                f"UPDATE tasks SET amount = {other}, stage = {LAST_LABEL} WHERE id % 20 = {key % 20}",
            ]
            connection.execute(random.choice(choices), prepare=False)


class Migrations:
    """Random DDL for the table `tasks`. The target gets each new column first, and keeps it."""

    def __init__(self, database, target, is_partitioned: bool, choices: random.Random):
        self.database, self.target, self.is_partitioned, self.choices = database, target, is_partitioned, choices
        self.names = (f"x{number}" for number in itertools.count())
        self.columns: list[str] = []  # all that have ever been added
        self.undoing: str | None = None  # reverses the last migration

        database.sql(f"""
            CREATE TYPE stage AS ENUM ('open', 'done');
            CREATE TABLE tasks (id int PRIMARY KEY, amount int, stage stage, title text, body text)
            {"PARTITION BY RANGE (id)" * is_partitioned};
            ALTER TABLE tasks ALTER title SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL""")
        for number in range(3 * is_partitioned):
            database.sql(f"CREATE TABLE {next(self.names)} PARTITION OF tasks {bounds(number)}")
        database.sql(insert("tasks", 3, 56))
        target.sql("""
            CREATE SCHEMA copy;
            CREATE TABLE copy.tasks (id int PRIMARY KEY, amount bigint, stage text, title text, body text)""")

    def migrate_target(self) -> None:
        additions = ", ".join(f"ADD IF NOT EXISTS {name} bigint" for name in self.columns)
        if additions:
            self.target.sql(f"ALTER TABLE copy.tasks {additions}")

    def pick(self, query: str):
        return self.choices.choice(self.database.sql(query) or [None])

    def of_columns(self, new: str) -> list[tuple[str, ...]]:
        alter = "ALTER TABLE tasks"
        trade = f"{alter} RENAME title TO was; {alter} RENAME body TO title; {alter} RENAME was TO body"
        found = [
            (f"{alter} ADD {new} int",),
            (f"{alter} ADD {new} int DEFAULT 7",),
            (f"{alter} ADD {new} int DEFAULT 7", f"{alter} DROP {new}"),
            (f"{alter} ALTER amount TYPE {self.choices.choice(['int', 'bigint'])} USING amount + 1",),
            (trade, trade),
        ]
        added = "SELECT attname FROM pg_attribute WHERE attrelid = 'tasks'::regclass AND attname ~ '^x[0-9]' ORDER BY 1"
        for column in self.pick(added) or ():
            found += [(f"{alter} DROP {column}",), (f"{alter} RENAME {column} TO {new}",)]
        return found

    def of_labels(self, new: str) -> list[tuple[str, ...]]:
        [label], alter = self.pick("SELECT enumlabel FROM pg_enum ORDER BY enumsortorder"), "ALTER TYPE stage"
        return [
            (f"{alter} ADD VALUE '{new}'",),
            (f"{alter} RENAME VALUE '{label}' TO '{new}'",),
            (f"{alter} RENAME VALUE '{label}' TO '{new}'", f"{alter} RENAME VALUE '{new}' TO '{label}'"),
        ]

    def of_the_table(self, new: str) -> list[tuple[str, ...]]:
        alter = "ALTER PUBLICATION queen_shop"
        found = [
            ("TRUNCATE tasks",),
            ("VACUUM FULL tasks",),
            (f"{alter} DROP TABLE tasks", f"{alter} ADD TABLE tasks"),
            (f"{alter} SET (publish = 'insert')", f"{alter} SET (publish = 'insert, update, delete, truncate')"),
        ]
        if self.is_partitioned:
            return found

        names = [("tasks", "was"), (new, "tasks"), ("was", new)]
        swap = "; ".join(f"ALTER TABLE {old} RENAME TO {name}" for old, name in names)
        filled = f"CREATE TABLE {new} (LIKE tasks INCLUDING ALL); {insert(new, self.choices.randrange(40), 60)}"
        return [*found, (f"{filled}; {swap}",), (f"{filled}; {swap}", swap)]

    def of_partitions(self, new: str) -> list[tuple[str, ...]]:
        number = self.choices.randrange(KEYS // PARTITION_KEYS)
        first = number * PARTITION_KEYS
        made, attach = f"CREATE TABLE {new} (LIKE tasks INCLUDING ALL)", "ALTER TABLE tasks ATTACH PARTITION"
        present = f"""
            SELECT relname FROM pg_class WHERE relispartition AND pg_get_expr(relpartbound, oid) = '{bounds(number)}'"""
        if not (found := self.pick(present)):
            return [
                (f"{made}; {attach} {new} {bounds(number)}",),
                (f"{made}; {attach} {new} {bounds(number)}", f"DROP TABLE {new}"),
                (f"{made}; {insert(new, first, first + 12)}; {attach} {new} {bounds(number)}",),
            ] * 2

        [leaf] = found
        detach = f"ALTER TABLE tasks DETACH PARTITION {leaf}"
        return [
            (f"TRUNCATE {leaf}",),
            (f"DROP TABLE {leaf}",),
            (detach,),
            (detach, f"DELETE FROM {leaf} WHERE id % 3 = 0; {attach} {leaf} {bounds(number)}"),
            (f"ALTER TABLE {leaf} SET UNLOGGED", f"ALTER TABLE {leaf} SET LOGGED"),
        ]

    def run(self) -> str:
        """Runs a migration, or undoes the last one. Returns its text."""
        if self.undoing:
            return self.undo()

        new = next(self.names)
        kinds = [self.of_columns, self.of_labels, self.of_the_table, *[self.of_partitions] * 2 * self.is_partitioned]
        kind = self.choices.choice(kinds)
        statement, *undoing = self.choices.choice(kind(new))
        if kind == self.of_columns and new in statement:
            self.columns.append(new)
            self.migrate_target()

        try:
            self.database.sql(statement)
        except REFUSALS as error:
            return f"refused with {error.sqlstate}: {statement}"
        self.undoing = next(iter(undoing), None)
        return statement

    def undo(self) -> str:
        statement, self.undoing = self.undoing, None

        def is_done() -> bool:
            # The source may have mended its publication already.
            with contextlib.suppress(errors.DeadlockDetected):
                with contextlib.suppress(errors.DuplicateObject):
                    self.database.sql(statement)
                return True
            return False

        if statement:
            wait_until(is_done)
        return statement or ""


class Trial:
    def __init__(self, broker, servers: list[Postgres], work, layout, is_partitioned: bool):
        seed = int(os.environ.get("QUEEN_TEST_REPAIR_SEED", random.randrange(1 << 32)))
        print(f"seed {seed}")
        self.choices, self.counts = random.Random(seed), collections.Counter()

        self.broker, (self.server, self.target_server) = broker, servers
        database, target = (server.database() for server in servers)
        self.migrations = Migrations(database, target, is_partitioned, self.choices)
        self.source = Source(broker, database).start(table("tasks", layout), snapshotChunkRows=7, maxBundleMessages=25)
        self.copies = Copies(self.source, "tasks").start_sink(target, workers=2, batch=20)
        self.copies.assert_equal()

        self.archive = work / "backup.tar"
        self.may_need_resync = False
        for back_up_one in (self.back_up_broker, self.back_up_source, self.back_up_target):
            back_up_one()

    # ---- steps ----

    def migrate(self) -> None:
        print("   ", " ".join(self.migrations.run().split())[:200])

    def migrate_while_disabled(self) -> None:
        put_connector(self.broker, self.source.name, self.source.document | {"enabled": False})
        for _ in range(self.choices.randint(1, 4)):
            self.migrate()
            time.sleep(0.03)
        self.source.enable()

    def resync_table(self) -> None:
        response = self.broker.post(f"{CONNECTORS}/{self.source.name}/resync?table=tasks", {})
        assert response.status_code == 202, response.text

    def kill_broker(self) -> None:
        self.broker.kill9()
        self.broker.start()

    def kill_source(self) -> None:
        self.server.kill9()
        self.server.start()

    def kill_target(self) -> None:
        self.target_server.kill9()
        self.target_server.start()

    def lose_slot(self) -> None:
        def is_dropped() -> bool:
            self.server.sql("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
            with contextlib.suppress(errors.ObjectInUse, errors.UndefinedObject):
                self.server.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
                return True
            return False

        wait_until(is_dropped)
        self.may_need_resync = True

    def back_up_broker(self) -> None:
        """A consumer's offsets are in the broker, and its rows are not."""
        self.archive.unlink(missing_ok=True)
        back_up(self.broker, self.archive)
        self.saved_offsets = dict(self.copies.offsets)

    def restore_broker(self) -> None:
        self.copies.read()
        self.broker.kill9()
        shutil.rmtree(self.broker.directory)
        restore(self.archive, self.broker)
        self.copies.offsets = dict(self.saved_offsets)

        self.broker.start()
        for name in (self.source.name, self.copies.sink):
            put_connector(self.broker, name, get_connector(self.broker, name))
        self.may_need_resync = True

    def back_up_source(self) -> None:
        self.migrations.undo()
        save_disk(self.server)

    def restore_source(self) -> None:
        self.migrations.undoing = None
        restore_disk(self.server)
        self.may_need_resync = True

    def back_up_target(self) -> None:
        save_disk(self.target_server)

    def restore_target(self) -> None:
        restore_disk(self.target_server)
        self.migrations.migrate_target()

    # ---- rounds ----

    def run_round(self) -> None:
        weights = {
            self.migrate: 14,
            self.migrate_while_disabled: 3,
            self.kill_broker: 2,
            self.kill_source: 2,
            self.kill_target: 2,
            self.resync_table: 1,
            self.lose_slot: 1,
            self.back_up_broker: 1,
            self.restore_broker: 1,
            self.back_up_source: 1,
            self.restore_source: 1,
            self.back_up_target: 1,
            self.restore_target: 1,
        }
        with repeating(self.source.database, change_rows, threads=1, pause=0.02):
            for step in self.choices.choices(*zip(*weights.items()), k=self.choices.randint(2, 6)):
                time.sleep(self.choices.choice([0.06, 0.06, 0.15, 0.4]))
                print(f"  {step.__name__}")
                self.counts[step.__name__] += 1
                step()
            self.migrations.undo()

        self.settle()
        self.counts["events"] += len(self.copies.compare())

    def settle(self) -> None:
        """Resyncs only if the source asks for it, and only after a step that can have made a gap."""
        has_settled = self.source.has_settled()
        status = self.source.wait_status(
            lambda status: has_settled(status) or (status["error"] or {}).get("code") in GAPS
        )
        if not has_settled(status):
            assert self.may_need_resync, status
            print(f"  resync after {status['error']['code']}")
            self.counts["resyncs"] += 1
            resync_connector(self.broker, self.source.name)
            self.source.settle()
        self.may_need_resync = False

    def run(self, rounds: int) -> None:
        for number in range(rounds):
            print(f"round {number}")
            self.run_round()
        print(f"{rounds} rounds have ended with equal tables: {dict(self.counts)}")


def save_disk(server: Postgres) -> None:
    server.kill9()
    shutil.rmtree(server.directory / "saved", ignore_errors=True)
    server.save_disk()
    server.start()


def restore_disk(server: Postgres) -> None:
    """The backup stays, for another restore."""
    server.kill9()
    server.restore_disk()
    server.save_disk()
    server.start()


@pytest.fixture
def servers(make_postgres) -> list[Postgres]:
    """That of the source and that of the target."""
    return [make_postgres(deadlock_timeout="50ms", max_wal_size="16MB", min_wal_size="4MB").start() for _ in range(2)]


def run_trial(broker, servers: list[Postgres], work, shape: str, rounds: int) -> None:
    layout, is_partitioned = SHAPES[shape]
    if is_partitioned:
        require_version(15, "a source on a partitioned table")
    Trial(broker, servers, work, layout, is_partitioned).run(rounds)


def test_a_few_random_rounds_end_with_equal_tables(broker, servers, work):
    run_trial(broker, servers, work, "hash", 3)


def test_a_broker_and_its_source_that_are_restored_together_repair_the_copies(broker, servers, work):
    trial = Trial(broker, servers, work, {"hash": 4}, False)
    trial.source.database.sql(f"DELETE FROM tasks WHERE id < 10; {insert('tasks', 60, 70)}")
    trial.copies.assert_equal()

    put_connector(broker, trial.source.name, trial.source.document | {"enabled": False})
    trial.restore_source()
    trial.restore_broker()
    trial.settle()

    assert sweeps_of(trial.copies.compare())


@pytest.mark.full
@pytest.mark.long
@pytest.mark.timeout(600 + 10 * ROUNDS)
@pytest.mark.parametrize("shape", SHAPES)
def test_many_random_rounds_end_with_equal_tables(broker, servers, work, shape):
    run_trial(broker, servers, work, shape, math.ceil(ROUNDS / len(SHAPES)))
