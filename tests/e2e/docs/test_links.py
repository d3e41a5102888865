"""Checks that relative links, anchors and source paths in the Markdown files resolve."""

import pathlib
import re

from harness import ROOT

PAGES = sorted(
    [
        *ROOT.glob("*.md"),
        *(page for top in ("bench", "docs", "examples", "src", "tests") for page in (ROOT / top).rglob("*.md")),
    ]
)


def prose(page: pathlib.Path) -> str:
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.M | re.S)


def anchors(page: pathlib.Path) -> set[str]:
    """Returns the anchors that GitHub generates for the page's headings."""
    return {
        re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in re.findall(r"^#+ (.*)", prose(page), re.M)
    }


def expand_braces(pattern: str) -> list[str]:
    match = re.fullmatch(r"(.*?)\{(.*?)\}(.*)", pattern)
    if not match:
        return [pattern]
    return [match[1] + choice + rest for choice in match[2].split(",") for rest in expand_braces(match[3])]


def test_relative_links_and_anchors_resolve():
    broken = []
    for page in PAGES:
        for link in re.findall(r"\]\(([^):\s]+)\)", prose(page)):
            path, _, anchor = link.partition("#")
            target = page.parent / path if path else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                broken.append(f"{page.relative_to(ROOT)}: {link}")
    assert not broken, "\n".join(broken)


def test_source_paths_exist():
    """A path is relative to the repository root or to the page, and may contain `*` and `{a,b}`."""
    missing = []
    for page in PAGES:
        for pattern in re.findall(r"`((?:bench|cmake|docs|scripts|src|tests)/[\w./*{},-]+)[` ]", prose(page)):
            for path in expand_braces(pattern):
                if not any(ROOT.glob(path)) and not any(page.parent.glob(path)):
                    missing.append(f"{page.relative_to(ROOT)}: {path}")
    assert not missing, "\n".join(missing)
