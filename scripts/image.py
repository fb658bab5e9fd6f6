"""Build an OCI image archive from a static Linux binary, on any system and without a container engine.

Usage: image.py BINARY ARCHITECTURE VERSION ARCHIVE

The image has the layout of deploy/Dockerfile. CA_BUNDLE names a PEM file of certificate authorities
to trust. The default is Mozilla's list, as Node.js ships it. The system's bundle is not used, because
it may include private authorities of the machine that builds the image.
"""

import gzip
import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
import time
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parent.parent
PROGRAM = "usr/local/bin/postrider"
MEDIA_TYPE = "application/vnd.oci.image."
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))


def certificates() -> bytes:
    bundle = os.environ.get("CA_BUNDLE")
    if not bundle:
        return subprocess.check_output(["node", "-p", r"tls.rootCertificates.join('\n')"])
    pem = Path(bundle).read_bytes() if Path(bundle).is_file() else b""
    if b"BEGIN CERTIFICATE" not in pem:
        raise SystemExit(f"image: no certificate in {bundle}; set CA_BUNDLE to a PEM file")
    return pem


def tar(files: dict[str, bytes], *empty_folders: str) -> bytes:
    """Return an archive of the files and their folders, which all belong to root."""
    folders = {str(folder) for name in files for folder in PurePosixPath(name).parents} - {"."}
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as writer:
        for name in sorted({*files, *folders, *empty_folders}):
            entry = tarfile.TarInfo(name)
            entry.mtime = EPOCH
            if name in files:
                entry.size, entry.mode = len(files[name]), 0o755 if name == PROGRAM else 0o644
                writer.addfile(entry, io.BytesIO(files[name]))
            else:
                entry.type, entry.mode = tarfile.DIRTYPE, 0o1777 if name == "tmp" else 0o755
                writer.addfile(entry)
    return archive.getvalue()


def file_system(binary: Path) -> bytes:
    go = Path(subprocess.check_output(["go", "env", "GOROOT"], text=True).strip())
    files = {
        PROGRAM: binary.read_bytes(),
        "etc/ssl/certs/ca-certificates.crt": certificates(),
        "usr/share/doc/postrider/LICENSE": (ROOT / "LICENSE").read_bytes(),
        "usr/share/doc/postrider/NOTICE": (ROOT / "NOTICE").read_bytes(),
        "usr/share/zoneinfo.zip": (go / "lib/time/zoneinfo.zip").read_bytes(),
    }
    return tar(files, "tmp")


def configuration(layer: bytes, architecture: str, version: str) -> dict[str, object]:
    return {
        "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(EPOCH)),
        "os": "linux",
        "architecture": architecture,
        "rootfs": {"type": "layers", "diff_ids": [digest(layer)]},
        "config": {
            "User": "65532:65532",
            "ExposedPorts": {"9464/tcp": {}},
            "Env": ["PATH=/usr/local/bin", "ZONEINFO=/usr/share/zoneinfo.zip"],
            "Entrypoint": [f"/{PROGRAM}"],
            "Cmd": ["relay"],
            "Labels": {
                "org.opencontainers.image.version": version,
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.source": "https://github.com/postrider/postrider",
            },
        },
    }


def digest(blob: bytes) -> str:
    return "sha256:" + hashlib.sha256(blob).hexdigest()


def path(blob: bytes) -> str:
    return "blobs/" + digest(blob).replace(":", "/")


def descriptor(kind: str, blob: bytes) -> dict[str, object]:
    return {"mediaType": MEDIA_TYPE + kind, "digest": digest(blob), "size": len(blob)}


def document(kind: str, **fields: object) -> bytes:
    return json.dumps({"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, **fields}).encode()


def image(binary: Path, architecture: str, version: str) -> bytes:
    plain = file_system(binary)
    layer = gzip.compress(plain, compresslevel=6, mtime=0)
    config = json.dumps(configuration(plain, architecture, version)).encode()
    manifest = document(
        "manifest.v1+json",
        config=descriptor("config.v1+json", config),
        layers=[descriptor("layer.v1.tar+gzip", layer)],
    )
    tag = "v" + version.replace("+", "-")
    tagged = descriptor("manifest.v1+json", manifest)
    tagged["annotations"] = {
        "org.opencontainers.image.ref.name": tag,
        "io.containerd.image.name": f"docker.io/library/postrider:{tag}",  # what "postrider:TAG" stands for
    }

    files = {path(blob): blob for blob in (layer, config, manifest)}
    files["oci-layout"] = b'{"imageLayoutVersion": "1.0.0"}'
    files["index.json"] = document("index.v1+json", manifests=[tagged])
    for_docker = [{"Config": path(config), "RepoTags": [f"postrider:{tag}"], "Layers": [path(layer)]}]
    files["manifest.json"] = json.dumps(for_docker).encode()
    return tar(files)


if __name__ == "__main__":
    if len(sys.argv) != 5:
        raise SystemExit(__doc__)
    Path(sys.argv[4]).write_bytes(image(Path(sys.argv[1]), sys.argv[2], sys.argv[3]))
