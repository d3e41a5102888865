"""Flink, Kafka Streams, and Debezium on Kafka Connect. The last two run while the leader is killed, unless
that is Apache Kafka."""

import collections
import contextlib
import datetime
import decimal
import json
import pathlib
import subprocess

import pytest
import requests
from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from backups import queenctl
from cluster import Cluster
from column_tables import AUTOMATIC, Table, without_empty
from compacted import read_to_end, set_configs
from harness import new_session
from iceberg_readers import ICEBERG, DuckDb, PyIceberg
from kafka_support import AGAINST_APACHE, Kafka, application, bootstrap_of, class_path, java, kafka_env
from latest_status import latest_of, turn_on_latest
from ports import free_port
from postgres import PROGRAMS, Postgres
from test_kafka_transactions import begin
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.long]

CHANGES = "shop.public.orders"


@pytest.fixture
def servers(request, work, bucket):
    """A Kafka, and a function that kills and restarts its leader."""
    if AGAINST_APACHE:
        yield request.getfixturevalue("kafka"), lambda: None
        return

    def kill_leader() -> None:
        leader = cluster.leader()
        leader.kill9()
        cluster.leader()
        leader.start()

    with contextlib.closing(Cluster(work / "cluster", **bucket.settings(CHANGES, **ICEBERG))) as cluster:
        for node in cluster:
            node.settings.update(kafka_env())
        yield Kafka(bootstrap_of(*cluster.start()), cluster[1]), kill_leader
        assert not cluster.crashes()


def read_until(consumer, messages: list, done, explain) -> None:
    wait_until(
        lambda: messages.extend(one for one in consumer.consume(1000, 0.02) if not one.error()) or done(),
        seconds=180,
        interval=0,
        explain=explain,
    )


def test_a_streams_count_is_exact_across_kills_of_the_leader_and_the_application(servers, tmp_path):
    kafka, kill_leader = servers
    words, counts = kafka.topic(2), kafka.topic(2)
    producer, sent, seen = Producer({**kafka.options, "enable.idempotence": True}), collections.Counter(), []

    def send_until(count: int, explain) -> None:
        """Input keeps arriving, so that a transaction is open at the kill that follows."""

        def step() -> bool:
            for word in (f"word-{n}" for n in range(7)):
                producer.produce(words, word, str(sent.total()))
                sent[word] += 1
            return len(seen) >= count

        read_until(consumer, seen, step, explain)

    with kafka.consumer() as consumer:
        consumer.assign([TopicPartition(counts, number, 0) for number in (0, 1)])
        for life in (1, 2):  # the second restores its state from the changelog
            with application(
                tmp_path,
                pathlib.Path(__file__).with_name("applications") / "Count.java",
                kafka.bootstrap,
                words,
                counts,
                tmp_path / f"state{life}",
            ) as log:
                for _ in range(2):
                    send_until(sent.total() + 300, log)
                    kill_leader()
                send_until(sent.total() + 300, log)
                if life == 2:
                    read_until(consumer, seen, lambda: len(seen) >= sent.total(), log)
                    seen += consumer.consume(1000, 2)
    for word, count in sent.items():
        assert [int(one.value()) for one in seen if one.key() == word.encode()] == list(range(1, count + 1))


def clean(kafka: Kafka, topic: str) -> int:
    """Has a topic compacted. Returns how many records it has lost."""
    set_configs(kafka, topic, {"max.compaction.lag.ms": "500"})
    admin, removed = AdminClient(kafka.options), 0
    for partition in admin.list_topics(topic, 60).topics[topic].partitions:
        records = wait_until(
            lambda one=partition: read_to_end(kafka, topic, one),
            lambda found: len({one.key() for one in found}) == len(found),
            interval=0.5,
        )
        removed += records[-1].offset() + 1 - len(records) if records else 0
    return removed


def test_streams_restores_a_deleted_state_directory_from_a_cleaned_changelog(queen_kafka, tmp_path):
    topic = queen_kafka.topic()
    for life, rounds in ((1, 3), (2, 1)):
        queen_kafka.produce(topic, [{"key": f"key-{n}", "value": "1"} for n in range(1000)] * rounds)
        with application(
            tmp_path,
            pathlib.Path(__file__).with_name("applications") / "Restart.java",
            queen_kafka.bootstrap,
            topic,
            tmp_path / f"state{life}",
            1000 * rounds,
        ) as log:
            wait_until(lambda: log().endswith("\nclosed\n"), seconds=180, interval=0.2, explain=log)
        lines = (tmp_path / "java.log").read_text().splitlines()
        (tmp_path / "java.log").unlink()
        if life == 1:
            admin = AdminClient(queen_kafka.options)
            [changelog] = [name for name in admin.list_topics(timeout=60).topics if name.endswith("-changelog")]
            assert clean(queen_kafka, changelog) == 2000
    assert [line for line in lines if line.startswith(("restored", "counted"))] == ["restored 1000"] + [
        "counted 4"
    ] * 1000


