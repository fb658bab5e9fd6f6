"""The build backend. Flit builds the library's wheel, and this module adds the command to it.

In a clone, Go builds the command. Without Go, or with SKIP_POSTRIDER_COMMAND set, the wheel has
only the library, which needs no command to write or apply events.
"""

import base64
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path
from typing import Any

from flit_core import buildapi

ROOT = (Path(__file__).parent / "../../..").resolve()

# The packaged command is static, so one wheel serves glibc and musl. Go itself requires macOS 12.
TAGS = {
    "linux/amd64": "manylinux_2_17_x86_64.musllinux_1_1_x86_64",
    "linux/arm64": "manylinux_2_17_aarch64.musllinux_1_1_aarch64",
    "darwin/amd64": "macosx_12_0_x86_64",
    "darwin/arm64": "macosx_12_0_arm64",
    "windows/amd64": "win_amd64",
    "windows/arm64": "win_arm64",
}

build_sdist = buildapi.build_sdist
prepare_metadata_for_build_wheel = buildapi.prepare_metadata_for_build_wheel
prepare_metadata_for_build_editable = buildapi.prepare_metadata_for_build_editable


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    return _complete(Path(wheel_directory, buildapi.build_wheel(wheel_directory))).name


def build_editable(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    return _complete(Path(wheel_directory, buildapi.build_editable(wheel_directory))).name


def _complete(library: Path) -> Path:
    """Replace the library's wheel with one that also has the command, if Go can build it."""
    go, source = shutil.which("go"), ROOT / "cmd" / "postrider"
    if not go or not source.is_dir() or os.environ.get("SKIP_POSTRIDER_COMMAND"):
        return library
    # The flags are those of "make demo", so that both use the same compiled packages.
    build = [go, "build", "-trimpath", "-ldflags", "-s -w"]
    faster = {"GOGC": "400", "GOMEMLIMIT": "2GiB"}
    env = {**faster, **os.environ, "GOOS": "", "GOARCH": "", "GOWORK": str(ROOT / "go.work")}
    with tempfile.TemporaryDirectory() as temporary:
        binary = Path(temporary, "postrider")
        if subprocess.run([*build, "-o", binary], cwd=source, env=env).returncode != 0:
            print("warning: Go could not build the command, so this is only the library", file=sys.stderr)
            return library
        wheel = add_command(library, binary, _own_tags())
    library.unlink()
    return wheel


def _own_tags() -> str:
    if sys.platform == "darwin":  # sysconfig names a minor version of macOS, which no tag has
        return f"macosx_12_0_{platform.machine()}"
    return re.sub("[-.]", "_", sysconfig.get_platform())


def add_command(library: Path, binary: Path, tags: str) -> Path:
    """Write a platform's wheel beside the library's. Its script is the binary itself, with no wrapper."""
    stem = library.name.removesuffix("-py3-none-any.whl")
    info = f"{stem}.dist-info"
    script = f"{stem}.data/scripts/postrider" + (".exe" if tags.startswith("win") else "")
    files = {script: binary.read_bytes()}
    with zipfile.ZipFile(library) as wheel:
        files |= {name: wheel.read(name) for name in wheel.namelist() if name != f"{info}/RECORD"}
    files[f"{info}/licenses/NOTICE"] = (ROOT / "NOTICE").read_bytes()
    tag_lines = "".join(f"Tag: py3-none-{tag}\n" for tag in tags.split("."))
    files[f"{info}/WHEEL"] = files[f"{info}/WHEEL"].replace(b"Tag: py3-none-any\n", tag_lines.encode())

    record = ""
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    path = library.with_name(f"{stem}-py3-none-{tags}.whl")
    with zipfile.ZipFile(path, "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            entry.create_system = 3  # Unix, whose modes follow
            entry.external_attr = (0o100755 if name == script else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return path
