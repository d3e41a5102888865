import collections
import contextlib
import gc
import os
import pathlib
import shutil
import tempfile

import pytest

import waiting
from follower import new_broker
from harness import Broker, Bucket
from lake_directory import LakeDirectory
from ports import free_port
from receiver import Receiver
from requirements import SKIP_PREFIX
from s3_servers import UNCONDITIONAL_KINDS, without_conditional_writes
from schema_registry import SchemaRegistry
from stopped_clock import StoppedClock, build_clock_library

# All servers of the tests are local, whatever proxy the environment names.
os.environ["no_proxy"] = "127.0.0.1,localhost"


def has_capacity(directory: str) -> bool:
    """Whether the directory can hold the data of all workers, core files and a shared library included."""
    return (
        os.access(directory, os.W_OK)
        and not os.statvfs(directory).f_flag & os.ST_NOEXEC
        and shutil.disk_usage(directory).free >= 4 << 30
    )


# A busy disk can delay a sync for longer than an election timeout, so temporary files go to RAM where possible.
# Tests marked `on_disk` keep the ordinary temporary directory.
DISK_DIRECTORY = tempfile.gettempdir()
if has_capacity("/dev/shm"):
    tempfile.tempdir = "/dev/shm"


def pytest_itemcollected(item):
    if item.get_closest_marker("shares_broker"):
        item.add_marker(pytest.mark.xdist_group(item.originalname))


def mark_unsampled_cases(items):
    """The sample is evenly spaced and includes the last case, so it takes the diagonal of two parameters."""
    cases_by_test = collections.defaultdict(list)
    for item in items:
        if item.get_closest_marker("sample") and not item.get_closest_marker("full"):
            cases_by_test[item.path, item.originalname].append(item)
    for cases in cases_by_test.values():
        [count] = cases[0].get_closest_marker("sample").args
        sampled = {step * (len(cases) - 1) // max(count - 1, 1) for step in range(count)}
        for position, item in enumerate(reversed(cases)):
            if position not in sampled:
                item.add_marker(pytest.mark.full)


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(config, items):
    """With pytest-xdist, long tests and groups start first, so that no worker is left with one at the end."""
    mark_unsampled_cases(items)
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: (not item.get_closest_marker("xdist_group"), not item.get_closest_marker("long")))


def pytest_collection_finish():
    """The imported modules and collected tests live until the end, so the garbage collector need not
    examine them again."""
    gc.freeze()


def pytest_runtest_setup(item):
    waiting.runs_alone = item.get_closest_marker("serial") is not None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """A test that skips because of what it observed could hide the fault that it looks for."""
    report = yield
    if report.skipped and SKIP_PREFIX not in str(report.longrepr):
        report.outcome, report.longrepr = "failed", f"only requirements.require() may skip a test: {report.longrepr}"
    return report


@pytest.fixture
def work(request):
    """A temporary directory for one test."""
    parent = DISK_DIRECTORY if request.node.get_closest_marker("on_disk") else None
    path = pathlib.Path(tempfile.mkdtemp(prefix="queen-e2e-", dir=parent))
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture(scope="session")
def clock_library(tmp_path_factory):
    return build_clock_library(tmp_path_factory.mktemp("clock"))


@pytest.fixture
def clock(clock_library, work):
    """Stops the clock of the test's `broker` and of those from `make_broker`, so that nothing expires
    until `clock.advance()`."""
    return StoppedClock(clock_library, work / "clock")


@pytest.fixture
def make_broker(work, request):
    clock_settings = request.getfixturevalue("clock").settings if "clock" in request.fixturenames else {}
    made: list[Broker] = []

    def make(name: str = "data", **settings: str) -> Broker:
        broker = new_broker(work / name, **clock_settings, **settings)
        made.append(broker)
        return broker

    yield make
    for broker in made:
        broker.close()


@pytest.fixture(scope="module")
def shared_brokers(tmp_path_factory):
    """A broker for each test function that asks. Starting one takes ten times as long as a short case."""
    running: dict[str, Broker] = {}

    def broker_of(test: str) -> Broker:
        if test not in running:
            running[test] = new_broker(tmp_path_factory.mktemp("shared") / "data")
            running[test].start()
        return running[test]

    yield broker_of
    for broker in running.values():
        broker.close()
        shutil.rmtree(broker.directory.parent)


@pytest.fixture
def broker(make_broker, shared_brokers, request):
    if request.node.get_closest_marker("shares_broker"):
        return shared_brokers(request.node.originalname)
    return make_broker().start()


@pytest.fixture
def registry():
    with SchemaRegistry(free_port()) as made:
        yield made


@pytest.fixture
def receiver():
    """A running endpoint for HTTP delivery."""
    with contextlib.closing(Receiver().start()) as made:
        yield made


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
    kind = getattr(request, "param", "minio")
    if kind == "directory":
        yield LakeDirectory(request.getfixturevalue("work") / "lake")
    elif kind in UNCONDITIONAL_KINDS:
        with bucket_servers("minio").new_bucket() as made, without_conditional_writes(made, kind) as proxied:
            yield proxied
    else:
        with bucket_servers(kind).new_bucket() as made:
            yield made


@pytest.fixture(scope="module")
def module_bucket(bucket_servers):
    """A bucket on MinIO that the tests of one file share."""
    with bucket_servers("minio").new_bucket() as made:
        yield made
