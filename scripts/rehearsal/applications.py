"""Follows the guides in new projects, with Postrider installed by its name.

Each function returns the seconds from the start of that install to a handled event.
"""

import os
import re
import sys
import time
from pathlib import Path
from urllib.request import urlopen

from processes import MAVEN, ROOT, free_port, run, serve
from registries import Registries


def block(guide: str, language: str, containing: str) -> str:
    """Return the first such code block of a guide."""
    page = (ROOT / "docs/guides" / guide).read_text("utf-8")
    for code in re.findall(rf"(?s)```{language}\n(.*?)```", page):
        if containing in code:
            return str(code)
    raise SystemExit(f"rehearsal: {guide} has no {language} block with {containing!r}")


def django(project: Path, version: str, registries: Registries) -> float:
    run(sys.executable, "-m", "venv", project / "venv")
    python = project / "venv/bin/python"
    [pinned] = re.findall(r"Django==\S+", (ROOT / "sdk/python/tools/requirements.txt").read_text())
    run(python, "-m", "pip", "install", pinned)
    run(python, "-m", "django", "startproject", "mysite", project)
    for name in ("mysite/settings.py", "mysite/urls.py"):
        with (project / name).open("a") as file:
            file.write(block("python.md", "python", f"# {name}"))

    began, port = time.monotonic(), free_port()
    index = ["--index-url", registries.python, "--no-cache-dir"]
    run(python, "-m", "pip", "--isolated", "install", *index, "postrider-outbox")
    run(python, "manage.py", "migrate", cwd=project)
    command = ["manage.py", "postrider_relay", "--runserver", f"127.0.0.1:{port}"]
    with serve(python, *command, cwd=project, PYTHONUNBUFFERED="1") as server:
        server.await_port(port)
        urlopen(f"http://127.0.0.1:{port}/order").close()
        server.await_output("handled {'id': 17}")
        return time.monotonic() - began


def express(folder: Path, version: str, registries: Registries) -> float:
    # Express comes from the library's tools. Node.js finds it above the project.
    (folder / "node_modules").symlink_to(ROOT / "sdk/typescript/node_modules")
    project, port = folder / "shop", free_port()
    project.mkdir()
    (project / "package.json").write_text('{"name": "shop", "private": true}')
    (project / "app.mjs").write_text(block("typescript.md", "js", "startRelay").replace("3000", str(port)))

    began = time.monotonic()
    source = ["--registry", registries.npm, f"--cache={folder / 'cache'}"]
    run("npm", "install", *source, "--ignore-scripts", "postrider", cwd=project)
    run("npx", "--offline", "postrider", "migrate", "up", "--database", "sqlite:shop.db", cwd=project)
    with serve("node", "app.mjs", cwd=project) as server:
        server.await_port(port)
        urlopen(f"http://127.0.0.1:{port}/orders/pen", data=b"").close()
        server.await_output("handled order.placed { item: 'pen' }")
        return time.monotonic() - began


def spring(project: Path, version: str, registries: Registries) -> float:
    dependencies = block("spring.md", "xml", "starter").replace("0.0.0-SNAPSHOT", version)
    pom = Path(__file__).with_name("pom.xml").read_text().replace("<!-- DEPENDENCIES -->", dependencies)
    files = {
        "pom.xml": pom.replace("REPOSITORY", registries.maven).replace("VERSION", version),
        "src/main/resources/application.properties": block("spring.md", "properties", "relay.handler"),
        "src/main/java/shop/Shop.java": "package shop;\n" + block("spring.md", "java", "class Shop"),
    }
    for name, text in files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)

    began = time.monotonic()
    migrate = [
        "-Dexec.mainClass=io.github.postrider.Command",
        "-Dexec.args=migrate up --database sqlite:app.db",
    ]
    run(*MAVEN, "-q", "exec:java", *migrate, cwd=project)
    with serve(*MAVEN, "-q", "spring-boot:run", cwd=project) as server:
        server.await_output('handled order.placed: {"total":42}')
        return time.monotonic() - began


def hide_go(links: Path) -> None:
    """Take Go and any installed postrider out of PATH, and keep the other programs of their folders."""
    hidden = {"go", "postrider"}
    folders = [Path(folder) for folder in os.get_exec_path()]
    for i, folder in enumerate(folders):
        if any((folder / name).exists() for name in hidden):
            folders[i] = links / str(i)
            folders[i].mkdir()
            for name in set(os.listdir(folder)) - hidden:
                (folders[i] / name).symlink_to(folder / name)
    os.environ["PATH"] = os.pathsep.join(map(str, folders))
