"""Derives the site's navigation from the manual's index, docs/README.md.

Each "##" heading of the index is a section, each "###" heading a group within it, and each list
item that begins with a link a page. A page that the index does not list still gets a place:

- If the index lists the README.md of its folder, it goes below that page.
- Otherwise it goes under "More", in the section that lists the most pages of its folder.
"""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

INDEX = "docs/README.md"
HOME = "README.md"


@dataclass
class Entry:
    """A page, a heading over other entries, or both."""

    title: str
    page: str | None = None
    children: list[Entry] = field(default_factory=list)

    def walk(self) -> Iterator[Entry]:
        yield self
        for child in self.children:
            yield from child.walk()

    def setting(self) -> dict[str, object]:
        """Returns the entry as an item of the generator's setting "nav"."""
        if not self.children:
            return {self.title: self.page}
        own = [self.page] if self.page else []
        return {self.title: [*own, *(child.setting() for child in self.children)]}


def read_index(text: str) -> Entry:
    """Returns the root of the navigation, with the pages that the index lists."""
    root = section = group = Entry("", children=[Entry("Home", HOME), Entry("Contents", INDEX)])
    for line in text.splitlines():
        if line.startswith("## "):
            section = group = Entry(line.removeprefix("## "))
            root.children.append(section)
        elif line.startswith("### "):
            group = Entry(line.removeprefix("### "))
            section.children.append(group)
        elif link := re.match(r"- \[(.+?)\]\(([^)#:]+)\)", line):
            page = posixpath.normpath(posixpath.join("docs", link[2]))
            if not page.endswith(".md"):
                page += "/README.md"
            group.children.append(Entry(plain(link[1]), page))
    return root


def place(root: Entry, page: str, text: str) -> None:
    """Adds a page that the index does not list."""
    folder = posixpath.dirname(page)
    parent = next((e for e in root.walk() if e.page == f"{folder}/README.md" and e.page != INDEX), None)
    if parent is None:

        def neighbors(section: Entry) -> int:
            return sum(posixpath.dirname(e.page or "") == folder for e in section.walk())

        section = max((e for e in root.children if e.page is None), key=neighbors)
        if not section.children or section.children[-1].title != "More":
            section.children.append(Entry("More"))
        parent = section.children[-1]
    parent.children.append(Entry(title(page, text), page))


def title(page: str, text: str) -> str:
    heading = re.search(r"^# (.+)", text, re.MULTILINE)
    return plain(heading[1]) if heading else posixpath.basename(page).removesuffix(".md")


def plain(markdown: str) -> str:
    return markdown.replace("`", "")
