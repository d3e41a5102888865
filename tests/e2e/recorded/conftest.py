import difflib
import os
import pathlib

import pytest

from harness import Broker
from recording import RecordedClient, Recording

RESPONSES = pathlib.Path(__file__).parent / "responses"


@pytest.fixture
def recording(work):
    made = Recording()
    made.alias(str(work), "directory")
    return made


@pytest.fixture
def make_api(recording, work):
    """Starts a single node with an empty data directory, so that offsets and partition ids are
    the same in every run."""
    brokers: list[Broker] = []

    def make(**settings: str) -> RecordedClient:
        brokers.append(Broker(work / f"data{len(brokers)}", **settings))
        return RecordedClient(recording, brokers[-1].start())

    yield make
    for broker in brokers:
        broker.close()


@pytest.fixture
def api(make_api):
    return make_api()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Compares here and not in the fixture, where a difference would be reported as an error of the teardown."""
    yield
    path = RESPONSES / f"{item.path.stem.removeprefix('test_recorded_')}.{item.name.removeprefix('test_')}.txt"
    actual = item.funcargs["recording"].text()
    if os.environ.get("QUEEN_RECORD"):
        RESPONSES.mkdir(exist_ok=True)
        path.write_text(actual)
    elif actual != path.read_text():
        diff = difflib.unified_diff(
            path.read_text().split("\n"), actual.split("\n"), path.name, "actual", n=1, lineterm=""
        )
        pytest.fail("\n".join(diff) + "\nIf the change is intended, run this test with QUEEN_RECORD=1.", pytrace=False)
