"""Builds the packages, publishes them on loopback, validates them and uses them. rehearse.sh runs this."""

import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import applications
import rules
import validate
from processes import ROOT, run
from registries import Registries


def rehearse(version: str, platforms: list[str], stack: ExitStack) -> None:
    tempfile.tempdir = stack.enter_context(tempfile.TemporaryDirectory())
    folder = Path(tempfile.tempdir)
    registries, dist = Registries(folder, stack), folder / "dist"

    print(f"== build {version} for {' '.join(platforms)}")
    run(
        ROOT / "scripts/package.sh",
        dist,
        VERSION=version,
        PLATFORMS=" ".join(platforms),
        REGISTRY=registries.oci,
    )
    run(ROOT / "scripts/package-sizes.sh", dist)
    print("== publish, twice")
    registries.publish(dist, version)
    print("== validate the metadata and the chart")
    validate.metadata(dist, version, registries)
    for platform in platforms:
        print(f"== validate {platform}")
        validate.platform(platform, dist, version, registries)

    applications.hide_go(Path(tempfile.mkdtemp()))
    for follow_guide in (applications.django, applications.express, applications.spring):
        seconds = follow_guide(Path(tempfile.mkdtemp()), version, registries)
        print(f"== {follow_guide.__name__}: {seconds:.0f} s from the install to a handled event, without Go")


if __name__ == "__main__":
    rules.check()
    with ExitStack() as cleanup:
        rehearse(sys.argv[1], sys.argv[2:], cleanup)
    print("rehearsal: passed")
