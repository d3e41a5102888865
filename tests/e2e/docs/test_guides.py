"""Follows the guides, at once and at a person's speed."""

import contextlib
import shlex
import threading
import time

import pytest

from guides import Reader, steps
from ports import free_port

# Each page has the number of outputs that it shows. These use the node of the tutorial, one after the other.
BOTH_LANGUAGES = {
    "getting-started.md": 6,
    "guides/consuming.md": 7,
    "guides/transactions.md": 3,
    "guides/kv.md": 8,
    "guides/timers.md": 3,
    "guides/ephemeral.md": 3,
    "guides/redrive.md": 1,
    "guides/message-content.md": 2,
}
TOURS = {
    "bash": {
        **BOTH_LANGUAGES,
        "reference/streams.md": 6,
        "guides/controls.md": 5,
        "guides/queenctl.md": 8,
        "guides/pacing.md": 3,
    },
    "python": {**BOTH_LANGUAGES, "guides/streams.md": 1},
}
# These start their own nodes.
OWN_NODE = {
    "guides/encryption.md": 6,
    "guides/securing-a-node.md": 3,
    "operations/verify-a-directory.md": 1,
    "operations/backup.md": 7,
    "guides/least-privilege.md": 5,
    "guides/columns.md": 5,
}
WITH_BUCKET = {
    "guides/onboarding-a-tenant.md": 6,
    "operations/verify-a-lake.md": 4,
    "operations/restore-from-the-lake.md": 4,
}


@pytest.fixture
def language():
    return "bash"


@pytest.fixture(params=[pytest.param(0, id="at_once"), pytest.param(3, id="slowly", marks=pytest.mark.full)])
def reader(request, work, language):
    """Waits that many seconds before each step."""
    with Reader(free_port(), work, language) as made:
        made.pause = lambda: time.sleep(request.param)
        made.use_cluster_ports()
        yield made


@pytest.mark.parametrize("language", TOURS)
def test_the_guides_work_on_the_node_of_the_tutorial(reader, language):
    assert {page: reader.follow(page) for page in TOURS[language]} == TOURS[language]


@pytest.mark.parametrize("page", OWN_NODE)
def test_a_page_with_its_own_node(reader, page):
    assert reader.follow(page) == OWN_NODE[page]


@pytest.mark.sample(2)
@pytest.mark.parametrize("page", WITH_BUCKET)
def test_a_page_with_a_bucket(reader, bucket, page):
    reader.use_bucket(bucket)
    assert reader.follow(page) == WITH_BUCKET[page]


def test_delivery(reader):
    reader.substitutions["8080"] = str(free_port())
    assert reader.follow("guides/delivery.md") == 5


def test_on_call(reader):
    reader.perform(steps("getting-started.md")[0])
    assert reader.follow("operations/on-call.md") == 6


@pytest.mark.full
@pytest.mark.parametrize("placed", [False, True], ids=["plain", "placed"])
def test_running_a_cluster(reader, placed):
    if placed:
        reader.substitutions["QUEEN_RAFT_REPLICATOR=raft"] = r"\g<0> QUEEN_RAFT_REPLICAS=3 QUEEN_RAFT_GROUPS=2"
    assert reader.follow("operations/cluster.md") == 10


@pytest.mark.full
def test_scaling_out(reader):
    assert reader.follow("operations/placement.md") == 1


@contextlib.contextmanager
def ticking(clock):
    """Keeps a stopped clock going. Yields a function that advances it further."""
    stopped, lock = threading.Event(), threading.Lock()

    def advance(seconds: float) -> None:
        with lock:
            clock.advance(seconds)

    def tick() -> None:
        while not stopped.wait(0.05):
            advance(0.05)

    threading.Thread(target=tick).start()
    try:
        yield advance
    finally:
        stopped.set()


@pytest.mark.full
@pytest.mark.parametrize("language", TOURS)
def test_no_lease_or_key_expires_if_each_step_takes_ten_minutes(work, clock, language):
    """Only the broker's clock jumps, so the pages in which a client reads its own are left out."""
    pages = {
        page: count
        for page, count in TOURS[language].items()
        if page not in ("guides/streams.md", "guides/queenctl.md")
    }
    settings = shlex.join(f"{name}={value}" for name, value in clock.settings.items())
    with Reader(free_port(), work, language) as reader, ticking(clock) as advance:
        reader.substitutions["queen --bind"] = f"{settings} queen --bind"
        reader.use_cluster_ports()
        reader.pause = lambda: advance(600)
        assert {page: reader.follow(page) for page in pages} == pages