def test_flink_aborts_and_resumes_its_pooled_transactions(kafka, tmp_path):
    topic = kafka.topic()
    # What a task that was killed leaves behind. The job never uses this id itself.
    lingering = begin(
        kafka, topic, "-1", options={"transactional.id": f"{topic}-0-99", "transaction.timeout.ms": 900_000}
    )
    subprocess.run(
        [
            "javac",
            "-proc:none",
            "-cp",
            class_path(["flink"]),
            "-d",
            tmp_path,
            pathlib.Path(__file__).with_name("flink") / "Numbers.java",
        ],
        check=True,
    )
    job = subprocess.run(
        java("Numbers", kafka.bootstrap, topic, tmp_path, jars=["flink"]),
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=400,
    )
    assert job.returncode == 0, job.stderr[-6000:]
    assert "Attempting to resume transaction" in job.stderr
    with pytest.raises(KafkaException, match="FENCED"):
        lingering.commit_transaction(60)
    kafka.produce(topic, [{"value": "300"}])
    assert [int(record.value()) for record in kafka.read(topic, 301)] == list(range(301))


def test_streams_restores_nothing_after_a_clean_restart(kafka, tmp_path):
    topic = kafka.topic()
    for life in (1, 2):
        kafka.produce(topic, [{"key": f"key-{n}", "value": "1"} for n in range(1000)])
        with application(
            tmp_path,
            pathlib.Path(__file__).with_name("applications") / "Restart.java",
            kafka.bootstrap,
            topic,
            tmp_path / "state",
            1000,
        ) as log:
            wait_until(lambda: log().endswith("\nclosed\n"), seconds=180, interval=0.2, explain=log)
        lines = (tmp_path / "java.log").read_text().splitlines()
        (tmp_path / "java.log").unlink()
        assert [line for line in lines if line.startswith(("restored", "counted"))] == ["restored 0"] + [
            f"counted {life}"
        ] * 1000
        # The main thread warns of settings, such as a state directory that is temporary.
        warnings = [line for line in lines if " ERROR " in line or (" WARN " in line and not line.startswith("[main]"))]
        assert not warnings, "\n".join(warnings[:10])


@pytest.fixture
def postgres():
    """Its port, and a function that runs SQL and returns its output."""
    server = Postgres(jit="off").start()
    psql = [PROGRAMS / "psql", server.database().url(), "--no-psqlrc", "-At", "--command"]
    yield server.port, lambda sql: subprocess.check_output([*psql, sql])
    server.close()


def connect_worker(kafka: Kafka, url: str, directory: pathlib.Path):
    settings = {
        "bootstrap.servers": kafka.bootstrap,
        "group.id": "connect",
        "listeners": url,
        "plugin.discovery": "service_load",
        "exactly.once.source.support": "enabled",
    }
    for part in ("key", "value"):
        settings |= {
            f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter",
            f"{part}.converter.schemas.enable": "false",
        }
    for part in ("config", "offset", "status"):
        settings |= {f"{part}.storage.topic": f"connect-{part}", f"{part}.storage.replication.factor": -1}
    path = directory / "connect.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return application(directory, "org.apache.kafka.connect.cli.ConnectDistributed", path)


def put_connector(url: str, port: int, batch: int = 10, more: dict | None = None) -> bool:
    with contextlib.suppress(requests.ConnectionError):
        return (
            new_session()
            .put(
                f"{url}/connectors/shop/config",
                timeout=120,
                json={
                    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
                    "plugin.name": "pgoutput",
                    "topic.prefix": "shop",
                    "database.hostname": "127.0.0.1",
                    "database.port": port,
                    "database.user": "postgres",
                    "database.dbname": "postgres",
                    "exactly.once.support": "required",
                    "tombstones.on.delete": False,
                    "max.batch.size": batch,
                    **(more or {}),
                },
            )
            .ok
        )


def change_of(event) -> tuple:
    change = json.loads(event)
    return change["op"], (change["after"] or change["before"])["id"], (change["after"] or {}).get("total")


