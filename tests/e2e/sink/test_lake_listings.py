"""A listing proves something only if it has finished."""

import shutil

import pytest

from erasures import erase, populate, wait_erasure
from queue_ops import push_ids
from s3_proxy import EMPTY_PAGE, EmptyPages, FakeResponse, Proxy
from sink_settings import settings_through
from test_erasure import objects_of, wait_rows
from test_lake_maintenance import MAINTAINED
from test_lake_verify import ctl

pytestmark = pytest.mark.xdist_group("readers")


@pytest.fixture
def proxy(bucket):
    made = Proxy(bucket.server_info["endpoint"]).start()
    yield made
    made.stop()


def empty_pages(bucket) -> EmptyPages:
    return EmptyPages(bucket.server_info["accessKey"], bucket.server_info["secretKey"])


def stalled_listing(path: str) -> FakeResponse:
    """Makes one listing return the same empty page twice."""
    return FakeResponse("GET", f"list-type=2.*{path}", 2, 200, [], (EMPTY_PAGE % "same").encode())


@pytest.fixture
def emptied(make_broker, bucket, proxy):
    """A stopped broker without its data directory. The lake has an object of it, which only a listing finds."""
    broker = make_broker(**settings_through(bucket, proxy, "orders"))
    push_ids(broker.start(), "orders", "old")
    broker.wait_sink("orders", lambda row: row["k"] == 1)
    assert broker.terminate() == 0
    [manifest] = [key for key in bucket.keys() if "/windows/" in key]
    bucket.client.delete_object(Bucket=bucket.name, Key=manifest)
    shutil.rmtree(broker.directory)
    return broker


def first_outcome(broker) -> dict:
    push_ids(broker.start(), "orders", "new")
    return broker.wait_sink("orders", lambda row: row["lastError"] or row["k"] > 0)


def test_a_lake_that_is_ahead_is_found_behind_empty_pages(emptied, bucket, proxy):
    before = bucket.objects()
    proxy.inject(empty_pages(bucket))
    assert "the bucket is ahead" in str(first_outcome(emptied)["lastError"])
    assert bucket.objects() == before


def test_a_listing_that_does_not_advance_is_repeated(emptied, bucket, proxy):
    before = bucket.objects()
    proxy.inject(stalled_listing("queue="))
    push_ids(emptied.start(), "orders", "new")
    assert (
        "the bucket is ahead"
        in emptied.wait_sink("orders", lambda row: row["state"] == "failed")["lastError"]["message"]
    )
    assert "does not advance" in emptied.log()
    assert bucket.objects() == before


@pytest.mark.full
def test_an_erasure_deletes_the_objects_behind_empty_pages(make_broker, bucket, proxy, work):
    proxy.inject(empty_pages(bucket))
    broker = make_broker(**{**bucket.settings("orders", **MAINTAINED), "QUEEN_S3_ENDPOINT": proxy.endpoint}).start()
    populate(broker, "cust-7")
    wait_rows(broker, 3)
    erase(broker, "cust-7")
    assert wait_erasure(broker, "cust-7")["lake"]["state"] == "erased"
    assert objects_of(bucket, "cust-7", work) == []


def test_the_lake_tools_read_behind_empty_pages(make_broker, bucket, proxy):
    broker = make_broker(**settings_through(bucket, proxy, "orders")).start()
    push_ids(broker, "orders", "behind-empty-pages")
    broker.wait_sink("orders", lambda row: row["k"] == 1)
    proxy.inject(empty_pages(bucket))
    done = ctl(bucket, "cat", "orders", "--endpoint", proxy.endpoint)
    assert "behind-empty-pages" in done.stdout, done.stderr
