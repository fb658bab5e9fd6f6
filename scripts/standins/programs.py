"""Builds and runs the programs of "make test-platforms"."""

import os
import re
import sqlite3
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ["POSTRIDER_TEST_CACHE"])
PATIENCE = 240  # seconds; only a failing test waits that long
DEMO_PASSED = r"(?m)^committed=[1-9].* lost=0 invented=0 out_of_order=0"


@cache
def build(platform: str, package: str = "cmd/postrider") -> Path:
    """Build a program as a release does, but without optimization, which is quicker."""
    system, processor = platform.split("/")
    name = Path(package).name + (".exe" if system == "windows" else "")
    program = ROOT / "bin/standins" / f"{system}-{processor}" / name
    flags = ["-trimpath", "-tags=grpcnotrace", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w"]
    env = os.environ | {"CGO_ENABLED": "0", "GOOS": system, "GOARCH": processor, "GOGC": "400"}
    subprocess.run(["go", "build", *flags, "-o", str(program), f"./{package}"], cwd=ROOT, env=env, check=True)
    return program


def new_folder() -> Path:
    """Return a folder that is removed after the module's tests."""
    folder = tempfile.TemporaryDirectory(prefix="postrider-standins-")
    unittest.addModuleCleanup(folder.cleanup)
    return Path(folder.name)


def code_block(page: str, containing: str) -> str:
    """Return the first such code block of a page."""
    for code in re.findall(r"(?s)```\w+\n(.*?)```", (ROOT / page).read_text("utf-8")):
        if containing in code:
            return str(code)
    raise AssertionError(f"{page} has no code block with {containing!r}")


def count_rows(database: Path, table: str) -> int:
    with closing(sqlite3.connect(database)) as connection:
        return int(connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0])


@dataclass
class Program:
    process: subprocess.Popen[bytes]
    log: Path

    def output(self) -> str:
        return self.log.read_text("utf-8", errors="replace")

    def await_output(self, text: str) -> None:
        self.until(f"print {text!r}", lambda: text in self.output())

    def until(self, what: str, happened: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not happened():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise AssertionError(f"{self.process.args!r} did not {what}:\n{self.output()}")
            time.sleep(0.1)

    def finish(self, status: int = 0) -> str:
        """Wait for the program to exit with that status, and return its output."""
        found = self.process.wait(PATIENCE)
        if found != status:
            raise AssertionError(f"{self.process.args!r} exited with {found}:\n{self.output()}")
        return self.output()


@contextmanager
def start(*command: str | Path, cwd: Path | None = None, piped: bool = False) -> Iterator[Program]:
    """Run a program, and kill it afterwards. Its output is a file, or with `piped` a pipe to that file."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("POSTRIDER_")}
    if piped:
        command = ("bash", "-c", 'exec "$@" > >(cat) 2>&1', "bash", *command)
    with (
        tempfile.NamedTemporaryFile("ab") as log,
        subprocess.Popen(command, cwd=cwd, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log) as process,
    ):
        try:
            yield Program(process, Path(log.name))
        finally:
            process.kill()


def run(*command: str | Path, cwd: Path | None = None, status: int = 0) -> str:
    with start(*command, cwd=cwd) as program:
        return program.finish(status)
