"""The only way to skip a test: for something that the machine lacks. conftest.py turns any other
skip into a failure."""

import pytest

SKIP_PREFIX = "this machine lacks "


def require(available, what: str) -> None:
    """`available` must not depend on how Queen behaves."""
    __tracebackhide__ = True
    if not available:
        pytest.skip(SKIP_PREFIX + what)
