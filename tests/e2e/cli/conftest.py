import pathlib
import tempfile
import uuid

import pytest

from ctl_runner import Ctl
from harness import Broker


@pytest.fixture(scope="session")
def shared_broker():
    with tempfile.TemporaryDirectory(prefix="queen-e2e-") as directory:
        broker = Broker(pathlib.Path(directory) / "data")
        try:
            yield broker.start()
        finally:
            broker.close()


@pytest.fixture
def node(shared_broker):
    """One broker for all tests, which therefore use names of their own. It must understand all that queenctl sends."""
    yield shared_broker
    assert "request_input_ignored" not in shared_broker.log()


@pytest.fixture
def ctl(node) -> Ctl:
    return Ctl(node.url(""))


@pytest.fixture
def queue() -> str:
    return f"q-{uuid.uuid4().hex[:12]}"
