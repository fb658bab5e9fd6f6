"""The image of "make package" under runc, with a read-only root and no network but loopback."""

import json
import os
import re
import sqlite3
import sys
import unittest
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from programs import DEMO_PASSED, ROOT, Program, build, code_block, count_rows, new_folder, run, start

USER = 65532


class UnderRunc(unittest.TestCase):
    archive: Path
    unpacked: Path

    @classmethod
    def setUpClass(cls) -> None:
        print(run("runc", "--version").splitlines()[0], flush=True)
        folder, layout = new_folder(), new_folder()
        cls.archive, cls.unpacked = folder / "image.tar", folder / "unpacked"
        run(sys.executable, ROOT / "scripts/image.py", build("linux/amd64"), "amd64", "1.2.3", cls.archive)
        run("tar", "-xf", cls.archive, "-C", layout)
        run("umoci", "unpack", "--image", f"{layout}:v1.2.3", cls.unpacked)

    def setUp(self) -> None:
        self.volume, self.bundle = new_folder(), new_folder()
        self.database, self.name = self.volume / "app.db", self.bundle.name
        self.runc = ["runc", "--root", str(self.bundle / "state")]
        os.chown(self.volume, USER, USER)

    @contextmanager
    def container(self, *arguments: str) -> Iterator[Program]:
        """Start the image's entry point, by default with the image's own arguments."""
        spec = json.loads((self.unpacked / "config.json").read_text())
        spec["root"] = {"path": str(self.unpacked / "rootfs"), "readonly": True}
        spec["mounts"].append({"destination": "/data", "source": str(self.volume), "options": ["bind"]})
        process = spec["process"]
        self.assertEqual(process["user"]["uid"], USER)
        process.update(terminal=False, capabilities={})
        process["env"] += ["POSTRIDER_DATABASE=sqlite:/data/app.db", "POSTRIDER_BROKER=file:/data/out"]
        if arguments:
            process["args"][1:] = arguments
        (self.bundle / "config.json").write_text(json.dumps(spec))
        try:
            with start(*self.runc, "run", "--bundle", self.bundle, self.name) as program:
                yield program
        finally:
            run(*self.runc, "delete", "--force", self.name)

    def postrider(self, line: str, status: int = 0) -> str:
        with self.container(*line.split()) as program:
            return program.finish(status)

    def test_podman_loads_the_archive_under_the_documented_name(self) -> None:
        folders = [f"--{name}={new_folder()}" for name in ("root", "runroot", "tmpdir")]
        podman = ["podman", *folders, "--storage-driver=vfs", "--events-backend=none"]
        run(*podman, "load", "--input", self.archive)
        name = code_block("docs/guides/installing.md", "docker load").split("# as ")[1].split()[0]
        run(*podman, "image", "exists", name)

    def test_demo(self) -> None:
        self.assertRegex(self.postrider("demo"), DEMO_PASSED)

    def test_the_relay_is_process_1_and_healthy_and_stops_on_sigterm(self) -> None:
        [compose] = re.findall(r"test: \[(CMD, postrider.*)\]", (ROOT / "deploy/compose.yaml").read_text())
        ecs = json.loads("{" + code_block("deploy/README.md", "healthCheck") + "}")["healthCheck"]["command"]
        self.postrider("migrate up")
        self.postrider("write --topic orders --payload 42")
        self.assertIn("connection refused", self.postrider("health", status=1))

        with self.container() as relay:
            out = self.volume / "out"
            relay.until("deliver", lambda: out.exists() and '"payload":42' in out.read_text())
            pid = json.loads(run(*self.runc, "state", self.name))["pid"]
            self.assertRegex(Path(f"/proc/{pid}/status").read_text(), r"NSpid:.*\t1\n")
            for check in (compose.split(", "), ecs):
                self.assertEqual(run(*self.runc, "exec", self.name, *check[1:]), "ok\n")
            run(*self.runc, "kill", self.name, "TERM")
            relay.finish()
        self.assertEqual(count_rows(self.database, "outbox_relay"), 0)
        self.assertEqual(count_rows(self.database, "outbox"), 0)

    def test_commands_need_no_temporary_folder(self) -> None:
        events = [(str(n % 100), b"1" * 300) for n in range(3000)]  # SQLite keeps fewer in memory anyway
        self.postrider("migrate up")
        with closing(sqlite3.connect(self.database)) as db, db:
            db.executemany("INSERT INTO outbox (topic, key, payload) VALUES ('orders', ?, ?)", events)
        for line in (
            "relay --once",
            "status",
            "doctor",
            "events --state delivered",
            "replay --topic orders --since 1h --rate 0 --yes",
            "audit",
        ):
            self.postrider(line)
        self.assertEqual(count_rows(self.database, "outbox"), len(events))
