"""Requests for the latest table of a queue to which a source sends. sink/test_latest_routes.py has all others."""

import json

import pytest

from api_errors import assert_error
from ctl_runner import Ctl
from latest_status import latest_path
from postgres import source_document
from sink_status import sink_state
from source_lake import Lake
from sources import Source, table
from test_latest_routes import delete, put_latest

TABLES = """
    CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1);
    CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)"""


@pytest.fixture
def lake(make_broker, work, database) -> Lake:
    database.sql(TABLES)
    return Lake(make_broker, work, database)


def test_a_default_table_takes_only_its_own_key_and_stays_off_once_turned_off(lake, database):
    broker = lake.broker
    Source(broker, database).start(table("orders"), table("a", queue="mixed"), table("b", queue="mixed"))
    assert lake.wait_latest("orders", phase="current", rows=1)["key"] == "source"

    assert_error(put_latest(broker, key="partition"), 409, 'set key to "source"')
    assert_error(put_latest(broker, "mixed"), 409, "give each a queue of its own")

    # Neither request makes the table be built again.
    assert delete(broker, "/api/v1/lake/queues/orders/loss").json()["latest"]
    assert put_latest(broker).json()["key"] == "source"
    request = sink_state(broker, "latest:orders")
    assert (request["key"], request["requestedAt"], request["acknowledgedAt"] > 0) == ("source", 0, True)

    assert delete(broker, latest_path("orders")).json()["changed"]
    assert broker.get(latest_path("orders")).status_code == 404
    assert put_latest(broker).json()["key"] == "source"
    lake.wait_latest("orders", phase="current", rows=1)


@pytest.mark.full
def test_apply_turns_the_table_on_after_the_source_of_the_same_file(lake, database):
    source = source_document(database, table("orders"))
    manifests = [
        {"kind": "Queue", "name": "orders", "latest": "source"},
        {"kind": "Connector", "name": "shop", "connection": source["connection"], "source": source["source"]},
    ]
    text = "\n---\n".join(map(json.dumps, manifests))
    ctl = Ctl(lake.broker.url(""))

    ctl("apply", "-f", "-", stdin=text)
    assert sink_state(lake.broker, "latest:orders")["key"] == "source"
    lake.wait_latest("orders", phase="current", rows=1)
    ctl("apply", "-f", "-", stdin=text, status=4)
