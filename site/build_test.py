"""Builds the sites of small repositories with the real generator."""

import tempfile
import unittest
from pathlib import Path

import build

FILES = {
    "README.md": "# Home\n\n[Manual](docs)\n",
    "main.go": "package main\n",
    "deploy/README.md": "# Deploying\n\n## `relay --once`, again\n",
    "docs/README.md": """# Manual

## Guides

- [A guide](guides/a.md): what it is for
- [Deploying](../deploy/README.md)

## Reference

### Servers

- [Brokers](brokers)
""",
    "docs/guides/a.md": """# A

[page](../../deploy/README.md#relay---once-again) [code](../../main.go#L1) `[span](../../main.go)`

1. First

   ```sh
   [block](../../main.go)
   ```

2. Second
""",
    "docs/brokers/kafka.md": "# Kafka\n",
}


class BuildTest(unittest.TestCase):
    def repository(self, more: dict[str, str]) -> Path:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in (FILES | more).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return root

    def test_unlisted_pages_get_a_place(self) -> None:
        site = build.Site(self.repository({"docs/guides/b.md": "# `B`\n", "docs/new/c.md": "No title\n"}))
        guides, reference = (section.setting() for section in site.menu.children[2:])
        assert guides["Guides"] == [
            {"A guide": "docs/guides/a.md"},
            {"Deploying": "deploy/README.md"},
            {"More": [{"B": "docs/guides/b.md"}, {"c": "docs/new/c.md"}]},
        ]
        brokers = ["docs/brokers/README.md", {"Kafka": "docs/brokers/kafka.md"}]
        assert reference["Reference"] == [{"Servers": [{"Brokers": brokers}]}]

    def test_an_overview_takes_the_pages_that_it_lists(self) -> None:
        overview = {"docs/brokers/README.md": "# Brokers\n\n- [Map](../map.md)\n", "docs/map.md": "# A map\n"}
        reference = build.Site(self.repository(overview)).menu.children[3].setting()
        brokers = ["docs/brokers/README.md", {"Map": "docs/map.md"}, {"Kafka": "docs/brokers/kafka.md"}]
        assert reference["Reference"] == [{"Servers": [{"Brokers": brokers}]}]

    def test_a_page_reads_as_on_github(self) -> None:
        root = self.repository({})
        assert build.build(root) == []
        html = (root / "bin/site/html/docs/guides/a/index.html").read_text()
        assert 'href="../../../deploy/#relay---once-again"' in html
        assert html.count(build.SOURCE_URL) == 1
        assert f'href="{build.SOURCE_URL}/main.go#L1"' in html
        assert html.count("<ol") == 1

    def test_the_search_leaves_out_the_changelog_and_the_internals(self) -> None:
        index = FILES["docs/README.md"] + "- [Changelog](../CHANGELOG.md)\n"
        unsearched = dict.fromkeys(["CHANGELOG.md", "docs/internals/a.md"], "# A page\n\nA novelty\n")
        root = self.repository({"docs/README.md": index} | unsearched)
        assert build.build(root) == []
        assert "novelty" in (root / "bin/site/html/CHANGELOG/index.html").read_text()
        searched = (root / "bin/site/html/search.json").read_text()
        assert "Second" in searched
        assert "novelty" not in searched

    def test_broken_links_fail(self) -> None:
        page = "# B\n\n[file](../../none.go) [page](none.md) [anchor](a.md#none)\n"
        (report,) = build.build(self.repository({"docs/guides/b.md": page}))
        assert report.count("does not exist") >= 3, report

    def test_other_hosts_fail(self) -> None:
        page = "# B\n\n[link](https://example.com/) ![image](https://example.com/b.png)\n"
        assert build.build(self.repository({"docs/guides/b.md": page})) == [
            "html/docs/guides/b/index.html loads https://example.com/b.png from another host"
        ]
