"""The entry of a latest table in AWS Glue. test_glue.py has the catalog and the front that these tests use."""

import pytest

from iceberg_readers import scanned
from latest_status import latest_of, latest_path, turn_on_latest, wait_latest_complete
from sink_status import sink_state
from test_glue import ALLOWED, fake, glue, moto, wait_failing, wait_listed  # noqa: F401 (fixtures)
from test_lake_maintenance import MAINTAINED, ROUTES, commit
from test_latest_routes import delete, latest_objects, push_rows, start_table
from waiting import wait_until

# ruff: noqa: F811 (the fixtures are imported)

pytestmark = pytest.mark.xdist_group("readers")

ENTRY = "orders__latest"


def wait_entry(broker, glue) -> dict:
    """Waits until Glue names the metadata of the table that has all messages."""
    location = wait_latest_complete(broker, "orders")["metadata"]
    return wait_until(
        lambda: glue.entries().get(ENTRY),
        lambda entry: entry and entry["Parameters"]["metadata_location"] == location,
        explain=broker.log_tail,
    )


def partitions_in(glue) -> list[str]:
    return [name for (name,) in scanned(glue.catalog.load_table((glue.database, ENTRY)).scan(), ["partition"])]


def test_a_queue_without_a_latest_table_causes_no_request_for_one(make_broker, bucket, fake):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED, **fake.settings)).start()
    assert delete(broker, latest_path("orders")).ok  # makes the keeper look for a table
    commit(broker, range(3))
    wait_listed(broker)

    assert {body.get("Name") or body["TableInput"]["Name"] for _, body in fake.requests} == {"orders"}


@pytest.mark.full
def test_the_entry_follows_the_rows_and_the_columns_and_goes_with_the_table(make_broker, bucket, glue):
    from pyiceberg.catalog.glue import _to_columns

    broker = make_broker(**bucket.settings("orders", **MAINTAINED, **glue.settings)).start()
    start_table(broker)
    wait_entry(broker, glue)
    assert partitions_in(glue) == ["a", "b"]

    columns = [{"name": "total", "pointer": "/n", "type": "decimal(10,2)"}]
    assert broker.session.put(broker.url(f"{ROUTES}/columns"), json={"columns": columns}).ok
    push_rows(broker, a=None, c={"n": 4})
    listed = wait_entry(broker, glue)["StorageDescriptor"]["Columns"]
    expected = _to_columns(glue.catalog.load_table((glue.database, ENTRY)).metadata)
    assert listed == [{"Name": one["Name"], "Type": one["Type"]} for one in expected]
    assert {"Name": "total", "Type": "decimal(10,2)"} in listed
    assert partitions_in(glue) == ["b", "c"]

    glue.allowed = ["GetTable", "UpdateTable"]
    assert delete(broker, latest_path("orders")).ok
    assert ENTRY in wait_failing(broker, "DeleteTable")
    broker.kill9()
    glue.allowed = ALLOWED
    broker.start()
    wait_until(lambda: latest_objects(bucket), lambda left: not left, explain=broker.log_tail)
    assert list(glue.entries()) == ["orders"]


@pytest.mark.full
def test_the_files_of_an_entry_that_is_behind_are_kept(make_broker, bucket, glue):
    def is_swept() -> bool:
        pointer = sink_state(broker, "latest-table:default:orders")
        return pointer["swept"]["stamp"] == pointer["stamp"]

    broker = make_broker(**bucket.settings("orders", **MAINTAINED, **glue.settings)).start()
    start_table(broker)
    wait_entry(broker, glue)
    wait_until(is_swept)

    glue.allowed = ["GetTable"]
    for n in range(6):  # takes several grace periods
        push_rows(broker, c={"n": n})
        wait_latest_complete(broker, "orders")
    assert partitions_in(glue) == ["a", "b"]
    assert not is_swept()

    glue.allowed = ALLOWED
    wait_entry(broker, glue)
    wait_until(is_swept)
    assert partitions_in(glue) == ["a", "b", "c"]


@pytest.mark.full
def test_an_entry_of_that_name_is_reported_and_left_alone(make_broker, bucket, glue):
    glue.client.create_table(DatabaseName=glue.database, TableInput={"Name": ENTRY})
    foreign = glue.entries()[ENTRY]
    broker = make_broker(**bucket.settings("orders", **MAINTAINED, **glue.settings)).start()
    push_rows(broker, a=1)
    turn_on_latest(broker, "orders", "partition")

    assert ENTRY in wait_failing(broker, "the name is taken")
    assert latest_of(broker, "orders")["healthy"]

    assert delete(broker, latest_path("orders")).ok
    wait_until(lambda: latest_objects(bucket), lambda left: not left, explain=broker.log_tail)
    wait_listed(broker)
    assert glue.entries()[ENTRY] == foreign
