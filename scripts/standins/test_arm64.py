"""The build for linux/arm64 under qemu-user, which does not imitate ARM's weaker order of memory."""

import unittest

from programs import DEMO_PASSED, build, run

# The demo starts its own program again, so the kernel must hand ARM programs to QEMU. A new user
# namespace has its own table for that, and the machine's table stays as it is. An ELF file names
# its processor at byte 18.
WITH_QEMU = r"""
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
printf %s ":arm64:M:18:\xb7\x00::$(command -v qemu-aarch64):" >/proc/sys/fs/binfmt_misc/register
exec "$@"
"""


class UnderQemu(unittest.TestCase):
    def test_demo(self) -> None:
        print(run("qemu-aarch64", "--version").splitlines()[0], flush=True)
        # The demo has a lease of two seconds, which an emulated relay cannot keep behind other work.
        emulated = ["nice", "-n-10", "unshare", "--map-root-user", "--mount", "sh", "-ec", WITH_QEMU, "sh"]
        self.assertIn("linux/arm64", run(*emulated, build("linux/arm64"), "version"))
        self.assertRegex(run(*emulated, build("linux/arm64"), "demo", "--events=200"), DEMO_PASSED)
