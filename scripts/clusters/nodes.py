"""Nodes on loopback addresses, and the faults that they can have.

Each node's processes run in a group of their own. The packet filter marks a connection with the
group that has opened it, and so tells the traffic between nodes from that of clients.
"""

import contextlib
import http.client
import itertools
import json
import os
import signal
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TypeVar

DATA, LOGS = Path(os.environ["SOAK_DATA"]), Path(os.environ["SOAK_LOGS"])
NOBODY = 65534
T = TypeVar("T")
_numbers = itertools.count(11)


class Failure(Exception):
    """A check has failed, or a server has not done its part."""


def run(*command: object, stdin: str = "", user: int | None = None, timeout: float = 180) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(
        words, input=stdin, capture_output=True, text=True, cwd=DATA, user=user, timeout=timeout
    )
    if done.returncode != 0:
        raise Failure(f"{' '.join(words)}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def wait(what: str, look: Callable[[], T | None], seconds: float = 180) -> T:
    """Returns the first true result. An exception counts as not yet."""
    end, cause = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if result := look():
                return result
        except Exception as error:
            cause = f": {error!r}"
        time.sleep(0.3)
    raise Failure(f"waited {seconds:.0f} s for {what}{cause}")


def answers(host: str, port: int, path: str, post: object = None) -> bool:
    """Reports whether an HTTP request gets the status 200."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=60 if post else 2)) as connection:
        try:
            connection.request("POST" if post else "GET", path, json.dumps(post) if post else None)
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False


def nft(*lines: str) -> None:
    run("nft", "-f", "-", stdin="\n".join(lines) + "\n")


def prepare_network() -> None:
    if os.getppid() != 1 or run("ip", "-brief", "link", "show", "up").strip():
        raise Failure('this is no new namespace: run "make soak-clusters"')
    run("ip", "link", "set", "lo", "up")
    nft(
        "add table ip soak",
        "add chain ip soak marks { type filter hook output priority 0; }",
        "add chain ip soak faults { type filter hook input priority 0; }",
    )


def heal_network() -> None:
    nft("flush chain ip soak faults")


class Node:
    def __init__(self, kind: str) -> None:
        self.number = next(_numbers)
        self.name, self.ip = f"{kind}{self.number}", f"127.0.0.{self.number}"
        self.group = 7000 + self.number
        self.home = DATA / self.name
        self.home.mkdir()
        os.chown(self.home, NOBODY, self.group)
        self.env = {"PATH": os.environ["PATH"], "HOME": str(self.home), "LANG": "C.UTF-8"}
        self.command: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None
        run("ip", "address", "add", f"{self.ip}/8", "dev", "lo")
        nft(f"add rule ip soak marks ct state new meta skgid {self.group} ct mark set {self.group}")

    def file(self, name: str, *lines: str) -> str:
        path = self.home / name
        path.write_text("\n".join(lines) + "\n")
        path.chmod(0o600)
        os.chown(path, NOBODY, self.group)
        return str(path)

    def start(self, *command: str) -> None:
        """Starts a command, or the last one again unless it still runs."""
        if self.process and self.process.poll() is None:
            return
        self.command = list(command) or self.command
        with (LOGS / f"{self.name}.log").open("a") as log:
            self.process = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.home,
                user=NOBODY,
                group=self.group,
                env=self.env,
            )

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(120)

    def kill(self) -> None:
        """Kills the node's processes at once. /proc shows only those of this namespace."""
        for number in signal.SIGSTOP, signal.SIGKILL:
            for status in Path("/proc").glob("[0-9]*/status"):
                with contextlib.suppress(OSError):
                    if f"\nGid:\t{self.group}\t" in status.read_text():
                        os.kill(int(status.parent.name), number)
        if self.process:
            self.process.wait()

    def cut_off(self) -> None:
        """Drops the traffic with the other nodes. Clients still reach the node."""
        self._drop(f"ct mark {self.group} ct original ip daddr != {{ {self.ip}, 127.0.0.1 }}")
        self._drop(f"ct mark != {{ 0, {self.group} }} ct original ip daddr {self.ip}")

    def silence(self) -> None:
        """Drops the traffic with clients too, and closes no connection."""
        self.cut_off()
        self._drop(f"ct mark 0 ct original ip daddr {self.ip}")

    def clients(self, port: int) -> int:
        return len(run("ss", "-Htn", "state", "established", "dst", f"{self.ip}:{port}").splitlines())

    def _drop(self, match: str) -> None:
        nft(f"add rule ip soak faults {match} drop")


def start_client(name: str, *command: str) -> subprocess.Popen[bytes]:
    """Starts a process that belongs to no node."""
    with (LOGS / f"{name}.log").open("a") as log:
        return subprocess.Popen(command, stdout=log, stderr=log, cwd=DATA, env={"PATH": os.environ["PATH"]})


def hosts(nodes: Iterable[Node], port: int) -> str:
    return ",".join(f"{node.ip}:{port}" for node in nodes)


class Cluster(ABC):
    nodes: list[Node]
    url: str
    failed: Node | None = None

    def healthy(self) -> list[Node]:
        return [node for node in self.nodes if node is not self.failed]

    @abstractmethod
    def victim(self) -> Node:
        """Returns the node whose failure matters most."""

    @abstractmethod
    def serves(self) -> bool:
        """Reports whether the healthy nodes accept a write from a client other than Postrider."""

    @abstractmethod
    def whole(self) -> bool:
        """Reports whether all nodes are members, so that another may fail."""

    def restore(self, node: Node) -> None:
        heal_network()
        node.start()
