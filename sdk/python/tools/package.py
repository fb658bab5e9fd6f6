"""Write a wheel with the command for each platform, and a source archive of the library for all others.

Usage: package.py DIR VERSION OS/ARCH=BINARY...
"""

import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

from flit_core import buildapi
from postrider_build import TAGS, add_command

SDK = Path(__file__).resolve().parent.parent


def pep440(version: str) -> str:
    """Convert a semantic version, or one of Go's pseudo-versions, to a version that pip accepts."""
    match = re.fullmatch(r"v?(\d+\.\d+\.\d+)(?:-([0-9A-Za-z.-]+))?(?:\+([0-9A-Za-z.+-]+))?", version)
    if not match:
        raise SystemExit(f"{version} is not a version such as 1.2.3")
    public, pre, local = match[1], match[2] or "", match[3] or ""
    if named := re.fullmatch(r"(alpha|beta|rc)\.?(\d+)", pre):
        public += {"alpha": "a", "beta": "b", "rc": "rc"}[named[1]] + named[2]
    elif pseudo := re.fullmatch(r"(?:0\.)?(\d{14})-(\w+)", pre):
        public, local = f"{public}.dev{pseudo[1]}", f"g{pseudo[2]}.{local}"
    elif pre:
        public, local = f"{public}.dev0", f"{pre}.{local}"
    local = ".".join(re.findall("[0-9a-z]+", local.lower()))
    return f"{public}+{local}" if local else public


def library(out: Path, version: str) -> Path:
    """Write the source archive and a wheel without the command, and return the wheel."""
    with tempfile.TemporaryDirectory() as temporary:
        for name in ("src", "tools"):
            shutil.copytree(SDK / name, Path(temporary, name), ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("README.md", "LICENSE"):
            shutil.copy(SDK / name, temporary)
        project = re.sub("(?m)^version = .*", f'version = "{version}"', (SDK / "pyproject.toml").read_text())
        Path(temporary, "pyproject.toml").write_text(project)
        before = Path.cwd()
        os.chdir(temporary)
        try:
            buildapi.build_sdist(str(out))
            return Path(out, buildapi.build_wheel(str(out)))
        finally:
            os.chdir(before)


if __name__ == "__main__":
    out = Path(sys.argv[1]).resolve()
    out.mkdir(parents=True, exist_ok=True)
    pure = library(out, pep440(sys.argv[2]))
    for command in sys.argv[3:]:
        platform, binary = command.split("=", 1)
        print(add_command(pure, Path(binary), TAGS[platform]))
    pure.unlink()
