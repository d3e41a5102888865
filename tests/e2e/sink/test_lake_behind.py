"""A lake that was replaced by an older copy of itself."""

import shutil

import pytest

from backups import queenctl
from iceberg_readers import ICEBERG
from lake import LakeLocation
from lake_directory import LakeDirectory
from queue_ops import configure, push_ids
from s3_proxy import Fault, Proxy
from sink_settings import FAST
from sink_status import lake_queue_status
from test_erasure import rows, wait_rows
from test_lake_copies import copy
from test_lake_maintenance import MAINTAINED
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.xdist_group("readers")]


@pytest.fixture(params=["bucket", "directory"])
def store(request, work):
    return request.getfixturevalue("bucket") if request.param == "bucket" else LakeDirectory(work / "lake")


def mirror(broker, store, message: str) -> dict[str, bytes]:
    """Runs the broker for one window, and returns the lake."""
    push_ids(broker.start(), "orders", message, partition="ada")
    broker.wait_sink("orders", lambda row: row["records"] == 1)
    assert broker.terminate() == 0
    return store.objects()


def replace(store, objects: dict[str, bytes]) -> None:
    if isinstance(store, LakeDirectory):
        shutil.rmtree(store.path / "queen")
    else:
        store.clear()
    copy(objects, store, "queen")


def wait_behind(broker) -> str:
    message = broker.wait_sink("orders", lambda row: row["state"] == "failed")["lastError"]["message"]
    assert "the lake is behind" in message
    assert lake_queue_status(broker)["healthy"] is False
    return message


@pytest.mark.parametrize("settings", [FAST, ICEBERG], ids=["jsonl", "iceberg"])
def test_the_queue_and_its_retention_wait_for_the_current_lake(make_broker, store, settings):
    broker = make_broker(**store.settings("orders", **settings), RETENTION_INTERVAL="50")
    older, current = mirror(broker, store, "1"), mirror(broker, store, "2")
    replace(store, older)
    push_ids(broker.start(), "orders", "3", partition="ada")
    options = {"retentionEnabled": True, "retentionSeconds": 1, "retentionSinkHold": "default"}
    configure(broker, "orders", **options)
    assert LakeLocation("orders").manifest_key(2) in wait_behind(broker)
    broker.wait_sink("orders", lambda row: row["lagSeconds"] > 2)
    assert broker.terminate() == 0
    assert store.objects() == older

    replace(store, current)
    assert broker.start().wait_sink("orders", lambda row: row["records"] == 1)["recordsLost"] == 0
    if settings is ICEBERG:
        assert rows(broker, "transaction_id") == [("1",), ("2",), ("3",)]


@pytest.mark.parametrize("settings", [ICEBERG, MAINTAINED], ids=["plain", "maintained"])
def test_an_operator_gives_up_the_earlier_windows(make_broker, store, settings):
    broker = make_broker(**store.settings("orders", **settings))
    older, _ = mirror(broker, store, "1"), mirror(broker, store, "2")
    replace(store, older)
    wait_behind(broker.start())
    queenctl("lake", "continue", "orders", "--yes", "--server", broker.url(""))
    broker.wait_sink("orders", lambda row: row["table"] and row["table"]["windowsOmitted"] > 0)
    assert broker.terminate() == 0

    broker.start()
    wait_until(lambda: broker.get("/api/v1/lake").text, lambda text: "the table omits" in text)
    push_ids(broker, "orders", "3", partition="ada")
    broker.wait_sink("orders", lambda row: row["records"] == 1)
    assert ("3",) in rows(broker, "transaction_id")
    queue = wait_until(lambda: lake_queue_status(broker), lambda queue: queue["lossUnknown"])
    assert not queue["healthy"]
    assert queue["contents"]["windowsOmitted"] >= 2
    assert broker.session.delete(broker.url("/api/v1/lake/queues/orders/loss")).json()["lossUnknown"]
    wait_until(lambda: lake_queue_status(broker)["healthy"])


@pytest.mark.parametrize("settings", [FAST, ICEBERG], ids=["jsonl", "iceberg"])
def test_a_running_owner_commits_nothing_in_an_older_copy(make_broker, store, settings):
    broker = make_broker(**store.settings("orders", **settings))
    older, _ = mirror(broker, store, "1"), mirror(broker, store, "2")
    broker.start().wait_sink("orders", lambda row: row["state"] == "filling" and (settings is FAST or row["table"]))
    # Only what the copy lacks is removed, because the owner may be writing its version hint.
    for key in set(store.keys()) - set(older):
        if isinstance(store, LakeDirectory):
            (store.path / key).unlink()
        else:
            store.client.delete_object(Bucket=store.name, Key=key)
    push_ids(broker, "orders", "3", partition="ada")
    assert LakeLocation("orders").manifest_key(2) in wait_behind(broker)
    assert lake_queue_status(broker)["lastWindow"]["k"] == 2

    queenctl("lake", "continue", "orders", "--yes", "--server", broker.url(""))
    broker.wait_sink("orders", lambda row: row["k"] == 3)
    assert lake_queue_status(broker)["lossUnknown"]


def test_a_window_is_written_again_if_a_copy_is_put_back_before_its_manifest(make_broker, bucket, request):
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    request.addfinalizer(proxy.stop)
    broker = make_broker(**{**bucket.settings("orders", **ICEBERG), "QUEEN_S3_ENDPOINT": proxy.endpoint})
    older = mirror(broker, bucket, "1")

    class PutBack(Fault):
        def apply(self, handler, body_length):
            replace(bucket, older)
            handler.respond(*handler.forward(handler.rfile.read(body_length)))

    proxy.inject(PutBack("PUT", "/windows/", 1))
    push_ids(broker.start(), "orders", "2", partition="ada")
    row = broker.wait_sink("orders", lambda row: row["state"] == "failed")
    assert row["k"] == 1
    assert "was removed or replaced" in row["lastError"]["message"]
    assert broker.terminate() == 0
    wait_rows(broker.start(), 2)
    assert rows(broker, "transaction_id") == [("1",), ("2",)]


def test_an_older_copy_elsewhere_stops_the_queue_until_it_is_mirrored_again(make_broker, store, module_bucket, work):
    broker = make_broker(**store.settings("orders", **ICEBERG))
    older, _ = mirror(broker, store, "1"), mirror(broker, store, "2")
    other = (
        LakeDirectory(shutil.copytree(store.path, work / "other"))
        if isinstance(store, LakeDirectory)
        else module_bucket
    )
    replace(other, older)
    moved = other.settings("orders", **ICEBERG)
    wait_behind(broker.start(**moved))
    assert broker.terminate() == 0
    wait_rows(broker.start(**{**moved, "QUEEN_S3_SINK": "again", "QUEEN_S3_PREFIX": "again"}), 2)
