"""A Maven repository that takes bundles as Maven Central's portal does, which cannot run locally.

It applies Central's rules for files and sizes. pomchecker applies those for POMs, in validate.py.
"""

import base64
import hashlib
import io
import json
import shutil
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

LOGIN = "rehearsal"  # both the user and the password
API = "/api/v1/publisher/"
LARGEST_BUNDLE = 10**9


class Central(ThreadingHTTPServer):
    def __init__(self, repository: Path, keyring: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(Handler, directory=str(repository)))
        self.repository, self.keyring = repository, keyring
        self.deployments: list[list[str]] = []  # the errors of each
        self.allowance = LARGEST_BUNDLE  # the bytes that are left of the publishing limit

    def deploy(self, bundle: bytes) -> int:
        with tempfile.TemporaryDirectory() as staged:
            zipfile.ZipFile(io.BytesIO(bundle)).extractall(staged)
            errors = list(self._check(Path(staged)))
            if not errors:
                self.allowance -= len(bundle)
                shutil.copytree(staged, self.repository, dirs_exist_ok=True)
        self.deployments.append(errors)
        return len(self.deployments) - 1

    def _check(self, staged: Path) -> Iterator[str]:
        for pom in staged.rglob("*.pom"):
            if (self.repository / pom.relative_to(staged)).exists():
                yield f"{pom.name} is published already"
            if "<packaging>pom<" in pom.read_text():
                continue
            for ending in (".jar", "-sources.jar", "-javadoc.jar"):
                if not pom.with_name(pom.stem + ending).exists():
                    yield f"{pom.stem}{ending} is missing"
        for file in [*staged.rglob("*.pom"), *staged.rglob("*.jar")]:
            for kind in ("md5", "sha1"):
                stated, actual = Path(f"{file}.{kind}"), hashlib.new(kind, file.read_bytes()).hexdigest()
                if not stated.exists() or stated.read_text() != actual:
                    yield f"{stated.name} is missing or wrong"
            verify = ["gpg", "--homedir", str(self.keyring), "--verify", f"{file}.asc", str(file)]
            if subprocess.run(verify, capture_output=True).returncode != 0:
                yield f"{file.name}.asc is missing or wrong"


class Handler(SimpleHTTPRequestHandler):
    server: Central

    def do_GET(self) -> None:
        if self.path.startswith(API):
            self._call()
        else:
            super().do_GET()

    def do_POST(self) -> None:
        self._call()

    def _call(self) -> None:
        if (
            self.headers["Authorization"]
            != "Bearer " + base64.b64encode(f"{LOGIN}:{LOGIN}".encode()).decode()
        ):
            self._answer(401, {"error": "the token is not valid"})
            return
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        match self.command, url.path.removeprefix(API):
            case "GET", "published":
                folder = Path(*query["namespace"].split("."), query["name"], query["version"])
                self._answer(200, {"published": (self.server.repository / folder).exists()})
            case "POST", "upload":
                form = self.rfile.read(int(self.headers["Content-Length"]))
                bundle = form.partition(b"\r\n\r\n")[2].rpartition(b"\r\n--")[0]  # the form's only part
                if len(bundle) > self.server.allowance:
                    self._answer(429, {"error": "the bundle exceeds the publishing limit"})
                else:
                    self._answer(201, self.server.deploy(bundle))
            case "POST", "status":
                errors = self.server.deployments[int(query["id"])]
                self._answer(200, {"deploymentState": "FAILED" if errors else "PUBLISHED", "errors": errors})
            case _:
                self.send_error(404)

    def _answer(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing, because Maven asks here for every artifact of the project."""
