"""Stands before Verdaccio, and adds the rules of npm's registry that Verdaccio lacks.

An upload needs a token, and its version is listed only after a scan. Until then, a second upload
gets 409. A scan lasts for a number of requests for the package, so the machine's speed does not matter.
"""

import json
import threading
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote, unquote, urlsplit

SCAN_OF_A_COMMAND = 4
SCAN_OF_THE_LIBRARY = 1

Answer = tuple[int, bytes]


@dataclass
class Scan:
    upload: bytes
    requests_left: int


def refusal(status: int, reason: str) -> Answer:
    return status, json.dumps({"error": reason}).encode()


class Scanner(ThreadingHTTPServer):
    def __init__(self, verdaccio: str, token: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self._verdaccio, self._token = verdaccio, token
        self._lock = threading.Lock()
        self._scans: dict[str, Scan] = {}
        self._listed: set[str] = set()
        self.gaps: list[str] = []  # the dependencies that were missing when a package was listed

    def upload(self, name: str, authorization: str | None, body: bytes) -> Answer:
        if authorization != f"Bearer {self._token}":
            return refusal(403, "this token may not publish")
        [version] = json.loads(body)["versions"]
        with self._lock:
            if f"{name}@{version}" in self._listed:
                return refusal(403, "cannot publish over a previously published version")
            if name in self._scans:
                return refusal(409, "cannot publish over a previously staged version")
            self._scans[name] = Scan(body, SCAN_OF_THE_LIBRARY if name == "postrider" else SCAN_OF_A_COMMAND)
        return 200, b"{}"

    def get(self, path: str) -> Answer:
        name = package_of(path)
        with self._lock:
            if scan := self._scans.get(name):
                scan.requests_left -= 1
                if scan.requests_left == 0:
                    self._list(name)
        return self._forward("GET", path)

    def finish_scans(self) -> None:
        with self._lock:
            for name in sorted(self._scans):
                self._list(name)

    def _list(self, name: str) -> None:
        upload = self._scans.pop(name).upload
        status, answer = self._forward("PUT", "/" + quote(name, safe="@"), upload)
        if status != 201:
            raise RuntimeError(f"Verdaccio refused {name}: {answer!r}")
        [(version, manifest)] = json.loads(upload)["versions"].items()
        needed = {f"{other}@{wanted}" for other, wanted in manifest.get("optionalDependencies", {}).items()}
        self.gaps += sorted(needed - self._listed)
        self._listed.add(f"{name}@{version}")

    def _forward(self, method: str, path: str, body: bytes | None = None) -> Answer:
        # Verdaccio builds the tarballs' URLs from Host.
        headers = {"Host": f"127.0.0.1:{self.server_port}", "Content-Type": "application/json"}
        connection = HTTPConnection(self._verdaccio)
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()


def package_of(path: str) -> str:
    return unquote(urlsplit(path).path).removeprefix("/")


class Handler(BaseHTTPRequestHandler):
    server: Scanner

    def do_GET(self) -> None:
        self._answer(*self.server.get(self.path))

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self._answer(*self.server.upload(package_of(self.path), self.headers["Authorization"], body))

    def _answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing."""
