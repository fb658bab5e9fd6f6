"""Derives the site's navigation from the manual's index, docs/README.md.

Each "##" heading of the index is a section, each "###" heading a group within it, and each list
item that begins with a link a page. If that page is the README.md of a folder in docs, the pages
that it lists in the same way go below it. A page that is listed nowhere still gets a place:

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

    def overviews(self) -> list[Entry]:
        """Returns the entries whose page is the README.md of a folder in docs."""
        return [e for e in self.walk() if re.fullmatch(r"docs/.+/README\.md", e.page or "")]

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
        elif item := read_item(line, "docs"):
            group.children.append(item)
    return root


def read_item(line: str, folder: str) -> Entry | None:
    """Returns the page of a list item that begins with a link, on a page of the folder."""
    link = re.match(r"- \[(.+?)\]\(([^)#:]+)\)", line)
    if not link:
        return None
    page = posixpath.normpath(posixpath.join(folder, link[2]))
    return Entry(plain(link[1]), page if page.endswith(".md") else f"{page}/README.md")


def add_listed(overview: Entry, text: str) -> None:
    """Adds the pages that the text of a folder's README.md lists."""
    folder = posixpath.dirname(overview.page or "")
    overview.children += [item for line in text.splitlines() if (item := read_item(line, folder))]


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
