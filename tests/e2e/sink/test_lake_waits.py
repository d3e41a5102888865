"""Under `--lake`, a message reaches its table, even if it leaves its queue first."""

import contextlib
import json

import pytest
from pyiceberg.exceptions import NoSuchTableError

from backups import back_up, queenctl, restore
from cluster import Cluster
from erasures import erase, files_of, marker_of, wait_erasure
from iceberg_readers import PyIceberg, wait_committed
from proxy import start_proxy
from queue_ops import bounds, configure, push, push_ids, queue_names, stored_ids
from sink_settings import FAST
from tenant_sinks import NODE_SETTINGS, sink_body, wait_sink
from test_lake_verify import ctl
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

ORDERS = "/api/v1/resources/queues/orders"
HOLD_ROW = {"op": "getPrefix", "ns": "queen-s3", "prefix": "hold:"}
QUICK = {**FAST, "QUEEN_S3_MAX_WINDOW_MS": "200", "RETENTION_INTERVAL": "100", "QUEEN_RAFT_DURABLE_EVERY_MS": "100"}


@pytest.fixture
def lake(bucket, proxy):
    """The settings of `--lake` in a bucket that `proxy.stop()` takes away."""
    variables = {**bucket.aws_variables(), "AWS_ENDPOINT_URL_S3": proxy.endpoint}
    return {"QUEEN_LAKE_DIR": f"s3://{bucket.name}", **variables, **QUICK}


@pytest.fixture
def cut_off(make_broker, lake, proxy):
    """A broker whose sink has registered, and has yet to reach its bucket."""
    proxy.stop()
    return make_broker(**lake).start()


def delete_orders(node, **params) -> dict:
    response = node.session.delete(node.url(ORDERS), params=params)
    assert response.ok, response.text
    return response.json()


def table_ids(node, bucket, count: int) -> list[str]:
    wait_committed(node, "orders", count)
    rows = PyIceberg(node.url(""), bucket.settings("orders")).rows("orders", ["ts", "offset", "transaction_id"])
    return [row[2] for row in sorted(rows)]


def holds(node) -> list[dict]:
    return node.get("/status").json().get("retentionHolds", [])


def wait_lost(node, count: int) -> None:
    wait_until(lambda: node.sink_row("orders"), lambda row: row and row["recordsLost"] == count, explain=node.log_tail)


def test_retention_waits_for_a_bucket(cut_off, proxy, bucket):
    configure(cut_off, "orders", retentionEnabled=True, completedRetentionSeconds=1)
    push_ids(cut_off, "orders", "a", "b", "c")
    cut_off.ack_all(cut_off.pop("orders", batch=3))
    wait_until(lambda: holds(cut_off) or bounds(cut_off, "orders")[0] == 3)

    proxy.start()

    assert table_ids(cut_off, bucket, 3) == ["a", "b", "c"]
    wait_until(lambda: bounds(cut_off, "orders")[0] == 3)


def test_a_stale_job_is_not_delivered_but_reaches_the_table(cut_off, proxy, bucket):
    configure(cut_off, "orders", maxWaitTimeSeconds=1)
    push_ids(cut_off, "orders", "a", "b")
    wait_until(lambda: bounds(cut_off, "orders")[0] == 2)
    assert cut_off.pop("orders") is None

    proxy.start()

    assert table_ids(cut_off, bucket, 2) == ["a", "b"]
    wait_until(lambda: holds(cut_off) == [])


def test_the_last_message_of_a_deleted_queue_reaches_a_directory(make_broker, work):
    broker = make_broker(QUEEN_LAKE_DIR=str(work / "lake"), **QUICK).start()
    push_ids(broker, "orders", "last")
    delete_orders(broker)
    wait_committed(broker, "orders", 1)
    assert broker.sink_row("orders")["recordsLost"] == 0


