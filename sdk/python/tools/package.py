"""Write the wheels of postrider and postrider-bin. Usage: package.py DIR BINARY VERSION"""

import base64
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from flit_core import buildapi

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


def library(out: Path, version: str) -> str:
    with tempfile.TemporaryDirectory() as temporary:
        shutil.copytree(SDK / "src", Path(temporary, "src"), ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("README.md", "LICENSE"):
            shutil.copy(SDK / name, temporary)
        project = re.sub("(?m)^version = .*", f'version = "{version}"', (SDK / "pyproject.toml").read_text())
        Path(temporary, "pyproject.toml").write_text(project)
        os.chdir(temporary)
        try:
            return buildapi.build_wheel(str(out))
        finally:
            os.chdir(out)


def platforms(binary: Path) -> list[str]:
    """Return the wheel's platform tags, from the build settings that Go records in a binary."""
    info = subprocess.run(["go", "version", "-m", binary], check=True, capture_output=True, text=True).stdout
    built = dict(re.findall(r"build\t(\w+)=(\S*)", info))
    system, arm = built["GOOS"], {"amd64": False, "arm64": True}[built["GOARCH"]]
    if system == "darwin":
        return ["macosx_12_0_arm64" if arm else "macosx_12_0_x86_64"]
    if system == "windows":
        return ["win_arm64" if arm else "win_amd64"]
    machine = "aarch64" if arm else "x86_64"
    if system == "linux" and built.get("CGO_ENABLED") == "0":  # static, so any C library will do
        return [f"manylinux_2_17_{machine}", f"musllinux_1_1_{machine}"]
    return [f"{system}_{machine}"]


def companion(out: Path, binary: Path, version: str) -> str:
    """Write a wheel whose only script is the binary itself, so that it gets signals directly."""
    stem, tags = f"postrider_bin-{version}", platforms(binary)
    program = "postrider.exe" if tags[0].startswith("win") else "postrider"
    files = {
        f"{stem}.data/scripts/{program}": binary.read_bytes(),
        f"{stem}.dist-info/licenses/LICENSE": (SDK / "LICENSE").read_bytes(),
        f"{stem}.dist-info/licenses/NOTICE": (SDK.parent.parent / "NOTICE").read_bytes(),
        f"{stem}.dist-info/METADATA": (
            f"Metadata-Version: 2.4\nName: postrider-bin\nVersion: {version}\n"
            "Summary: The postrider command, which relays the events of a transactional outbox.\n"
            "License-Expression: Apache-2.0\nLicense-File: LICENSE\nLicense-File: NOTICE\n"
        ).encode(),
        f"{stem}.dist-info/WHEEL": (
            "Wheel-Version: 1.0\nGenerator: postrider\nRoot-Is-Purelib: false\n"
            + "".join(f"Tag: py3-none-{tag}\n" for tag in tags)
        ).encode(),
    }
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{stem}.dist-info/RECORD"] = f"{record}{stem}.dist-info/RECORD,,\n".encode()

    name = f"{stem}-py3-none-{'.'.join(tags)}.whl"
    with zipfile.ZipFile(out / name, "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if "/scripts/" in path else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED, compresslevel=1)
    return name


if __name__ == "__main__":
    out, binary, version = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), pep440(sys.argv[3])
    out.mkdir(parents=True, exist_ok=True)
    print(out / library(out, version))
    print(out / companion(out, binary, version))
