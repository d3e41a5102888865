import os
import pathlib
import subprocess
import tempfile

import pytest

from harness import BINARY, ROOT
from requirements import require

DEBIAN_ROOT = ROOT / ".toolchain/debian-root"


@pytest.fixture(scope="session")
def release():
    """The directory that scripts/package writes. To test files that exist already, name theirs in QUEEN_PACKAGE_DIR."""
    if given := os.environ.get("QUEEN_PACKAGE_DIR"):
        yield pathlib.Path(given).absolute()
        return
    with tempfile.TemporaryDirectory(prefix="queen-package-") as directory:
        subprocess.run(
            [ROOT / "scripts/package", "--image", "--programs", BINARY.parent, "--output", directory], check=True
        )
        yield pathlib.Path(directory)


@pytest.fixture
def privileged():
    require(
        subprocess.call(["unshare", "--mount", "--net", "true"]) == 0, "root, with the privilege to create namespaces"
    )


@pytest.fixture
def debian_root(privileged, work):
    require(DEBIAN_ROOT.exists(), "the Debian root that scripts/setup full creates as root")
    subprocess.run(["cp", "--archive", DEBIAN_ROOT, work / "root"], check=True)
    return work / "root"


@pytest.fixture
def private_network(privileged):
    """Moves the test and what it starts into an empty network namespace, where the documented ports are free and
    firewall rules affect nothing else. Other threads do not move, so the test must not use a library that keeps a pool
    of them, such as PyArrow."""
    with open("/proc/thread-self/ns/net") as original:
        os.unshare(os.CLONE_NEWNET)
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            os.setns(original)
