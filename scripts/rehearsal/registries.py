"""Starts private registries on loopback, and publishes a release to them."""

import json
import os
import threading
from contextlib import ExitStack
from pathlib import Path

from central import LOGIN, Central
from processes import ROOT, free_port, require, run, serve


class Registries:
    """None of them forwards a request to a public registry. They end when the stack closes."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder, self._stack = folder, stack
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
        # This replaces the user's own registries and logins.
        settings = self._folder / "npmrc"
        settings.write_text(f"@postrider:registry=http://{address}\n//{address}/:_authToken={LOGIN}\n")
        os.environ["NPM_CONFIG_USERCONFIG"] = str(settings)
        return f"http://{address}"

    def _start_maven(self) -> str:
        keyring = self._folder / "gnupg"
        keyring.mkdir(mode=0o700)
        self._stack.callback(run, "gpgconf", "--homedir", keyring, "--kill", "gpg-agent")
        gpg = ["gpg", f"--homedir={keyring}", "--batch", "--pinentry-mode=loopback", f"--passphrase={LOGIN}"]
        run(*gpg, "--quick-generate-key", "Rehearsal", "ed25519")
        self._signing_key = run(*gpg, "--armor", "--export-secret-keys")

        central = self._stack.enter_context(Central(self._folder / "maven", keyring))
        threading.Thread(target=central.serve_forever).start()
        self._stack.callback(central.shutdown)
        return f"http://127.0.0.1:{central.server_port}"

    def publish(self, dist: Path, version: str) -> None:
        """Publish as the workflow does, starting from a run that failed halfway, and then once more."""
        # The workflow runs twine through PyPA's action.
        upload = ["twine", "upload", "--repository-url", self.python, "-u", LOGIN, "-p", LOGIN]
        run(*upload, *dist.glob("postrider_outbox-*"))
        run(
            "npm", "publish", "--registry", self.npm, "--tag", "latest", min(dist.glob("postrider-bin-*.tgz"))
        )
        first, second = self._run_script(dist, version), self._run_script(dist, version)
        require(first == second, f"publishing again changed the digests from {first} to {second}")

    def _run_script(self, dist: Path, version: str) -> tuple[str, str]:
        """Return the digests of the image and the chart."""
        script = ROOT / "scripts/publish.sh"
        run(script, "npm", dist, version, self.npm)
        secrets = [
            f"{name}={LOGIN}" for name in ("CENTRAL_USERNAME", "CENTRAL_PASSWORD", "SIGNING_PASSPHRASE")
        ]
        run("env", *secrets, script, "maven", dist, version, self.maven, SIGNING_KEY=self._signing_key)
        image = run(script, "oci", dist, version, self.oci)
        return image, run("crane", "digest", f"{self.oci}/charts/postrider:{version}")
