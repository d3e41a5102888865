"""Long runs of a source: a cluster under kills, a very large transaction, a long pause, and pgbench."""

import contextlib
import random
import time

import pytest

from audited_table import ITEMS, AuditedTable
from cluster import Cluster
from iceberg_readers import ICEBERG, DuckDb
from latest_status import turn_on_latest, wait_latest_complete
from memory import peak_data_mib
from pgbench import PGBENCH_KEYS, pgbench, run_pgbench_for_a_second
from placed import PlacedCluster
from postgres import CONNECTORS, Database, Postgres, get_connector, put_connector, sink_document
from queue_ops import acked, configure, data_of, depth, pop_as
from sources import Source, each_record, repeating, table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long, pytest.mark.timeout(1800)]

KILLS = 50
COPIED_ROWS = 20_000
LARGE_TRANSACTION_CHANGES = 1_000_000
FULL_QUEUE_SECONDS = 300
PGBENCH_KILLS = 12
PATIENCE_SECONDS = 300


@contextlib.contextmanager
def running(cluster: Cluster):
    """A node that exits by itself fails the test."""
    with contextlib.closing(cluster):
        yield cluster.start()
    assert not cluster.crashes(), cluster.log_tails()


def put_cdc_sink(node, target: Database, name: str) -> None:
    """The lease is short, because a killed node keeps its partitions until the lease ends."""
    document = sink_document(target, queue=name, table=f"public.{name}", mode="cdc", leaseSeconds=5)
    put_connector(node, f"to-{name}", document)


def wait_sink_done(node, name: str) -> None:
    wait_until(
        lambda: depth(node, name, f"pg-to-{name}")["pending"] == 0,
        seconds=PATIENCE_SECONDS,
        interval=0.5,
        explain=lambda: get_connector(node, f"to-{name}"),
    )
    status = get_connector(node, f"to-{name}")["status"]
    assert status["held"] == 0
    assert status["deadLetters"] == 0


def wait_pushing(cluster: Cluster, group: int) -> dict:
    """Waits until the source pushes messages on the group's leader, and returns its status."""

    def status() -> dict:
        connector = cluster.leader(group=group).try_get(f"{CONNECTORS}/{Source.name}") or {}
        return connector.get("status") or {"phase": None}

    def is_working(status: dict) -> bool:
        return status["phase"] in ("snapshot", "streaming")

    options = {"seconds": 120, "explain": cluster.log_tails}
    first = wait_until(status, is_working, **options)
    return wait_until(status, lambda later: is_working(later) and later["messages"] != first["messages"], **options)


def kill_and_restart(cluster: Cluster, group: int, server: Postgres, number: int) -> None:
    """Kills, in turn, the leader, the database, and both."""
    time.sleep(random.uniform(0, 0.3))
    leader = cluster.leader(group=group)
    victims = [[leader], [server], [leader, server]][number % 3]
    for victim in victims:
        victim.kill9()
    for victim in reversed(victims):
        victim.start()


def test_a_cluster_loses_and_repeats_no_event_through_kills_and_a_move(work, postgres):
    database, target = postgres.database(), postgres.create_database("target")
    items = AuditedTable(database, COPIED_ROWS)
    target.sql(ITEMS)

    with running(PlacedCluster(work / "cluster", QUEEN_RAFT_GROUPS="1")) as cluster:
        source = Source(cluster.leader(), database).put(table("items", "key"), snapshotChunkRows=5)
        source.wait_phase("snapshot")
        put_cdc_sink(cluster.leader(), target, "items")

        phases = []
        with items.changing(pause=0.02):
            for number in range(KILLS):
                phases.append(wait_pushing(cluster, 1)["phase"])
                kill_and_restart(cluster, 1, postgres, number)

                if number == KILLS // 5:
                    leaving = cluster.leader(group=1)
                    cluster.grow()
                    cluster.drain(leaving)
                    cluster.wait_settled()
                    assert leaving not in cluster.holders(1)
            wait_pushing(cluster, 1)

        source.broker = cluster.leader(group=1)
        source.catch_up(PATIENCE_SECONDS)
        counts = items.check(source.records("items"))
        print(f"events: {dict(counts)}; {phases.count('snapshot')} of {KILLS} kills came during the copy")
        assert counts.keys() == set("rcud")
        assert phases.count("snapshot") >= KILLS // 10

        wait_sink_done(source.broker, "items")
        assert items.rows(target) == items.rows()


