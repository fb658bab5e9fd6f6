"""Builds the manual's site into bin/site/html. It fails if a link or an anchor leads nowhere, or
if a page would load anything from another host.

The site has the layout of the repository, so relative links stay as they are. It holds docs/, the
README, and the other pages that the manual's index lists. A link to any other file of the
repository leads to that file on GitHub.
"""

import json
import os
import posixpath
import re
import shutil
import subprocess
import sys
from pathlib import Path

import navigation
import pages

REPOSITORY = Path(__file__).resolve().parent.parent
SOURCE_URL = os.environ.get("SITE_SOURCE_URL", "https://github.com/postrider/postrider/blob/main")
# These pages name many features, so their hits would push the features' own pages down.
UNSEARCHED = ("CHANGELOG.md", "docs/internals/")
NO_SEARCH = "---\nsearch:\n  exclude: true\n---\n"
# The address of a script, a style sheet, an image or a frame that begins with a host.
FOREIGN = re.compile(
    r"""<(?!a\s|link rel="canonical")\w+\s[^>]*?\b(?:src|href)=["']?((?:https?:)?//[^"'\s>]+)"""
)


class Site:
    """The files of the site, by their paths in the repository."""

    def __init__(self, repository: Path) -> None:
        self.repository = repository
        self.menu = navigation.read_index(self.read(navigation.INDEX))
        for overview in self.menu.overviews():
            navigation.add_listed(overview, self.read(overview.page or ""))
        listed = {entry.page for entry in self.menu.walk() if entry.page}
        manual = {
            path.relative_to(repository).as_posix()
            for path in (repository / "docs").rglob("[!.]*")
            if path.is_file()
        }
        self.files = listed | manual
        for name in sorted(manual - listed):
            if name.endswith(".md"):
                navigation.place(self.menu, name, self.read(name))

    def read(self, page: str) -> str:
        """Returns a page's text. A folder without a README.md gets a list of its pages, as on GitHub."""
        path = self.repository / page
        if path.exists() or path.name != "README.md" or not path.parent.is_dir():
            return path.read_text(encoding="utf-8")
        heading = next(entry.title for entry in self.menu.walk() if entry.page == page)
        items = [
            f"- [{navigation.title(other.name, other.read_text(encoding='utf-8'))}]({other.name})\n"
            for other in sorted(path.parent.glob("*.md"))
        ]
        return f"# {heading}\n\n{''.join(items)}"

    def locate(self, target: str) -> str:
        """Returns where a link leads. A missing target stays, so that the generator reports it."""
        for name in target, posixpath.normpath(f"{target}/README.md"):
            if name in self.files:
                return name
        return f"{SOURCE_URL}/{target}" if (self.repository / target).exists() else target

    def write(self, folder: Path) -> None:
        """Writes the generator's input."""
        own = Path(__file__).parent
        shutil.copytree(own / "assets", folder / "pages/assets")
        for name in self.files:
            copy = folder / "pages" / name
            copy.parent.mkdir(parents=True, exist_ok=True)
            if name.endswith(".md"):
                text = pages.adapt(name, self.read(name), self.locate)
                front_matter = NO_SEARCH if name.startswith(UNSEARCHED) else ""
                copy.write_text(front_matter + text, encoding="utf-8")
            else:
                shutil.copyfile(self.repository / name, copy)
        settings = (own / "mkdocs.yml").read_text(encoding="utf-8")
        nav = json.dumps([section.setting() for section in self.menu.children])
        (folder / "mkdocs.yml").write_text(f"{settings}nav: {nav}\n", encoding="utf-8")


def build(repository: Path) -> list[str]:
    """Builds the site of a repository, and returns its faults."""
    folder = repository / "bin/site"
    shutil.rmtree(folder, ignore_errors=True)
    Site(repository).write(folder)
    command = [sys.executable, "-m", "zensical", "build", "--strict"]
    generator = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if generator.returncode != 0:
        return [generator.stdout + generator.stderr]
    return [
        f"{page.relative_to(folder)} loads {url} from another host"
        for page in sorted(folder.glob("html/**/*.html"))
        for url in FOREIGN.findall(page.read_text(encoding="utf-8"))
    ]


if __name__ == "__main__":
    if faults := build(REPOSITORY):
        sys.exit("\n".join(faults))
    print("site: built bin/site/html")
