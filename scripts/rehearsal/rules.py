"""Takes publish.sh through the first releases and the registries' refusals, with stand-in packages."""

import hashlib
import io
import json
import tarfile
import tempfile
from contextlib import ExitStack
from pathlib import Path

from processes import ROOT, attempt, require, run
from registries import Registries

COMMAND = "@postrider/bin-linux-x64"


def write_archive(path: Path, name: str, text: str) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = len(text)
    with tarfile.open(path, "w:gz") as archive:
        archive.addfile(entry, io.BytesIO(text.encode()))


def stand_ins(folder: Path, version: str, description: str = "a stand-in") -> Path:
    """Return a new folder with the files that publish.sh reads for npm and Maven."""
    dist = Path(tempfile.mkdtemp(dir=folder))
    common = {"version": version, "description": description}
    manifests: dict[str, dict[str, object]] = {
        f"postrider-bin-{version}-linux-x64.tgz": {"name": COMMAND},
        f"postrider-{version}.tgz": {"name": "postrider", "optionalDependencies": {COMMAND: version}},
    }
    for file, manifest in manifests.items():
        write_archive(dist / file, "package/package.json", json.dumps(manifest | common))
    pom = f"io/github/postrider/postrider/{version}/postrider-{version}.pom"
    write_archive(dist / f"postrider-maven-{version}.tar.gz", pom, "<packaging>pom</packaging>")
    sums = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in dist.iterdir()]
    (dist / "checksums.txt").write_text("".join(sums))
    return dist


def must_fail(command: list[str | Path], reason: str, env: dict[str, str]) -> None:
    result = attempt(*command, cwd=None, **env)
    require(result.returncode != 0, f"{command} succeeded, and should fail with {reason!r}")
    require(reason in result.stderr, f"{command} does not say {reason!r}:\n{result.stderr}")


def npm(registries: Registries, folder: Path) -> None:
    def publish(dist: Path, version: str, **tags: str) -> str:
        output = run(*registries.script("npm", dist, version), cwd=None, **registries.secrets)
        require(not registries.scanner.gaps, f"npm listed the library without {registries.scanner.gaps}")
        found = json.loads(
            run("npm", "view", "--registry", registries.npm, "--json", "postrider", "dist-tags")
        )
        require(found == tags, f"after {version}, the library's tags are {found}, want {tags}")
        return output

    for tarball in stand_ins(folder, "0.0.0").glob("*.tgz"):  # the guide's empty versions
        registries.upload(tarball)
    registries.scanner.finish_scans()

    first = "0.1.0-rc.1"
    dist = stand_ins(folder, first)
    must_fail(registries.script("npm", dist, first), "this token may not publish", {"NPM_TOKEN": "expired"})
    registries.upload(min(dist.glob("postrider-bin-*.tgz")))
    output = publish(dist, first, latest=first)
    require("by an earlier run" in output, f"the second upload did not meet the scan:\n{output}")
    changed = stand_ins(folder, first, "changed")
    must_fail(registries.script("npm", changed, first), "other contents", registries.secrets)

    publish(stand_ins(folder, "0.10.0"), "0.10.0", latest="0.10.0")
    candidate = "0.11.0-rc.1"
    publish(stand_ins(folder, candidate), candidate, latest="0.10.0", next=candidate)
    publish(stand_ins(folder, "0.9.0"), "0.9.0", latest="0.10.0", next=candidate, earlier="0.9.0")


def maven(registries: Registries, folder: Path) -> None:
    central, secrets = registries.central, registries.secrets
    script = registries.script("maven", stand_ins(folder, "0.1.0"), "0.1.0")
    must_fail(script, "the token is not valid", secrets | {"CENTRAL_PASSWORD": "expired"})
    raised, central.allowance = central.allowance, 0
    must_fail(script, "exceeds the publishing limit", secrets)
    central.allowance = raised
    run(*script, cwd=None, **secrets)
    require(central.deployments == [[]], f"after the limit was raised, Central has {central.deployments}")


def sizes(folder: Path) -> None:
    for name, size, reason in (
        ("postrider_outbox-1-py3-none-win_amd64.whl", 100 * 2**20, "PyPI"),
        ("postrider-bin-1-linux-x64.tgz", 200 * 10**6, "npm"),
        ("postrider-maven-1.tar.gz", 10**9, "Maven Central"),
        ("postrider_1_amd64.deb", 2**31, "GitHub"),
        ("command", 10**9, "a tenth"),
    ):
        dist = Path(tempfile.mkdtemp(dir=folder))
        script: list[str | Path] = [ROOT / "scripts/package-sizes.sh", dist, dist / "command"]
        (dist / "command").touch()
        (dist / name).touch()
        run(*script)
        with (dist / name).open("wb") as sparse:
            sparse.truncate(size)
        must_fail(script, reason, {})


def check() -> None:
    print("== the registries' rules, with stand-in packages")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        sizes(folder)
        registries = Registries(folder, stack)
        npm(registries, folder)
        maven(registries, folder)


if __name__ == "__main__":
    check()
    print("publish-check: passed")