@pytest.mark.on_disk
def test_a_transaction_of_a_million_changes_passes_a_small_node(make_broker, database):
    """Its events have more bytes than the node has memory."""
    broker = make_broker(QUEEN_MEMORY_LIMIT_MB="256").start()
    database.sql("CREATE TABLE orders (id int PRIMARY KEY, note text)")
    source = Source(broker, database).start(table("orders", {"hash": 16}))

    count = LARGE_TRANSACTION_CHANGES
    database.sql(f"INSERT INTO orders SELECT n, repeat(md5(n::text), 6) FROM generate_series(0, {count - 1}) n")
    assert source.catch_up(seconds=900)["messages"] == count
    print(f"peak memory: {peak_data_mib(broker):.0f} MiB")
    assert peak_data_mib(broker) < 256

    times_seen, last_of_partition = bytearray(count), {}
    for partition, record in each_record(broker, "orders"):
        event = record["payload"]
        assert event["seq"] == event["after"]["id"]
        assert event["seq"] > last_of_partition.get(partition, -1)
        last_of_partition[partition] = event["seq"]
        times_seen[event["seq"]] += 1
    assert times_seen.count(1) == count


def test_a_source_whose_queue_is_full_for_five_minutes_loses_nothing(broker, database):
    """PostgreSQL would end a connection that is silent for a minute. The changes also fill the socket's buffers."""
    database.sql("CREATE TABLE orders (id serial PRIMARY KEY, note text)")
    source = Source(broker, database).start(table("orders"))
    configure(broker, "orders", maxSize=2000)
    assert pop_as(broker, "orders") is None
    sender = source.slot()["active_pid"]

    database.sql("INSERT INTO orders (note) SELECT repeat('x', 1000) FROM generate_series(1, 20000)")
    assert "maxSize" in source.wait_error("refused")["message"]
    lag = get_connector(broker, source.name)["status"]["slotLagBytes"]
    with repeating(database, lambda connection: connection.execute("INSERT INTO orders DEFAULT VALUES"), 1, 0.1):
        time.sleep(FULL_QUEUE_SECONDS)
    assert source.slot()["active_pid"] == sender
    assert get_connector(broker, source.name)["status"]["slotLagBytes"] > lag

    count, received = database.value("SELECT count(*) FROM orders"), []

    def consume() -> bool:
        if popped := pop_as(broker, "orders", batch=1000):
            received.extend(event["key"]["id"] for event in data_of(popped))
            assert acked(broker.ack_all(popped, "g"))
        return len(received) >= count

    wait_until(consume, seconds=PATIENCE_SECONDS)
    assert source.catch_up()["error"] is None
    assert received == list(range(1, count + 1))
    assert pop_as(broker, "orders") is None


# ---- pgbench ----


def test_after_pgbench_and_kills_the_sink_and_the_lake_equal_the_tables(work, postgres, bucket):
    database, target = postgres.database(), postgres.create_database("target")
    assert pgbench(database, "--initialize").returncode == 0
    assert pgbench(target, "--initialize", "--init-steps=dtp").returncode == 0
    settings = bucket.settings(",".join(PGBENCH_KEYS), **ICEBERG, QUEEN_S3_COLUMNS="auto")
    settings |= {"QUEEN_S3_MAX_WINDOW_MS": "2000", "QUEEN_S3_MAINTENANCE": "true"}

    with running(Cluster(work / "cluster", **settings)) as cluster:
        tables = [table(name, {"hash": 4}) for name in PGBENCH_KEYS]
        source = Source(cluster.leader(), database).put(*tables, snapshotChunkRows=50)
        source.wait_phase("snapshot")
        for name in PGBENCH_KEYS:
            put_cdc_sink(cluster.leader(), target, name)
            turn_on_latest(cluster.leader(), name, "source")

        with repeating(database, lambda connection: run_pgbench_for_a_second(connection, database), threads=1):
            for number in range(PGBENCH_KILLS):
                wait_pushing(cluster, 0)
                kill_and_restart(cluster, 0, postgres, number)
            wait_pushing(cluster, 0)

        node = source.broker = cluster.leader()
        source.catch_up(PATIENCE_SECONDS)
        transactions = database.value("SELECT count(*) FROM pgbench_history")
        print(f"pgbench has committed {transactions} transactions")
        assert transactions > 10 * PGBENCH_KILLS

        lake = DuckDb(node.url(""), settings).connection
        for name, key in PGBENCH_KEYS.items():
            rows = database.rows(f"SELECT * FROM {name} ORDER BY {key}")
            ops = [record["payload"]["op"] for _, record in each_record(node, name)]
            assert ops.count("u") == transactions  # each transaction updates one row of each table
            assert ops.count("r") == len(rows)

            wait_sink_done(node, name)
            assert target.rows(f"SELECT * FROM {name} ORDER BY {key}") == rows

            wait_in_lake(node, lake, name, len(ops))
            wait_latest_complete(node, name, PATIENCE_SECONDS)
            assert lake.sql(f"FROM lake.latest.{name} ORDER BY {key}").to_arrow_table().to_pylist() == rows


def wait_in_lake(node, lake, queue: str, events: int) -> None:
    def committed() -> int:
        has_table = node.get(f"/iceberg/v1/namespaces/queen/tables/{queue}").status_code == 200
        return lake.sql(f"SELECT count(*) FROM lake.queen.{queue}").fetchall()[0][0] if has_table else 0

    assert wait_until(committed, lambda count: count >= events, seconds=PATIENCE_SECONDS, interval=1) == events
