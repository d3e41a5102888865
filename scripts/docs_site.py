"""Builds the documentation site: docs_site.py DOCS OUTPUT

The pages are plain Markdown, which reads well in a repository browser and in the release archive. Zensical gets a copy
with tabs, a navigation, and the repository's files that the pages link to, so the site needs no code host."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap

import yaml

OUTSIDE = "repository/"  # the site's folder for files that are not in docs/
ASSETS = (".css", ".png", ".svg")
# Code is matched first, so that nothing in it is taken for a link.
LINK = re.compile(r"^```.*?^```$|`[^`\n]*`|(?<=\]\()(?P<path>[^):#\s]+)(?=[)#])", re.M | re.S)
TWO_LANGUAGES = re.compile(r"^(```bash\n(?:(?!```).*\n)*```\n)\n(```python\n(?:(?!```).*\n)*```\n)", re.M)


def with_tabs(markdown: str) -> str:
    """Shows a step in two languages as tabs, and removes the labels by which tests find a code block."""

    def tabs(match: re.Match) -> str:
        return "".join(
            f'=== "{title}"\n\n{textwrap.indent(code, "    ")}\n'
            for title, code in zip(("curl", "Python"), match.groups())
        )

    return TWO_LANGUAGES.sub(tabs, re.sub(r"^(```\w+) .+", r"\1", markdown, flags=re.M))


def linked_file(page: pathlib.Path, link: str) -> pathlib.Path:
    target = (page.parent / link).resolve()
    if target.is_dir():
        target /= "README.md"
    if not target.is_file():
        sys.exit(f"docs: {page} links to {target}, which does not exist")
    return target


class Pages:
    """The copy of `docs` in `directory`."""

    def __init__(self, docs: pathlib.Path, directory: pathlib.Path):
        self.docs, self.directory = docs, directory

    def add(self, source: pathlib.Path) -> str:
        """Copies a file and those that it links to, and returns its path in the site. Source code becomes a listing."""
        name = source.relative_to(self.docs.parent)
        path = (
            str(source.relative_to(self.docs))
            if source.is_relative_to(self.docs)
            else f"{OUTSIDE}{name}".replace("/.", "/")
        )
        is_code = source.suffix not in (".md", *ASSETS)
        copy = self.directory / (f"{path}.md" if is_code else path)

        def relink(match: re.Match) -> str:
            return (
                os.path.relpath(self.directory / self.add(linked_file(source, match["path"])), copy.parent)
                if match["path"]
                else match[0]
            )

        if not copy.exists():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, copy)
            if is_code:
                copy.write_text(f"# {name}\n\n````{source.suffix[1:]}\n{source.read_text()}\n````\n")
            elif source.suffix == ".md":
                copy.write_text(with_tabs(LINK.sub(relink, source.read_text())))
        return str(copy.relative_to(self.directory))

    def navigation(self) -> list:
        """The headings of README.md are the sections, and its list items the pages. The README of a folder of
        docs/ brings its folder."""
        index = self.docs / "README.md"
        levels, unlisted = [[{"Home": self.add(index)}]], set(self.docs.rglob("*.md")) - {index}

        for hashes, heading, title, link in re.findall(r"^(##+) (.+)|^- \[(.+?)\]\((.+?)\)", index.read_text(), re.M):
            if heading:
                levels[len(hashes) - 1 :] = [[]]
                levels[-2].append({heading: levels[-1]})
                continue

            page = linked_file(index, link)
            folder = (
                sorted(page.parent.glob("*.md")) if page.name == "README.md" and page.is_relative_to(self.docs) else []
            )
            levels[-1].append({title: [*map(self.add, folder)] or self.add(page)})
            unlisted -= {page, *folder}

        if unlisted:
            sys.exit(f"docs: {index} does not list {', '.join(map(str, sorted(unlisted)))}")
        return levels[0]


def main(docs: pathlib.Path, output: pathlib.Path) -> None:
    config = yaml.safe_load((docs / "site.yml").read_text())
    with tempfile.TemporaryDirectory(prefix="queen-docs-") as project:
        pages = Pages(docs, pathlib.Path(project, "docs"))
        pages.add(docs / "site.css")
        pages.add(docs.parent / config["theme"]["logo"].removeprefix(OUTSIDE))
        pathlib.Path(project, "mkdocs.yml").write_text(yaml.safe_dump({**config, "nav": pages.navigation()}))
        if subprocess.call(["zensical", "build", "--strict"], cwd=project) != 0:
            sys.exit("docs: Zensical failed; see its messages above")
        shutil.copytree(pathlib.Path(project, "site"), output, dirs_exist_ok=True)


if __name__ == "__main__":
    main(*(pathlib.Path(argument).resolve() for argument in sys.argv[1:]))
