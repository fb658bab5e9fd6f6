"""Starts private registries on loopback, and publishes a release to them."""

import json
import os
import threading
from contextlib import ExitStack
from http.server import ThreadingHTTPServer
from pathlib import Path

from central import LOGIN, Central
from processes import ROOT, free_port, require, run, serve
from scanner import Scanner


class Registries:
    """None of them forwards a request to a public registry. They end when the stack closes."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder, self._stack = folder, stack
        os.environ.update(NPM_CONFIG_CACHE=str(folder / "npm-cache"), DOCKER_CONFIG=str(folder / "docker"))
        os.environ["POLL_SECONDS"] = "0.1"
        names = ("NPM_TOKEN", "CENTRAL_USERNAME", "CENTRAL_PASSWORD", "SIGNING_PASSPHRASE")
        self.secrets = dict.fromkeys(names, LOGIN)
        self.python = self._start_python()
        self.npm = self._start_npm()
        self.maven = self._start_maven()
        self.oci = self._start("crane", "registry", "serve", "--address", "127.0.0.1:PORT") + "/postrider"

    def _start(self, *command: str) -> str:
        port = free_port()
        server = serve(*(word.replace("PORT", str(port)) for word in command), cwd=self._folder)
        self._stack.enter_context(server).await_port(port)
        return f"127.0.0.1:{port}"

    def _start_python(self) -> str:
        (self._folder / "python").mkdir()
        options = ["--disable-fallback", "--authenticate", ".", "--passwords", "."]
        return "http://" + self._start(
            "pypi-server", "run", "-i", "127.0.0.1", "-p", "PORT", *options, "python"
        )

    def _start_npm(self) -> str:
        rules = {"**": {"access": "$all", "publish": "$all"}}
        config = {"storage": "./npm", "max_body_size": "200mb", "packages": rules, "web": {"enable": False}}
        (self._folder / "verdaccio.yaml").write_text(json.dumps(config))
        address = self._start("verdaccio", "--config", "./verdaccio.yaml", "--listen", "127.0.0.1:PORT")
        self.scanner = Scanner(address, LOGIN)
        url = self._serve(self.scanner)
        # This replaces the user's own registries and logins.
        settings = self._folder / "npmrc"
        settings.write_text(f"@postrider:registry={url}\n")
        os.environ["NPM_CONFIG_USERCONFIG"] = str(settings)
        return url

    def _start_maven(self) -> str:
        keyring = self._folder / "gnupg"
        keyring.mkdir(mode=0o700)
        self._stack.callback(run, "gpgconf", "--homedir", keyring, "--kill", "gpg-agent")
        gpg = ["gpg", f"--homedir={keyring}", "--batch", "--pinentry-mode=loopback", f"--passphrase={LOGIN}"]
        run(*gpg, "--quick-generate-key", "Rehearsal", "ed25519")
        self.secrets["SIGNING_KEY"] = run(*gpg, "--armor", "--export-secret-keys")

        self.central = Central(self._folder / "maven", keyring)
        return self._serve(self.central)

    def _serve(self, server: ThreadingHTTPServer) -> str:
        self._stack.enter_context(server)
        threading.Thread(target=server.serve_forever).start()
        self._stack.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def script(self, registry: str, dist: Path, version: str) -> list[str | Path]:
        """Return the command that publishes to a registry, which needs the environment `secrets`."""
        address = {"npm": self.npm, "maven": self.maven, "oci": self.oci}[registry]
        return [ROOT / "scripts/publish.sh", registry, dist, version, address]

    def upload(self, tarball: Path) -> None:
        """Upload one npm package, as a run does that then fails."""
        login = f"--{self.npm.removeprefix('http:')}/:_authToken={LOGIN}"
        run("npm", "publish", "--registry", self.npm, login, "--tag", "latest", tarball)

    def publish(self, dist: Path, version: str) -> None:
        """Publish as the workflow does, starting from a run that failed halfway, and then once more."""
        # The workflow runs twine through PyPA's action.
        upload = ["twine", "upload", "--repository-url", self.python, "-u", LOGIN, "-p", LOGIN]
        run(*upload, *dist.glob("postrider_outbox-*"))
        self.upload(min(dist.glob("postrider-bin-*.tgz")))
        first, second = self._run_script(dist, version), self._run_script(dist, version)
        require(first == second, f"publishing again changed the digests from {first} to {second}")
        require(run("crane", "digest", f"{self.oci}/postrider:latest") == first[0], "the image is not latest")

    def _run_script(self, dist: Path, version: str) -> tuple[str, str]:
        """Return the digests of the image and the chart."""
        run(*self.script("npm", dist, version), cwd=None, **self.secrets)
        require(not self.scanner.gaps, f"npm listed the library without {self.scanner.gaps}")
        run(*self.script("maven", dist, version), cwd=None, **self.secrets)
        image = run(*self.script("oci", dist, version))
        return image, run("crane", "digest", f"{self.oci}/charts/postrider:{version}")
