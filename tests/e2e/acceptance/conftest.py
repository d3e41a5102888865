import pathlib
import re
import shutil
import tempfile
import uuid

import pytest

from follower import new_broker


@pytest.fixture(scope="module")
def module_broker(request):
    """One broker shared by the tests of a module, configured by the module's `SETTINGS`."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix="queen-acceptance-"))
    broker = new_broker(directory / "data", **getattr(request.module, "SETTINGS", {}))
    try:
        yield broker.start()
    finally:
        broker.close()
        shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def broker(request, make_broker):
    """The module's broker, or a new one for a test that controls the clock."""
    if "clock" in request.fixturenames:
        return make_broker(**getattr(request.module, "SETTINGS", {})).start()
    return request.getfixturevalue("module_broker")


@pytest.fixture
def queue(request):
    """A unique queue name. It contains no dot, so no task label is derived from it."""
    return re.sub(r"\W+", "-", request.node.name)[:80] + "-" + uuid.uuid4().hex[:8]


@pytest.fixture
def other(queue):
    """A second unique queue name."""
    return f"other-{queue}"
