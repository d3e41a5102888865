import pytest

from browser import CHROMIUM, NO_CHROMIUM, Dashboard, chromium
from requirements import require


@pytest.fixture(scope="module")
def browser():
    """Playwright runs an event loop in this thread, so it must end before tests that use asyncio begin."""
    require(CHROMIUM, f"a browser: {NO_CHROMIUM}")
    with chromium() as running:
        yield running


@pytest.fixture
def visit(browser):
    """Opens tabs. An unexpected fault in any of them fails the test."""
    tabs: list[Dashboard] = []

    def open_tab(url: str, **options) -> Dashboard:
        tabs.append(Dashboard(browser, url, **options))
        return tabs[-1]

    yield open_tab
    faults = [fault for tab in tabs for fault in tab.unexpected_faults()]
    for tab in tabs:
        tab.close()
    assert faults == []