def test_debezium_brings_each_change_of_a_table_into_iceberg_once(servers, postgres, tmp_path):
    (kafka, kill_leader), (port, sql), url = servers, postgres, f"http://127.0.0.1:{free_port()}"
    sql(
        "CREATE TABLE orders (id int PRIMARY KEY, total int); INSERT INTO orders SELECT n, "
        "0 FROM generate_series(0, 99) n"
    )
    expected, seen = [("r", n, 0) for n in range(100)], []
    kafka.topic(name=CHANGES)

    with connect_worker(kafka, url, tmp_path) as log, kafka.consumer() as consumer:
        wait_until(lambda: put_connector(url, port), seconds=180, interval=1, explain=log)
        consumer.assign([TopicPartition(CHANGES, 0, 0)])
        read_until(consumer, seen, lambda: len(seen) >= len(expected), log)
        for first in (1000, 2000):
            sql(f"""INSERT INTO orders SELECT n, 1 FROM generate_series({first}, {first + 499}) n; COMMIT;
                    UPDATE orders SET total = 2 WHERE id >= {first}; COMMIT; DELETE FROM orders WHERE id >= {first}""")
            read_until(consumer, seen, lambda: len(seen) > len(expected), log)
            kill_leader()
            expected += [
                (op, n, total) for op, total in (("c", 1), ("u", 2), ("d", None)) for n in range(first, first + 500)
            ]
        sql("INSERT INTO orders VALUES (-1, 0)")
        expected.append(("c", -1, 0))
        read_until(consumer, seen, lambda: change_of(seen[-1].value()) == expected[-1], log)
    assert sorted(change_of(one.value()) for one in seen) == sorted(expected)
    for engine in (DuckDb, PyIceberg) if kafka.queen else ():
        reader = engine(kafka.queen.url(""), kafka.queen.settings)
        rows = wait_until(
            lambda one=reader: one.rows(CHANGES, ["offset", "_key", "payload"]) if one.tables() else [],
            lambda found: len(found) >= len(seen),
            interval=1,
        )
        assert rows == [(one.offset(), one.key(), one.value().decode()) for one in seen]


@pytest.mark.parametrize("partitions, config", [(3, {}), (1, {"queen.partitioning": "key"})], ids=["numbered", "keyed"])
def test_the_latest_state_of_debeziums_changes_equals_the_table(
    make_broker, bucket, postgres, tmp_path, partitions, config
):
    broker = make_broker(**kafka_env(), **bucket.settings(CHANGES, **ICEBERG, QUEEN_S3_MAINTENANCE="true")).start()
    kafka, (port, sql), url = Kafka(bootstrap_of(broker)), postgres, f"http://127.0.0.1:{free_port()}"
    kafka.topic(partitions, config, CHANGES)
    turn_on_latest(broker, CHANGES, "key")
    latest = f'lake.latest."{CHANGES}"'
    reader, columns = DuckDb(broker.url(""), broker.settings), []

    def add_column(name: str, kind: str) -> None:
        columns.append(name)
        queenctl("lake", "add-column", CHANGES, name, f"/after/{name}", kind, "--server", broker.url(""))

    def wait_equal() -> None:
        select = f"SELECT {', '.join(columns)} FROM"
        table = [
            tuple(json.loads(row, parse_float=decimal.Decimal).values())
            for row in sql(f"SELECT row_to_json(one) FROM ({select} orders ORDER BY id) one").splitlines()
        ]
        query = f"{select} {latest} ORDER BY id"
        wait_until(
            lambda: (
                latest_of(broker, CHANGES).get("metadata")
                and set(columns) <= set(reader.connection.sql(f"FROM {latest}").columns)
                and reader.connection.execute(query).fetchall()
            ),
            lambda rows: rows == table,
            seconds=180,
            interval=1,
            explain=log,
        )
        assert len(table) > 50

    for name, kind in (("id", "long"), ("customer", "string"), ("total", "decimal(10,2)")):
        add_column(name, kind)
    sql("""CREATE TABLE orders (id bigint PRIMARY KEY, customer text, total numeric(10, 2));
           INSERT INTO orders SELECT n, 'c' || n, n / 4.0 FROM generate_series(0, 99) n""")
    with connect_worker(kafka, url, tmp_path) as log:
        wait_until(
            lambda: put_connector(url, port, 500, {"tombstones.on.delete": True, "decimal.handling.mode": "string"}),
            seconds=180,
            interval=1,
            explain=log,
        )
        wait_equal()
        sql("""INSERT INTO orders SELECT n, NULL, 1 FROM generate_series(100, 199) n;
               UPDATE orders SET total = total + 0.01 WHERE id % 2 = 0;
               UPDATE orders SET total = -total WHERE id % 4 = 0;
               DELETE FROM orders WHERE id % 3 = 0;
               INSERT INTO orders VALUES (3, 'again', 3);
               UPDATE orders SET id = 9007199254740993 WHERE id = 1""")
        wait_equal()
        add_column("note", "string")
        sql("""ALTER TABLE orders ADD note text;
               UPDATE orders SET note = 'gift ' || id WHERE id % 5 = 0;
               DELETE FROM orders WHERE id % 7 = 0;
               INSERT INTO orders VALUES (0, 'last', 0, 'new')""")
        wait_equal()