def test_the_name_is_free_at_once_and_the_log_waits_across_a_crash(cut_off, proxy, bucket):
    push_ids(cut_off, "orders", "old-1", "old-2")
    assert delete_orders(cut_off)["awaitingLake"] == 2
    assert queue_names(cut_off) == []
    push_ids(cut_off, "orders", "new")
    assert stored_ids(cut_off, "orders") == ["new"]

    cut_off.kill9()
    queenctl("data", "verify", cut_off.directory)
    cut_off.start()
    [hold] = wait_until(lambda: holds(cut_off))
    assert (hold["queue"], hold["sink"], hold["removedMessages"]) == ("orders", "default", 2)
    proxy.start()

    assert table_ids(cut_off, bucket, 3) == ["old-1", "old-2", "new"]
    wait_until(lambda: holds(cut_off) == [])
    assert cut_off.sink_row("orders")["recordsLost"] == 0


def test_a_backup_has_the_messages_that_wait(cut_off, make_broker, lake, proxy, bucket, work):
    push_ids(cut_off, "orders", "a")
    delete_orders(cut_off)
    archive = back_up(cut_off, work / "backup")
    cut_off.kill9()

    restored = make_broker("restored", **lake)
    restore(archive, restored)
    proxy.start()

    assert table_ids(restored.start(), bucket, 1) == ["a"]


@pytest.mark.full
def test_the_wait_survives_the_leader(lake, proxy, bucket, work):
    proxy.stop()
    with contextlib.closing(Cluster(work, **lake)) as cluster:
        leader, follower, _ = cluster.start().roles()
        wait_until(lambda: "hold:default" in follower.post("/api/v1/kv", {"operations": [HOLD_ROW]}).text)
        push_ids(follower, "orders", "a", "b")
        assert delete_orders(follower)["awaitingLake"] == 2
        leader.kill9()
        proxy.start()

        assert table_ids(follower, bucket, 2) == ["a", "b"]


def test_the_wait_ends_at_the_limit_of_the_queue(make_broker, lake, proxy, clock):
    clock.advance(-61)  # the S3 client's timed waits would last longer if the clock ended up ahead
    proxy.stop()
    cut_off = make_broker(**lake).start()
    configure(cut_off, "orders", retentionSinkHoldMaxSeconds=60)
    push_ids(cut_off, "orders", "a", "b")
    delete_orders(cut_off)
    wait_until(lambda: holds(cut_off))

    clock.advance(61)
    wait_until(lambda: holds(cut_off) == [])
    proxy.start()

    wait_lost(cut_off, 2)


@pytest.mark.parametrize("later", [False, True])
def test_force_ends_the_wait(cut_off, proxy, later):
    push_ids(cut_off, "orders", "a", "b")
    if later:
        delete_orders(cut_off)

    out, _ = queenctl("queue", "delete", "orders", "--force", "--yes", "--server", cut_off.url(""))

    assert json.loads(out) == {"deleted": not later, "existed": not later, "queue": "orders", "givenUp": 2}
    proxy.start()
    wait_lost(cut_off, 2)


def test_giving_up_spares_the_queue_that_has_the_name(cut_off, proxy, bucket):
    push_ids(cut_off, "orders", "old")
    delete_orders(cut_off)
    push_ids(cut_off, "orders", "new")

    out, _ = queenctl("lake", "give-up", "orders", "--yes", "--server", cut_off.url(""))

    assert json.loads(out)["givenUp"] == 1
    proxy.start()
    assert table_ids(cut_off, bucket, 1) == ["new"]
    wait_lost(cut_off, 1)


def test_an_erasure_covers_the_messages_that_wait(cut_off, proxy, bucket):
    push(cut_off, "orders", marker_of("cust-7"), partition="cust-7")
    push_ids(cut_off, "orders", "kept", partition="cust-8")
    delete_orders(cut_off)

    assert erase(cut_off, "cust-7")["removed"]["messages"] == 1
    wait_until(lambda: files_of(cut_off, "cust-7") == [])
    proxy.start()

    assert table_ids(cut_off, bucket, 1) == ["kept"]
    wait_erasure(cut_off, "cust-7", lambda erasure: erasure["lake"]["state"] != "pending")
    assert cut_off.sink_row("orders")["recordsLost"] == 0


