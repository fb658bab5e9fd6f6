"""The build for Windows under Wine, which is not Windows."""

import os
import re
import shutil
import subprocess
import unittest
from pathlib import Path

from programs import CACHE, DEMO_PASSED, ROOT, build, code_block, count_rows, new_folder, run, start

RUNTIMES = CACHE / "windows"
QUICK_START = code_block("README.md", "postrider init")


def windows_path(path: Path) -> str:
    return "Z:" + str(path.resolve()).replace("/", "\\")


def printed_steps(output: str) -> str:
    """Return the commands that "postrider init" has suggested."""
    return "".join(re.findall(r"(?m)^  (postrider .*\n)", output))


class UnderWine(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        prefix = new_folder()
        os.environ.update(
            WINEPREFIX=str(prefix),
            WINEPATH=windows_path(build("windows/amd64").parent),
            WINEDEBUG="-all",
            WINEDLLOVERRIDES="mscoree,mshtml=;winemenubuilder.exe=d",  # no downloads, and no menu entries
            LANG="C.UTF-8",
        )
        print(run("wine", "--version").splitlines()[-1], flush=True)
        run("wineboot", "--init")
        run("winecfg", "-v", "win10")
        library = prefix / "drive_c/windows/system32/bcryptprimitives.dll"
        source = Path(__file__).with_name("testdata") / "prng.c"
        run("x86_64-w64-mingw32-gcc", "-shared", source, "-ladvapi32", "-o", library)

    def setUp(self) -> None:
        self.folder = new_folder() / "my shöp"
        self.folder.mkdir()

    def tearDown(self) -> None:
        subprocess.run(["wineserver", "--kill"], check=False)  # only this prefix's, if it still runs

    def cmd(self, lines: str) -> str:
        checked = lines.replace("\n", "\nif errorlevel 1 exit 1\n")
        (self.folder / "steps.bat").write_text(checked, newline="\r\n")
        return run("wine", "cmd", "/c", "steps.bat", cwd=self.folder)

    def handle_and_kill(self, database: str, *command: str | Path, piped: bool = False) -> None:
        """Kill an application once it has handled an event. Its relay must then stop in order."""
        self.cmd(f"postrider migrate up --database sqlite:{database}\n")
        with start("wine", *command, cwd=self.folder, piped=piped) as application:
            application.await_output("handled ")
        run("wineserver", "--wait")  # until the relay has ended; Linux and Wine cannot share the open file
        self.assertEqual(count_rows(self.folder / database, "outbox_relay"), 0, "the lease is left")

    def test_demo(self) -> None:
        self.assertRegex(self.cmd("postrider demo\n"), DEMO_PASSED)

    def test_first_steps_in_cmd(self) -> None:
        output = self.cmd(QUICK_START)
        self.assertIn('"payload":42', output)
        self.assertIn('"payload":42', self.cmd(printed_steps(output)))

    def test_python(self) -> None:
        shutil.copytree(ROOT / "sdk/python/src/postrider", self.folder / "postrider")
        (self.folder / "shop.py").write_text(code_block("docs/guides/python.md", "# shop.py"))
        # Under Wine, Python can write only to a pipe, and Node.js only to a file.
        self.handle_and_kill("shop.db", RUNTIMES / "python/python.exe", "-u", "shop.py", piped=True)

    def test_node(self) -> None:
        library, installed = ROOT / "sdk/typescript", self.folder / "node_modules/postrider"
        shutil.copytree(library / "dist", installed / "dist")
        shutil.copy(library / "package.json", installed)
        (self.folder.parent / "node_modules").symlink_to(library / "node_modules")  # for Express
        program = code_block("docs/guides/typescript.md", "startRelay")
        (self.folder / "app.mjs").write_text(program.replace("listen(3000", "listen(0"))
        self.handle_and_kill("shop.db", RUNTIMES / "nodejs/node.exe", "app.mjs")

    def test_java_also_removes_earlier_copies_of_the_command(self) -> None:
        shutil.copytree(build("windows/amd64").parent, self.folder / "postrider-bin/windows-amd64")
        (self.folder / "FirstEvent.java").write_text(code_block("docs/guides/java.md", "class FirstEvent"))
        jars = CACHE / "sdk-java/repository/org"
        optional = [str(jar) for group in ("jspecify", "mongodb") for jar in (jars / group).rglob("*.jar")]
        paths = ["-cp", ":".join(optional), "-sourcepath", f"{ROOT}/sdk/java/postrider/src/main/java"]
        run("javac", "--release=25", *paths, "-d", ".", "FirstEvent.java", cwd=self.folder)
        resources = f".;{windows_path(max((jars / 'xerial/sqlite-jdbc').rglob('*.jar')))}"

        java, temporary = RUNTIMES / "openjdk/Library/lib/jvm/bin/java.exe", new_folder()
        options = ["-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={windows_path(temporary)}", "-cp", resources]
        for _ in range(2):
            self.handle_and_kill("app.db", java, *options, "FirstEvent")
        self.assertEqual(len(list(temporary.rglob("postrider.exe"))), 1)

    def test_go_takes_over_from_a_killed_process_before_its_lease_ends(self) -> None:
        shop = build("windows/amd64", "scripts/standins/testdata/shop")
        with start("wine", shop, "first", cwd=self.folder) as application:
            application.await_output("handled first")
            [lock] = self.folder.glob("shop.db-relay-*")
            run("wine", "cmd", "/c", f"del {lock.name} & exit 0", cwd=self.folder)
            self.assertTrue(lock.exists(), "a living relay's file can be removed")
        with start("wine", shop, "second", cwd=self.folder) as application:
            application.await_output("handled second")
            [seconds] = re.findall(r"handled second after (\S+) s", application.output())
        print(f"the takeover took {seconds} s", flush=True)
        self.assertLess(float(seconds), 30, "half of the lease has passed")
        self.assertFalse(lock.exists())


class InPowerShell(unittest.TestCase):
    """PowerShell 7 for Linux, whose mode Legacy passes arguments as Windows PowerShell 5.1 does."""

    def paste(self, lines: str, mode: str, folder: Path) -> str:
        settings = f"""
            $env:PATH = '{build("linux/amd64").parent}'
            $PSNativeCommandArgumentPassing = '{mode}'
            $PSNativeCommandUseErrorActionPreference = $true
            $ErrorActionPreference = 'Stop'
        """
        (folder / "steps.ps1").write_text(settings + lines)
        home = CACHE / "tools/powershell"
        env = [
            f"HOME={folder}",
            f"DOTNET_ROOT={home}/lib/dotnet",
            "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1",
            "POWERSHELL_TELEMETRY_OPTOUT=1",
            "POWERSHELL_UPDATECHECK=Off",
        ]
        return run("env", *env, home / "bin/pwsh", "-NoProfile", "-File", "steps.ps1", cwd=folder)

    def test_first_steps(self) -> None:
        for mode in ("Legacy", "Standard"):
            with self.subTest(mode):
                folder = new_folder()
                output = self.paste(QUICK_START, mode, folder)
                self.assertIn('"payload":42', output)
                self.assertIn('"payload":42', self.paste(printed_steps(output), mode, folder))
