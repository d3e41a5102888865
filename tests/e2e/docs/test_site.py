"""Builds the documentation site, and uses it in a browser."""

import functools
import http.server
import re
import shutil
import subprocess
import sys
import threading

import pytest
from playwright.sync_api import expect

from browser import CHROMIUM, Dashboard, chromium
from harness import ROOT
from requirements import require

pytestmark = pytest.mark.xdist_group("site")


def build(root, site) -> subprocess.CompletedProcess:
    return subprocess.run(
        [sys.executable, ROOT / "scripts/docs_site.py", root / "docs", site], capture_output=True, text=True
    )


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    done = build(ROOT, directory)
    assert done.returncode == 0, done.stdout + done.stderr
    return directory


def test_every_list_table_and_code_block_is_rendered(site):
    """Zensical needs blank lines and indentation where a repository browser does not."""
    pages = {
        str(page.relative_to(site)): re.sub(r"<code.*?</code>", "", page.read_text(), flags=re.S)
        for page in site.rglob("*.html")
    }
    assert "repository/SECURITY.html" in pages
    assert not [
        (name, line)
        for name, html in pages.items()
        for line in re.findall(r"^(?:<p>| *)(?:- |1\. |\||```|=== ).*", html, re.M)
    ]


@pytest.mark.full
@pytest.mark.parametrize(
    "index,culprit",
    [
        ("- [Page](page.md), [link](no-page.md)", "no-page.md"),
        ("- [Page](page.md), [link](page.md#no-anchor)", "anchor does not exist"),
        ("Only a [link](page.md)", "does not list"),
    ],
)
def test_a_broken_link_or_an_unlisted_page_fails_the_build(work, index, culprit):
    shutil.copytree(ROOT / "docs", work / "docs", ignore=shutil.ignore_patterns("*.md"))
    (work / "web").symlink_to(ROOT / "web")
    (work / "docs/README.md").write_text(index)
    (work / "docs/page.md").write_text("# Page")
    done = build(work, work / "site")
    assert done.returncode != 0
    assert culprit in done.stdout + done.stderr


@pytest.fixture
def visitor(site):
    require(CHROMIUM, "Chromium")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)
    with chromium() as browser, http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield Dashboard(browser, f"http://127.0.0.1:{server.server_port}/")
        server.shutdown()


@pytest.mark.full
def test_a_visitor_searches_and_keeps_a_language_without_requests_to_other_hosts(visitor):
    page = visitor.page
    page.goto(f"{visitor.url}getting-started.html")
    page.locator(".tabbed-labels").get_by_text("Python").first.click()
    page.get_by_role("button", name="Search").first.click()
    page.get_by_placeholder("Search").fill("semaphores")
    page.locator("a[href*='guides/kv.html'][href$='#semaphores']").first.click()
    expect(visitor.main.locator("pre", has_text='queen.locks.acquire("gpu"')).to_be_visible()
    expect(visitor.main.locator("pre", has_text='"name":"gpu"')).to_be_hidden()
    assert not visitor.faults


@pytest.mark.full
def test_a_search_for_a_full_disk_leads_to_the_runbook(visitor):
    page = visitor.page
    page.goto(visitor.url)
    page.get_by_role("button", name="Search").first.click()
    page.get_by_placeholder("Search").fill("disk full")
    results = page.get_by_role("option")
    results.first.wait_for(timeout=60_000)
    headings = results.get_by_role("heading").all_inner_texts()
    assert "QueenDiskFull" in headings[:3], "\n".join(headings)