def test_dropping_the_table_ends_the_wait(cut_off):
    push_ids(cut_off, "orders", "a")
    delete_orders(cut_off)

    queenctl("lake", "drop", "orders", "--yes", "--server", cut_off.url(""))

    assert "awaitingLake" not in delete_orders(cut_off)


def test_a_dropped_table_leaves_no_row_in_a_window_of_the_next_queue(make_broker, lake, bucket):
    broker = make_broker(
        **{**lake, "QUEEN_S3_MAX_WINDOW_MS": "3000", "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "200"}
    ).start()
    push_ids(broker, "orders", "committed")
    wait_committed(broker, "orders", 1)
    push_ids(broker, "orders", "buffered")
    wait_until(lambda: broker.sink_row("orders"), lambda row: row["bufferedBytes"] > 0 or row["records"] == 2)

    delete_orders(broker)
    assert broker.session.delete(broker.url("/api/v1/lake/queues/orders/table")).ok
    push_ids(broker, "orders", "new")

    def ids() -> list[str] | None:
        with contextlib.suppress(NoSuchTableError):
            return [
                row[0]
                for row in PyIceberg(broker.url(""), bucket.settings("orders")).rows("orders", ["transaction_id"])
            ]

    wait_until(ids, lambda found: found == ["new"], interval=0.3)


def test_an_object_of_one_partition_may_have_two_of_that_name(make_broker, lake, proxy, bucket):
    proxy.stop()
    broker = make_broker(**lake, QUEEN_S3_LAYOUT="per-partition").start()
    push_ids(broker, "orders", "a", "b", "c")
    delete_orders(broker)
    push_ids(broker, "orders", "new")
    proxy.start()
    wait_committed(broker, "orders", 4)

    verified = ctl(bucket, "verify", "orders", QUEEN_S3_ALIGN="none")
    assert verified.returncode == 0, verified.stdout + verified.stderr


def test_the_messages_that_wait_count_for_their_tenant(make_broker, bucket, proxy):
    proxy.stop()
    broker = make_broker(**NODE_SETTINGS)
    gateway = start_proxy(broker)
    tenant = gateway.provision("acme")
    gateway.cp_ok("PUT", "/clusters/acme/s3", sink_body(bucket, queues="orders", endpoint=proxy.endpoint))
    wait_sink(broker, "acme", lambda sink: sink["bucket"]["error"])
    configure(tenant, "orders", retentionSinkHold="default")
    push(tenant, "orders", "x" * 100_000)

    def retained_bytes() -> int:
        return gateway.cp_ok("POST", "/activity", {"slugs": ["acme"]})["clusters"][0]["retained_bytes"] or 0

    assert tenant.request("DELETE", ORDERS).json()["awaitingLake"] == 1
    push(tenant, "other", "x" * 100_000)
    wait_until(lambda: retained_bytes() > 200_000)


def test_a_sink_without_the_option_withdraws_the_hold(cut_off, make_broker, bucket):
    cut_off.terminate()
    cut_off.settings = {**bucket.settings("*"), **QUICK, "QUEEN_S3_ENDPOINT": cut_off.settings["AWS_ENDPOINT_URL_S3"]}
    push_ids(cut_off.start(), "orders", "a")
    assert "awaitingLake" not in delete_orders(cut_off)


def test_a_sink_of_all_queues_gets_the_first_messages_of_a_new_one(make_broker, bucket):
    settings = {**bucket.settings("*"), **QUICK}
    del settings["QUEEN_S3_START"]
    broker = make_broker(**settings).start()
    push_ids(broker, "orders", "first", "second")
    wait_committed(broker, "orders", 2)
