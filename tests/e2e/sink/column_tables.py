"""A table with nested or automatic columns, as its readers see it."""

import base64
import json

from ctl_runner import Ctl
from iceberg_readers import DuckDb, PyIceberg
from test_lake_maintenance import PLAIN, wait_table
from waiting import wait_until

AUTOMATIC = {**PLAIN, "QUEEN_S3_COLUMNS": "auto"}
# Replaced files stay for the default grace period, so that none disappears under a reader.
MAINTENANCE = {"QUEEN_S3_MAINTENANCE": "true"}
FIXED_COLUMNS = ["partition", "offset", "transaction_id", "ts", "payload"]


def without_empty(value):
    """Makes NULL, `{}` and `[]` equal, which readers do not tell apart, by turning them into None.

    An object loses such members. A list keeps their positions, unless it has nothing else."""
    if isinstance(value, dict):
        members = {key: without_empty(member) for key, member in value.items()}
        return {key: member for key, member in members.items() if member is not None} or None
    if isinstance(value, list):
        elements = [without_empty(element) for element in value]
        return elements if any(element is not None for element in elements) else None
    return value


def is_typed_column(name: str) -> bool:
    return name not in FIXED_COLUMNS and not name.startswith("_")


def typed_rows(table) -> list[dict]:
    """The typed columns and `_misfits` of an Arrow table, without empty values, by partition and offset."""
    names = [name for name in table.column_names if is_typed_column(name) or name == "_misfits"]
    ordered = table.sort_by([("partition", "ascending"), ("offset", "ascending")])
    return [without_empty(row) or {} for row in ordered.select(names).to_pylist(maps_as_pydicts="strict")]


def type_of(iceberg_type):
    """A struct is a dict, a list is a list of one type, a map is {"*": type}, and any other type is its name."""
    from pyiceberg.types import ListType, MapType, StructType

    match iceberg_type:
        case StructType():
            return {field.name: type_of(field.field_type) for field in iceberg_type.fields}
        case ListType():
            return [type_of(iceberg_type.element_type)]
        case MapType():
            return {"*": type_of(iceberg_type.value_type)}
    return str(iceberg_type)


class Table:
    """The table of the only queue that a broker mirrors."""

    def __init__(self, broker, queue: str = "orders"):
        self.broker, self.queue = broker, queue
        self.ctl = Ctl(broker.url(""))
        self.pushed = 0

    def push(self, *values, partition: str = "p") -> None:
        """Pushes bytes as binary values, and anything else as JSON. One push ends up in one window."""
        items = []
        for value in values:
            is_binary = isinstance(value, bytes)
            content = {"payloadBase64": base64.b64encode(value).decode()} if is_binary else {"payload": value}
            items.append({"queue": self.queue, "partition": partition, **content})

        response = self.broker.post("/api/v1/push", json.dumps({"items": items}, separators=(",", ":")))
        assert response.status_code == 201, response.text
        self.pushed += len(values)

    def commit(self, *values, partition: str = "p") -> None:
        self.push(*values, partition=partition)
        self.wait_committed()

    def wait_committed(self) -> None:
        wait_table(self.broker, lambda queue: queue["contents"]["rows"] == self.pushed)

    def restart(self, **settings: str) -> None:
        assert self.broker.terminate() == 0
        self.broker.start(**settings)

    def status(self) -> dict:
        return wait_table(self.broker, bool)

    def reader(self, engine=PyIceberg):
        return engine(self.broker.url(""), self.broker.settings)

    def iceberg(self):
        return self.reader().catalog.load_table(("queen", self.queue))

    def types(self) -> dict:
        """The types of the typed columns in the table's current schema."""
        columns = type_of(self.iceberg().schema().as_struct())
        return {name: kind for name, kind in columns.items() if is_typed_column(name)}

    def files(self) -> set[str]:
        return {task.file.file_path for task in self.iceberg().scan().plan_files()}

    def sql(self, query: str) -> list[tuple]:
        """Runs a query in DuckDB, in which the queue's name is that of the table."""
        return self.reader(DuckDb).connection.execute("USE lake.queen").execute(query).fetchall()

    def rows(self, engine=PyIceberg) -> list[dict]:
        return typed_rows(self.reader(engine).arrow(self.queue))

    def assert_rows(self, expected: list[dict]) -> None:
        """A row that has misfits is equal only if `expected` has its `_misfits`."""
        for engine in (PyIceberg, DuckDb):
            assert self.rows(engine) == expected, engine.__name__

    def wait_rows(self, expected: list[dict]) -> None:
        """Like `assert_rows`, for the result of maintenance."""
        wait_until(self.rows, lambda rows: rows == expected, interval=0.2, explain=self.broker.log_tail)
        assert self.rows(DuckDb) == expected
