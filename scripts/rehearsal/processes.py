"""Runs the rehearsal's programs, and shows their output only if they fail."""

import os
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MAVEN = ["mvn", "-B", "-Dmaven.repo.local=" + os.environ["REHEARSAL_REPOSITORY"]]
PATIENCE = 900  # seconds


def require(holds: object, problem: str) -> None:
    if not holds:
        raise SystemExit(f"rehearsal: {problem}")


def attempt(*command: str | Path, cwd: Path | None = None, **env: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, cwd=cwd, env=os.environ | env, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )


def run(*command: str | Path, cwd: Path | None = None, **env: str) -> str:
    """Return the standard output of a program that must succeed."""
    result = attempt(*command, cwd=cwd, **env)
    require(result.returncode == 0, f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@dataclass
class Server:
    process: subprocess.Popen[bytes]
    log: Path

    def await_output(self, text: str) -> None:
        self._await(f"print {text!r}", lambda: text in self.log.read_text())

    def await_port(self, port: int) -> None:
        def listens() -> bool:
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", port)) == 0

        self._await(f"listen on port {port}", listens)

    def _await(self, what: str, happened: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not happened():
            hopeful = self.process.poll() is None and time.monotonic() < deadline
            require(hopeful, f"{self.process.args!r} did not {what}:\n{self.log.read_text()}")
            time.sleep(0.1)


@contextmanager
def serve(*command: str | Path, cwd: Path | None = None, **env: str) -> Iterator[Server]:
    """Run a program in the background, and afterwards end it with its children."""
    with tempfile.NamedTemporaryFile() as log:
        process = subprocess.Popen(
            command,
            cwd=cwd,
            env=os.environ | env,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        try:
            yield Server(process, Path(log.name))
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
