"""The scenarios of `scripts/bench wide` for the lake, its catalog, PostgreSQL and queenctl."""

import contextlib
import json
import random
import resource
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

import servers
from postgres_pipelines import Database
from sink_support import wait_for
from wide_support import PAGE, PATIENCE_SECONDS, READ, Cost, Figure, Floor, Json, Meter, Node, Scenario, order

LAKE_ROWS, FIELDS_IN_A_ROW = 100_000, 10
LAKE_SETTINGS = {"QUEEN_S3_MAX_WINDOW_MS": "1000", "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "86400000"}
SMALL_WINDOW_SETTINGS = {"QUEEN_S3_MAX_WINDOW_MS": "100", "QUEEN_S3_DISCOVERY_INTERVAL_MS": "10"}
PARTITIONS = 16
PROGRAM_RUNS = 20


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def program_cost(*command: object) -> Cost:
    meter = Meter(children_cpu_seconds)
    for _ in range(PROGRAM_RUNS):
        subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)
    return meter.cost_of(PROGRAM_RUNS)


def mirror(node: Node, messages: Sequence[tuple[object, object]]) -> None:
    def rows() -> int:
        return sum((queue.get("contents") or {}).get("rows", 0) for queue in node.get("/api/v1/lake")["queues"])

    expected = rows() + len(messages)
    node.push(messages)
    wait_for("the table's rows", lambda: rows() >= expected, PATIENCE_SECONDS)


def lake_row_cost(node: Node, fields: int) -> Cost:
    """From the push to the table. A first round makes the columns."""
    choose = random.Random(fields).sample
    messages = [
        (number % PARTITIONS, {f"field_{field}": number for field in choose(range(fields), FIELDS_IN_A_ROW)})
        for number in range(LAKE_ROWS)
    ]
    mirror(node, [("0", {f"field_{field}": 1 for field in range(fields)})] * 100)

    meter = Meter(node.cpu_seconds)
    mirror(node, messages)
    return meter.cost_of(LAKE_ROWS)


def sparse_rows(node: Node, fields: int) -> Iterator[Figure]:
    yield Figure("Mirror a row with ten fields", {Floor.LAKE_ROW: 1}, lake_row_cost(node, fields), "lake")


def small_windows(node: Node, windows: int) -> Iterator[Figure]:
    """The last fifty, each with the few messages that keep the log's clock going."""

    def push_until(window: int) -> int:
        while True:
            for number in range(3):
                node.push([("p", order(number))])
                time.sleep(0.04)
            [queue] = node.get("/api/v1/lake")["queues"] or [{}]
            if (last := queue.get("lastWindow")) and last["k"] >= window:
                return int(last["k"])

    first = push_until(windows - 50)
    meter = Meter(lambda: node.server.thread_cpu_seconds(("queen-s3",)))
    last = push_until(first + 50)
    yield Figure("Commit a small window", {Floor.WRITE: 8}, meter.cost_of(last - first), "lake")
    yield Figure("Read the lake's status", READ, node.read_cost("/api/v1/lake"))
    yield Figure("A page of windows", PAGE, node.read_cost("/api/v1/lake/queues/q/windows?limit=100"))


def catalog(node: Node, tables: int) -> Iterator[Figure]:
    for number in range(tables):
        node.push([("p", order(number))], queue=f"q{number or ''}")
    path = "/iceberg/v1/namespaces/queen/tables"
    wait_for("the tables", lambda: len(node.get(path)["identifiers"]) == tables, PATIENCE_SECONDS)

    yield Figure("Load a table", {Floor.REQUEST: 2}, node.read_cost(f"{path}/q"), "catalog")
    yield Figure("List tables, for each", {Floor.MESSAGE: 1}, node.read_cost(path, tables), "catalog")
    yield Figure("Read one table's columns", READ, node.read_cost("/api/v1/lake/queues/q/columns"))
    yield Figure("Read the lake's status, for each table", {Floor.MESSAGE: 1}, node.read_cost("/api/v1/lake", tables))