# How to read the columns that PostgreSQL's row_to_json() gives as text.
FROM_TEXT = {
    "day": datetime.date.fromisoformat,
    "created": datetime.datetime.fromisoformat,
    "paid": datetime.datetime.fromisoformat,
    "due": datetime.date.fromisoformat,
}


def rows_in_postgres(sql) -> dict[int, dict]:
    rows = {}
    for line in sql("SELECT row_to_json(orders) FROM orders").splitlines():
        row = without_empty(json.loads(line, parse_float=decimal.Decimal))
        rows[row["id"]] = {name: FROM_TEXT[name](value) if name in FROM_TEXT else value for name, value in row.items()}
    return rows


def latest_rows(changes: list[dict]) -> dict[int, dict]:
    """The last change of each key counts. A deletion and its tombstone have no `after`."""
    latest = {change["key"]["id"]: change.get("after") for change in changes}
    return {key: row for key, row in latest.items() if row is not None}


def test_debeziums_changes_get_automatic_columns_that_equal_the_table(make_broker, bucket, postgres, tmp_path):
    broker = make_broker(**kafka_env(), **bucket.settings(CHANGES, **AUTOMATIC)).start()
    kafka, table = Kafka(bootstrap_of(broker)), Table(broker, CHANGES)
    (port, sql), url = postgres, f"http://127.0.0.1:{free_port()}"
    kafka.topic(name=CHANGES)

    def wait_equal() -> None:
        expected = rows_in_postgres(sql)
        wait_until(
            lambda: table.reader().tables() and latest_rows(table.rows()),
            lambda rows: rows == expected,
            seconds=180,
            interval=1,
            explain=log,
        )
        assert latest_rows(table.rows(DuckDb)) == expected

    sql("""CREATE TABLE orders (id bigint PRIMARY KEY, day date, created timestamp, paid timestamptz,
                                total numeric(10, 2), rate numeric, tags text[]);
           INSERT INTO orders SELECT n, date '1969-12-01' + 400 * n,
                                     timestamp '2026-03-01 00:30:15.123456' + n * interval '1 hour',
                                     timestamptz '2026-03-01 00:30:15.5-06' + n * interval '1 day',
                                     12.5 - n, round(n / 7.0, n % 9), ARRAY['gift', 'n' || n]
                              FROM generate_series(0, 99) n""")
    with_schemas = {"tombstones.on.delete": True}
    for part in ("key", "value"):
        with_schemas[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
        with_schemas[f"{part}.converter.schemas.enable"] = True

    with connect_worker(kafka, url, tmp_path) as log:
        wait_until(lambda: put_connector(url, port, 500, with_schemas), seconds=180, interval=1, explain=log)
        wait_equal()
        sql("""ALTER TABLE orders ADD due date;
               UPDATE orders SET due = day + 30, total = -total, rate = NULL WHERE id % 5 = 0;
               DELETE FROM orders WHERE id % 7 = 0;
               INSERT INTO orders (id, due) VALUES (9007199254740993, '2026-03-01')""")
        wait_equal()

    assert table.types()["after"] == {
        "id": "long",
        "day": "date",
        "created": "timestamp",
        "paid": "timestamptz",
        "total": "decimal(10, 2)",
        "rate": "decimal(38, 9)",
        "tags": ["string"],
        "due": "date",
    }
    assert [row["_misfits"] for row in table.rows() if "_misfits" in row] == []


def test_connect_restarts_from_cleaned_topics(queen_kafka, postgres, tmp_path):
    kafka, (port, sql), url = queen_kafka, postgres, f"http://127.0.0.1:{free_port()}"
    sql("CREATE TABLE orders (id int PRIMARY KEY, total int); INSERT INTO orders VALUES (0, 0)")
    kafka.topic(name=CHANGES)
    seen = []

    def insert(number: int, log) -> None:
        sql(f"INSERT INTO orders VALUES ({number}, 1)")
        read_until(consumer, seen, lambda: change_of(seen[-1].value())[1] == number, log)

    with kafka.consumer() as consumer:
        consumer.assign([TopicPartition(CHANGES, 0, 0)])
        with connect_worker(kafka, url, tmp_path) as log:
            wait_until(lambda: put_connector(url, port), seconds=180, interval=1, explain=log)
            read_until(consumer, seen, lambda: seen, log)
            insert(1, log)
            wait_until(lambda: put_connector(url, port, batch=11), seconds=180, interval=1, explain=log)
            insert(2, log)
            insert(3, log)
        for part in ("config", "offset", "status"):
            assert clean(kafka, f"connect-{part}") > 0, part
        with connect_worker(kafka, url, tmp_path) as log:
            insert(4, log)
            assert new_session().get(f"{url}/connectors/shop/config", timeout=60).json()["max.batch.size"] == "11"
    assert [change_of(one.value()) for one in seen] == [("r", 0, 0)] + [("c", number, 1) for number in range(1, 5)]
