import gc
import os
import pathlib
import tempfile
import shutil

import pytest

from follower import new_broker
from harness import Broker, Bucket

# All servers of the tests are local, whatever proxy the environment names.
os.environ["no_proxy"] = "127.0.0.1,localhost"


def has_capacity(directory: str) -> bool:
    """Whether the directory can hold the data of all workers, core files and a shared library included."""
    return (os.access(directory, os.W_OK) and not os.statvfs(directory).f_flag & os.ST_NOEXEC
            and shutil.disk_usage(directory).free >= 4 << 30)


# A busy disk can delay a sync for longer than the one-second leases and lifetimes that many tests use, so temporary files
# go to RAM where possible. Tests marked `on_disk` keep the ordinary temporary directory.
DISK_DIRECTORY = tempfile.gettempdir()
if has_capacity("/dev/shm"):
    tempfile.tempdir = "/dev/shm"


def pytest_collection_modifyitems(config, items):
    """With pytest-xdist, long tests and groups start first, so that no worker is left with one at the end."""
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: (not item.get_closest_marker("xdist_group"), not item.get_closest_marker("long")))


def pytest_collection_finish():
    """The imported modules and collected tests live until the end, so the garbage collector need not examine them again."""
    gc.freeze()


@pytest.fixture
def work(request):
    """A temporary directory for one test."""
    parent = DISK_DIRECTORY if request.node.get_closest_marker("on_disk") else None
    path = pathlib.Path(tempfile.mkdtemp(prefix="queen-e2e-", dir=parent))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def make_broker(work):
    made: list[Broker] = []

    def make(name: str = "data", **settings: str) -> Broker:
        broker = new_broker(work / name, **settings)
        made.append(broker)
        return broker

    yield make
    for broker in made:
        broker.close()


@pytest.fixture
def broker(make_broker):
    return make_broker().start()


@pytest.fixture(scope="session")
def bucket_servers():
    """The S3 servers of the session by kind, each started when a test first asks for it."""
    running: dict[str, Bucket] = {}

    def server(kind: str) -> Bucket:
        if kind not in running:
            running[kind] = Bucket(kind=kind)
        return running[kind]

    yield server
    for bucket in running.values():
        bucket.close()


@pytest.fixture
def bucket(bucket_servers, request):
    """An empty bucket. The server is MinIO unless the test is parametrized with another, as by `s3_servers.on_both`."""
    with bucket_servers(getattr(request, "param", "minio")).new_bucket() as made:
        yield made


@pytest.fixture(scope="module")
def module_bucket(bucket_servers):
    """A bucket on MinIO that the tests of one file share."""
    with bucket_servers("minio").new_bucket() as made:
        yield made
