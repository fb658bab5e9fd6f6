"""Checks the published packages of every platform, most of which cannot run on this machine.

Each ecosystem's client selects the package for a platform, and Go says what its command was built for.
"""

import io
import json
import os
import tempfile
import zipfile
from pathlib import Path
from urllib.request import urlopen

from processes import MAVEN, require, run
from registries import Registries

# Tags that pip accepts on each platform
PIP_PLATFORMS = {
    "linux/amd64": ["manylinux_2_17_x86_64", "musllinux_1_1_x86_64"],
    "linux/arm64": ["manylinux_2_17_aarch64", "musllinux_1_1_aarch64"],
    "darwin/amd64": ["macosx_14_0_x86_64"],
    "darwin/arm64": ["macosx_14_0_arm64"],
    "windows/amd64": ["win_amd64"],
    "windows/arm64": ["win_arm64"],
}


def metadata(dist: Path, version: str, registries: Registries) -> None:
    run("twine", "check", "--strict", *dist.glob("postrider_outbox-*"))
    # Empty modules and the dialects' migrations may have the same contents, and Django numbers its modules.
    run("check-wheel-contents", "--no-config", "--ignore", "W002,W004", *dist.glob("*.whl"))
    for tarball in dist.glob("*.tgz"):
        run("publint", "run", "--strict", tarball)

    folder = Path(tempfile.mkdtemp())
    run("tar", "-xzf", dist / f"postrider-maven-{version}.tar.gz", "-C", folder)
    _each_command_once(folder)
    _poms(folder, version)

    chart = [f"oci://{registries.oci}/charts/postrider", "--version", version, "--plain-http"]
    run("helm", "pull", *chart, "--untar", cwd=folder)
    run("helm", "lint", "--strict", folder / "postrider")
    image = f'image: "{registries.oci}/postrider:v{version}"'
    require(image in run("helm", "template", folder / "postrider"), f"the chart lacks the {image}")


def _each_command_once(folder: Path) -> None:
    names = [name for jar in folder.rglob("*.jar") for name in zipfile.ZipFile(jar).namelist()]
    commands = [name for name in names if name.startswith("postrider-bin/") and not name.endswith("/")]
    require(len(commands) == len(set(commands)), f"Maven's bundle has a command twice: {sorted(commands)}")


def _poms(folder: Path, version: str) -> None:
    """Check the released POMs, arranged as a project in which each finds its parent."""
    project = folder / "project"
    for pom in folder.glob(f"io/github/postrider/*/{version}/*.pom"):
        module = project / pom.parent.parent.name.replace("postrider-parent", "")
        module.mkdir(parents=True, exist_ok=True)
        pom.rename(module / "pom.xml")
    check = f"org.kordamp.maven:pomchecker-maven-plugin:{os.environ['POMCHECKER']}:check-maven-central"
    for module in (project, project / "postrider-bin"):
        # Central accepts elements that come from the parent, about which pomchecker warns.
        run(*MAVEN, check, "-Dchecker.fail.on.warning=false", cwd=module)


def platform(name: str, dist: Path, version: str, registries: Registries) -> None:
    system, processor = name.split("/")
    program = "postrider.exe" if system == "windows" else "postrider"
    commands = [_from_wheel(registries, tag, program) for tag in PIP_PLATFORMS[name]]
    commands.append(_from_npm(registries, version, system, processor, program))
    commands.append(_from_jar(registries, version, f"{system}-{processor}", program))
    if system == "linux":
        commands.append(_from_image(f"{registries.oci}/postrider:v{version}", name))

    built = run("go", "version", "-m", commands[0]).split()
    wanted = {f"GOOS={system}", f"GOARCH={processor}", "CGO_ENABLED=0"}
    require(wanted.issubset(built), f"the command for {name} was not built with {wanted}")
    require(len({command.read_bytes() for command in commands}) == 1, f"the commands for {name} differ")
    for command in commands:
        command.unlink()

    [sbom] = dist.glob(f"*_{system}_{processor}.*.sbom.json")
    listed = {package["name"] for package in json.loads(sbom.read_text())["packages"]}
    missing = {built[i + 1] for i, word in enumerate(built) if word == "dep"} - listed
    require(not missing, f"{sbom.name} lacks {missing}")


def _from_wheel(registries: Registries, tag: str, program: str) -> Path:
    folder = Path(tempfile.mkdtemp())
    options = ["--index-url", registries.python, "--no-cache-dir", "--pre", "--only-binary", ":all:"]
    run("pip", "--isolated", "download", *options, "--platform", tag, "postrider-outbox", cwd=folder)
    run("wheel", "unpack", *folder.glob("*.whl"), cwd=folder)  # It verifies the hashes in RECORD.
    [command] = folder.glob(f"*/*.data/scripts/{program}")
    return command


def _from_npm(registries: Registries, version: str, system: str, processor: str, program: str) -> Path:
    folder = Path(tempfile.mkdtemp())
    machine = ["--os", system.replace("windows", "win32"), "--cpu", processor.replace("amd64", "x64")]
    run("npm", "install", "--prefix", folder, "--registry", registries.npm, *machine, f"postrider@{version}")
    packages = list(folder.glob("node_modules/@postrider/*"))
    require(len(packages) == 1, f"npm installed {packages} for {machine}, and not one package")
    return packages[0] / program


def _from_jar(registries: Registries, version: str, classifier: str, program: str) -> Path:
    artifact = f"{registries.maven}/io/github/postrider/postrider-bin/{version}/postrider-bin-{version}"
    with urlopen(f"{artifact}.pom") as pom:
        require(f">{classifier}<".encode() in pom.read(), f"postrider-bin does not depend on {classifier}")
    with urlopen(f"{artifact}-{classifier}.jar") as response:
        jar = zipfile.ZipFile(io.BytesIO(response.read()))
    return Path(jar.extract(f"postrider-bin/{classifier}/{program}", tempfile.mkdtemp()))


def _from_image(image: str, name: str) -> Path:
    folder = Path(tempfile.mkdtemp())
    run("crane", "validate", "--platform", name, "--remote", image)
    run("crane", "export", "--platform", name, image, folder / "files.tar")
    run("tar", "-xf", "files.tar", cwd=folder)
    return folder / "usr/local/bin/postrider"
