"""PyIceberg, DuckDB and Spark read tables through the catalog, with a read-only token, from MinIO over S3."""

import contextlib
import dataclasses
import decimal
import re

import pytest

from harness import Broker
from iceberg_readers import ICEBERG, DuckDb, PyIceberg, Spark, wait_committed
from lake import micros
from s3_proxy import Proxy
from tokens import HMAC_SETTINGS, bearer, token

pytestmark = pytest.mark.xdist_group("readers")  # one worker imports the readers

ODD_NAMES = ["orders.eu.v1", "two words", "a+b", "a/b", "caffè 100%"]
COLUMNS = [{"name": "total", "pointer": "/total", "type": "decimal(10,2)"}, {"name": "paid", "pointer": "/paid", "type": "boolean"}]
LATER_COLUMN = {"name": "city", "pointer": "/address/city", "type": "string"}
# Three windows. The column `city` is added before the third, and one total does not fit its type.
WINDOWS = [[("a1", '{"total":1.50,"paid":true,"address":{"city":"Oslo"}}'), ("a2", "null")],
           [("b1", '{"total":"none","paid":false}')],
           [("c1", '{"total":20,"address":{"city":"Köln"}}')]]


@dataclasses.dataclass
class Lake:
    broker: Broker
    s3: Proxy  # records the requests to the bucket
    snapshots: list[int]


@pytest.fixture(scope="module")
def lake(tmp_path_factory, module_bucket):
    bucket = module_bucket
    s3 = Proxy(bucket.server_info["endpoint"]).start()
    settings = {**bucket.settings(",".join(["orders", *ODD_NAMES])), **ICEBERG, "QUEEN_S3_ALIGN": "hour", "QUEEN_S3_ENDPOINT": s3.endpoint}
    with contextlib.closing(Broker(tmp_path_factory.mktemp("catalog") / "data", **settings, **HMAC_SETTINGS)) as broker:
        broker.start().session.headers.update(bearer(token(role="read-write")))
        broker.push([{"queue": name, "transactionId": name, "payload": 1} for name in ODD_NAMES])
        snapshots, records = [], 0
        for window, columns in zip(WINDOWS, [COLUMNS, COLUMNS, [*COLUMNS, LATER_COLUMN]]):
            assert broker.session.put(broker.url("/api/v1/lake/queues/orders/columns"), json={"columns": columns}).ok
            items = ",".join(f'{{"queue":"orders","partition":"p","transactionId":"{name}","payload":{payload}}}' for name, payload in window)
            assert broker.post("/api/v1/push", f'{{"items":[{items}]}}').status_code == 201
            records += len(window)
            snapshots.append(wait_committed(broker, "orders", records))
        for name in ODD_NAMES:
            wait_committed(broker, name, 1)
        yield Lake(broker, s3, snapshots)
    s3.stop()


@pytest.fixture(scope="module", params=[PyIceberg, DuckDb, pytest.param(Spark, marks=pytest.mark.full)], ids=lambda kind: kind.__name__)
def reader(request, lake):
    made = request.param(lake.broker.url(""), lake.broker.settings, token(role="read-only"))
    yield made
    getattr(made, "close", lambda: None)()


def test_the_table_has_every_record_as_it_was_pushed(reader):
    pushed = [record for window in WINDOWS for record in window]
    assert reader.rows("orders", ["offset", "partition", "transaction_id", "payload"]) == [
        (offset, "p", name, None if payload == "null" else payload) for offset, (name, payload) in enumerate(pushed)]


def test_a_filter_on_time_reads_only_the_files_that_can_match(reader, lake):
    def windows_read(since_us: int) -> tuple[list, set[int]]:
        lake.s3.requests.clear()
        rows = reader.rows("orders", ["transaction_id"], since_us=since_us)
        return rows, {int(found[1]) for request in lake.s3.requests if (found := re.search(r"/w-(\d+)-", request.path))}

    first, *_, last = [micros(record["ts"]) for record in lake.broker.fetch_all("orders", "p")]
    assert windows_read(last) == ([("c1",)], {lake.snapshots[-1]})
    assert windows_read(first) == ([("a1",), ("a2",), ("b1",), ("c1",)], set(lake.snapshots))


def test_a_snapshot_has_the_windows_up_to_its_number(reader, lake):
    assert [reader.rows("orders", ["transaction_id"], snapshot=k) for k in lake.snapshots[:2]] == [
        [("a1",), ("a2",)], [("a1",), ("a2",), ("b1",)]]


def test_typed_columns_are_null_where_a_value_does_not_fit_or_the_column_came_later(reader):
    assert reader.rows("orders", ["transaction_id", "total", "paid", "city"]) == [
        ("a1", decimal.Decimal("1.50"), True, None), ("a2", None, None, None), ("b1", None, False, None),
        ("c1", decimal.Decimal("20.00"), None, "Köln")]


def test_any_queue_name_is_a_table_name(reader):
    assert reader.tables() == sorted(["orders", *ODD_NAMES])
    assert [reader.rows(name, ["transaction_id"]) for name in ODD_NAMES] == [[(name,)] for name in ODD_NAMES]


def test_a_reader_without_a_token_is_refused(lake):
    from pyiceberg.exceptions import UnauthorizedError
    with pytest.raises(UnauthorizedError):
        PyIceberg(lake.broker.url(""), lake.broker.settings)


def test_an_engine_cannot_write(lake):
    connection = DuckDb(lake.broker.url(""), lake.broker.settings, token(role="admin")).connection
    with pytest.raises(Exception, match="read-only|does not support"):
        connection.execute("DROP TABLE lake.queen.orders")
