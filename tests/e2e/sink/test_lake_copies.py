"""`queenctl lake` on a copy of a lake under another prefix, in another bucket or in a directory."""

import json
import subprocess

import pytest

from erasures import erase
from harness import QUEENCTL
from lake_directory import LakeDirectory
from queue_ops import push_ids
from s3_proxy import Proxy
from test_erasure import wait_rows
from test_lake_maintenance import MAINTAINED, PLAIN, commit, wait_idle
from test_lake_restore import stored
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")


def copy(objects: dict[str, bytes], store, prefix: str) -> None:
    for original, body in objects.items():
        key = f"{prefix}/{original.split('/', 1)[1]}"
        if isinstance(store, LakeDirectory):
            (store.path / key).parent.mkdir(parents=True, exist_ok=True)
            (store.path / key).write_bytes(body)
        else:
            store.client.put_object(Bucket=store.name, Key=key, Body=body)


def run(settings: dict[str, str], command: str, *arguments: str, status: int = 0) -> str:
    done = subprocess.run(
        [QUEENCTL, "lake", command, "orders", "--json", *arguments], env=settings, capture_output=True, text=True
    )
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout or done.stderr


def wait_hint(broker, store, rows: int) -> None:
    wait_rows(broker, rows)
    k = broker.get("/api/v1/lake/queues/orders/windows").json()["windows"][0]["k"]
    wait_until(lambda: any(int(store.get(key)[:10]) >= k for key in store.keys() if key.endswith("version-hint.text")))


@pytest.mark.full
@pytest.mark.parametrize(
    "source, target, prefix",
    [
        ("bucket", "bucket", "copy/_queen"),
        ("bucket", "other", "queen"),
        ("bucket", "directory", "queen"),
        ("directory", "bucket", "queen"),
        ("directory", "directory", "copy"),
    ],
)
def test_a_copy_with_an_inventory_and_an_erasure_is_verified_collected_and_restored(
    make_broker, bucket, module_bucket, work, source, target, prefix
):
    stores = {"bucket": bucket, "other": module_bucket, "directory": LakeDirectory(work / "lake")}
    source, target = stores[source], stores[target]
    broker = make_broker(**source.settings("orders", **MAINTAINED)).start()
    commit(broker, range(4))
    wait_idle(broker, source)
    broker.terminate()
    broker.start(QUEEN_S3_MAINTENANCE="false")
    for rows, partition in enumerate(["ada", "bob"], 5):
        push_ids(broker, "orders", partition, partition=partition)
        wait_hint(broker, source, rows)
    erase(broker, "ada")  # without maintenance, the row stays in its file
    wait_until(lambda: any("/erasures/" in key for key in source.keys()))
    broker.terminate()
    original = source.objects()
    copy(original, target, prefix)

    settings = {**target.settings("orders"), "QUEEN_S3_PREFIX": prefix, "QUEEN_S3_ALIGN": "none"}
    assert json.loads(run(settings, "gc", "--grace", "0s", "--delete"))["files"] > 0
    assert source.objects("queen/") == original
    copy(dict.fromkeys(original, b"damaged"), source, "queen")
    assert json.loads(run(settings, "verify"))["table"]["records"] == 6
    fresh = make_broker("fresh").start()
    assert json.loads(run(settings, "restore", "--server", fresh.url("")))["erased"] == 1
    assert sorted(name for _, name, _ in stored(fresh, "orders")) == ["bob", "t0", "t1", "t2", "t3"]


def test_a_copy_of_two_prefixes_is_never_completed_from_the_original(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **PLAIN)).start()
    commit(broker, range(1))
    broker.terminate()
    commit(broker.start(QUEEN_S3_PREFIX="second"), range(1, 3))
    wait_hint(broker, bucket, 3)
    first, second = bucket.objects("queen/"), bucket.objects("second/")
    proxy = Proxy(bucket.server_info["endpoint"]).start()
    try:
        settings = {**bucket.settings("orders"), "QUEEN_S3_PREFIX": "copy", "QUEEN_S3_ENDPOINT": proxy.endpoint}
        restore = ("restore", "--server", broker.url(""), "--into", "again")
        copy({key: body for key, body in second.items() if "/iceberg/" in key}, bucket, "copy")
        assert "without the queue's windows" in run(settings, "gc", "--grace", "0s", "--delete", status=1)
        copy(second, bucket, "copy")
        assert "window 1 is missing" in run(settings, *restore, status=1)
        copy(first | second, bucket, "copy")
        run(settings, "gc", "--grace", "0s", "--delete")
        assert json.loads(run(settings, "verify", "--url", broker.url("")))["table"]["records"] == 3
        assert json.loads(run(settings, *restore))["restored"] == 3
        assert [request.path for request in proxy.requests if "copy" not in request.path] == []
    finally:
        proxy.stop()