def verification(node: Node, rows: int) -> Iterator[Figure]:
    for first in range(0, rows, rows // 4):
        mirror(node, [(number % PARTITIONS, order(number)) for number in range(first, first + rows // 4)])

    queenctl = servers.queen_binary.with_name("queenctl")
    url = f"http://127.0.0.1:{node.server.port}"
    meter = Meter(lambda: node.cpu_seconds() + children_cpu_seconds())
    command = [queenctl, "lake", "verify", "q", "--lake", node.directory / "lake", "--url", url]
    subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)

    yield Figure("Verify a row", {Floor.LAKE_ROW: 1}, meter.cost_of(rows), "queenctl")
    yield Figure("Start", {Floor.PROCESS: 1}, program_cost(queenctl, "--version"), "queenctl")


def command_line(node: Node, messages: int) -> Iterator[Figure]:
    """Of the broker and queenctl together."""
    lines = node.directory / "orders.ndjson"
    lines.write_text("".join(json.dumps(order(number)) + "\n" for number in range(messages)))
    environment = {"QUEEN_SERVER": f"http://127.0.0.1:{node.server.port}", "HOME": str(node.directory)}
    commands: dict[str, list[object]] = {
        "Push a file": ["push", "q", "--file", lines, "--partition-key", "status"],
        "Print a queue": ["tail", "q", "--from", "beginning"],
        "Take a backup": ["backup", node.directory / "backup.tar"],
    }

    for name, arguments in commands.items():
        meter = Meter(lambda: node.cpu_seconds() + children_cpu_seconds())
        command = list(map(str, [servers.queen_binary.with_name("queenctl"), *arguments]))
        subprocess.run(command, check=True, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        yield Figure(f"{name}, for each message", {Floor.MESSAGE: 1}, meter.cost_of(messages), "queenctl")


def sink_row_cost(node: Node, database: Database, name: str, messages: Sequence[tuple[object, Json]]) -> Cost:
    """Of the broker and the database together, for upserts into a new table."""
    database.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, total int CHECK (total >= 0), status text, note text)")
    node.push(messages, queue=name)
    path = f"/api/v1/connectors/{name}"
    sink = {
        "kind": "sink",
        "connection": {"url": f"postgresql://postgres@127.0.0.1:{database.port}/postgres"},
        "sink": {"queue": name, "table": name, "mode": "upsert"},
    }

    def is_drained() -> bool:
        status = node.get(path).get("status") or {}
        return bool(status.get("messages", 0) + status.get("deadLetters", 0) >= len(messages))

    meter = Meter(lambda: node.cpu_seconds() + database.connector_cpu_seconds())
    node.send("PUT", path, sink)
    wait_for("the sink's rows", is_drained, PATIENCE_SECONDS, 0.02)
    cost = meter.cost_of(len(messages))
    node.send("DELETE", path)
    return cost


def plain_row(number: int) -> tuple[object, Json]:
    return number % PARTITIONS, order(number)


def postgres_sink(node: Node, rows: int) -> Iterator[Figure]:
    chance = random.Random(rows).random
    inputs: dict[str, Callable[[int], tuple[object, Json]]] = {
        "of which 1% are bad": lambda n: (n % PARTITIONS, order(n) | ({"total": -1} if chance() < 0.01 else {})),
        "with a partition for each": lambda n: (n, order(n)),
        "with optional fields": lambda n: (
            n % PARTITIONS,
            {name: value for name, value in order(n).items() if name == "id" or chance() < 0.7},
        ),
    }

    with contextlib.ExitStack() as stack:
        database = Database(stack)
        for number, (kind, message_of) in enumerate(inputs.items()):
            cost = sink_row_cost(node, database, f"t{number}", [message_of(n) for n in range(rows)])
            yield Figure(f"Upsert rows {kind}", {Floor.DATABASE_ROW: 1}, cost, "PostgreSQL sink")


def postgres_source(node: Node, rows: int) -> Iterator[Figure]:
    """Of the broker and the database's connections for it together."""
    path = "/api/v1/connectors/shop"

    def has_pushed(messages: int) -> bool:
        return bool((node.get(path).get("status") or {}).get("messages", 0) >= messages)

    with contextlib.ExitStack() as stack:
        database = Database(stack)
        database.sql("CREATE TABLE orders (id int PRIMARY KEY, total int, status text, note text)")
        database.sql(
            f"INSERT INTO orders SELECT n, n, 'paid', repeat(md5(n::text), 6) FROM generate_series(1, {rows}) n"
        )
        source = {
            "kind": "source",
            "connection": {"url": f"postgresql://postgres@127.0.0.1:{database.port}/postgres"},
            "source": {"tables": [{"table": "orders", "queue": "q", "partitionBy": "key"}]},
        }

        meter = Meter(lambda: node.cpu_seconds() + database.connector_cpu_seconds())
        node.send("PUT", path, source)
        wait_for("the copy", lambda: has_pushed(rows), PATIENCE_SECONDS, 0.02)
        floor = {Floor.DATABASE_ROW: 1}
        yield Figure("Copy a row to its own partition", floor, meter.cost_of(rows), "PostgreSQL source")

        meter = Meter(meter.cpu_seconds)
        database.sql("UPDATE orders SET total = total + 1")
        wait_for("the updates", lambda: has_pushed(2 * rows), PATIENCE_SECONDS, 0.02)
        yield Figure("Follow an update of each row", floor, meter.cost_of(rows), "PostgreSQL source")


SCENARIOS = {
    "sparse-rows": Scenario(sparse_rows, 90, "columns", LAKE_SETTINGS, has_lake=True),
    "small-windows": Scenario(small_windows, 100, "windows", SMALL_WINDOW_SETTINGS, has_lake=True),
    "catalog": Scenario(catalog, 100, "tables", LAKE_SETTINGS, has_lake=True),
    "verify": Scenario(verification, 4800, "rows", LAKE_SETTINGS, has_lake=True),
    "queenctl": Scenario(command_line, 20_000, "messages"),
    "postgres-sink": Scenario(postgres_sink, 3000, "rows"),
    "postgres-source": Scenario(postgres_source, 10_000, "rows"),
}
