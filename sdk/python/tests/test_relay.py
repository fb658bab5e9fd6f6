"""A relay that runs with the application."""

import asyncio
import os
import signal
import socket
import threading
from functools import partial, wraps
from pathlib import Path
from queue import SimpleQueue
from subprocess import PIPE, run

import pytest

from postrider import Event, Names, NeverRetryError, Outbox, Relay, RelayError, RetryLaterError
from postrider._handler_name import name_of
from processes import PATIENCE, alive, lines, python, until


def write(db, *events, names=None):
    with db.conn:
        db.sql("BEGIN IMMEDIATE")
        return Outbox(names, max_payload=1 << 24, max_headers=1 << 20).write(db.conn, *events)


def url(db):
    return f"sqlite:{db.url}"


def test_a_handler_gets_whole_events_in_order(shop, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    Path("postrider.yaml").write_text("meant for: another relay")
    monkeypatch.setenv("POSTRIDER_RELAY__LEASE", "meant for another relay")
    many = {f"h{n}": "é" for n in range(1000)}
    events = [
        Event("a/../é %41?#", b"\xff\0", key="é 1", type="t", headers=many, content_type="image/png"),
        Event("..", None),
        Event("large", bytes(3 << 20)),
        *(Event.json("orders", n, key="k") for n in range(50)),
    ]
    ids, got = write(shop, *events), SimpleQueue()
    with Relay(url(shop), got.put) as relay:
        pid, received = relay.pid, [got.get(timeout=PATIENCE) for _ in events]
    assert (alive(pid), relay.pid, shop.ids()) == (False, None, [])
    by_id = {e.id: e for e in received}
    assert [(by_id[id].topic, by_id[id].key, by_id[id].payload) for id in ids] == [
        (e.topic, e.key, e.payload) for e in events
    ]
    assert by_id[ids[0]].headers == many
    assert [e.json() for e in received if e.key == "k"] == list(range(50))


def test_failures_use_attempts_and_outages_do_not(shop):
    errors = {
        "bug": [KeyError()] * 9,
        "exit": [SystemExit()] * 9,
        "never": [NeverRetryError()] * 9,
        "down": [ConnectionRefusedError(), RetryLaterError()],
    }

    def handle(event):
        if event.topic == "lazy":
            return (n for n in ())
        if errors[event.topic]:
            raise errors[event.topic].pop()

    write(shop, *(Event(topic, b"1") for topic in (*errors, "lazy")))
    with Relay(url(shop), handle, max_attempts=2):
        until(lambda: not shop.ids())
    assert sorted(shop.column("SELECT topic FROM outbox_dead")) == ["bug", "exit", "lazy", "never"]
    assert {topic: len(left) for topic, left in errors.items()} == {
        "bug": 7,
        "exit": 7,
        "never": 8,
        "down": 0,
    }


def test_the_command_beside_python_needs_no_path(shop, command, monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr("sysconfig.get_path", lambda _: str(tmp_path))
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    with pytest.raises(RelayError, match="not installed"):
        Relay(url(shop), print).start()
    (tmp_path / "postrider").symlink_to(command)
    with Relay(url(shop), print) as relay:
        assert relay.pid


def test_a_stop_waits_for_the_handler(shop):
    began, finish = threading.Event(), threading.Event()
    write(shop, Event("orders", b"1"))
    with Relay(url(shop), lambda _: (began.set(), finish.wait()), timeout=PATIENCE) as relay:
        assert began.wait(PATIENCE)
        (stopping := threading.Thread(target=relay.stop)).start()
        stopping.join(0.2)
        waited = stopping.is_alive()
        finish.set()
    assert (waited, shop.ids()) == (True, [])


def test_a_killed_relay_is_restarted(shop, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with Relay("sqlite:shop.db", (got := SimpleQueue()).put) as relay:
        monkeypatch.chdir("/")
        os.kill(first := relay.pid, signal.SIGKILL)
        until(lambda: relay.pid != first)
        (id,) = write(shop, Event("orders", b"1"))
        assert got.get(timeout=PATIENCE).id == id


def test_an_asynchronous_handler_runs_on_the_applications_loop(shop):
    async def main():
        async def handle(event):
            await got.put(asyncio.get_running_loop())

        got = asyncio.Queue()
        with pytest.raises(TypeError, match="async with"):
            Relay(url(shop), handle).start()
        async with Relay(url(shop), handle):
            assert await asyncio.wait_for(got.get(), PATIENCE) is asyncio.get_running_loop()

    write(shop, Event("orders", b"1"))
    asyncio.run(main())
    assert shop.ids() == []


def test_an_asynchronous_handler_needs_no_loop_and_can_stop_a_run(shop):
    async def handle(event):
        await asyncio.sleep(0)
        threading.Thread(target=relay.stop).start()

    write(shop, Event("orders", b"1"))
    before = signal.getsignal(signal.SIGINT)
    (relay := Relay(url(shop), handle)).run()
    assert (shop.ids(), signal.getsignal(signal.SIGINT)) == ([], before)


def test_a_broker_and_other_names(shop, tmp_path):
    shop.migrate(names=(names := Names(prefix="p", table="events", inbox="i")))
    (id,) = write(shop, Event("orders", b"1"), names=names)
    with Relay(url(shop), broker=f"file:{tmp_path}/out", names=names):
        until(lambda: not shop.ids("events"))
    assert id in (tmp_path / "out").read_text()


def test_a_file_routes_between_the_handler_and_a_broker(shop, tmp_path, monkeypatch):
    monkeypatch.setenv("POSTRIDER_ADMIN__LISTEN", "off")
    (config := tmp_path / "relay.yaml").write_text(
        f"databases: [{{name: shop, url: '{url(shop)}'}}]\n"
        f"brokers: [{{name: log, url: 'file:{tmp_path}/out'}}]\n"
        "routes: [{topic: audit, broker: log}, {topic: orders, broker: default}]\n"
    )
    audit, order = write(shop, Event("audit", b"1"), Event("orders", b"1"))
    with Relay(handler=(got := []).append, config=config):
        until(lambda: not shop.ids())
    assert [e.id for e in got] == [order]
    assert audit in (tmp_path / "out").read_text()


@pytest.mark.full_tier
def test_only_replicas_share_an_outbox(shop, command, caplog):
    def status():
        return run([command, "status", "--database", url(shop)], capture_output=True, text=True, check=False)

    got, other = SimpleQueue(), []
    with Relay(url(shop), got.put), Relay(url(shop), got.put):
        write(shop, Event("orders", b"1"))
        got.get(timeout=PATIENCE)
        assert status().returncode == 0
        with Relay(url(shop), other.append, handler_name="billing"):
            until(lambda: "standing by" in caplog.text)
            ids = write(shop, *(Event("orders", b"1", key=str(n)) for n in range(20)))
            assert {got.get(timeout=PATIENCE).id for _ in ids} == set(ids)
            assert (refused := status()).returncode == 1
            assert "handler SimpleQueue.put" in refused.stdout
            assert "handler billing" in refused.stdout
    assert other == []


def test_a_handler_is_named_after_its_definition(tmp_path):
    class Callable:
        def __call__(self, event): ...

    assert {name_of(h) for h in (url, partial(url), wraps(url)(lambda _: None))} == {"test_relay.url"}
    assert name_of(Callable()).endswith(".Callable")
    (tmp_path / "billing.py").write_text(
        "from postrider._handler_name import name_of\ndef handle(event): ...\nprint(name_of(handle))"
    )
    for args in (["billing.py"], ["-m", "billing"], ["-c", "import billing"]):
        with python(*args, cwd=tmp_path, stdout=PIPE) as process:
            assert process.stdout.read() == "billing.handle\n"


def test_a_first_start_that_fails_raises(command, tmp_path):
    (tmp_path / "empty.db").touch()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for database, options, cause in (
            (f"sqlite:{tmp_path}/empty.db", {}, "migrate up"),
            (f"postgres://app:hunter2@127.0.0.1:{closed.getsockname()[1]}/shop", {}, "refused"),
            ("nonsense://", {}, "no adapter"),
            ("sqlite:shop.db", {"command": tmp_path / "absent"}, "absent"),
        ):
            with pytest.raises(RelayError, match=cause) as caught:
                (relay := Relay(database, print, **options)).run()
            assert "hunter2" not in str(caught.value)
            assert relay.pid is None
    until(lambda: not any(thread.name.startswith("postrider") for thread in threading.enumerate()))


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"handler": "nats://127.0.0.1"},
        {"handler": print, "broker": "stdout:"},
        {"handler": print, "timeout": 0},
        {"handler": print, "config": "relay.yaml", "max_attempts": 3},
    ],
)
def test_options_that_cannot_work_are_refused(options):
    with pytest.raises((TypeError, ValueError)):
        Relay("sqlite:shop.db", **options)


APPLICATION = """
import os, sys, time
from postrider import Relay

relay = Relay("sqlite:shop.db", lambda event: print(event.id))
relay.start()
if (fork := os.fork()) == 0:
    relay.stop()
    sys.exit()  # this runs the hooks of atexit
os.waitpid(fork, 0)
if (fork := os.fork()) == 0:
    time.sleep(3600)
print(relay.pid, fork)
exec(input())
"""


@pytest.mark.parametrize(
    "end",
    [
        "os.kill(os.getpid(), 9)",
        *(
            pytest.param(end, marks=pytest.mark.full_tier)
            for end in ("sys.exit()", "os.execvp('sleep', ['sleep', '3600'])")
        ),
    ],
)
def test_a_relay_ends_with_its_parent_and_not_with_a_fork(shop, tmp_path, end):
    with python("-c", APPLICATION, cwd=tmp_path, stdin=PIPE, stdout=PIPE) as app:
        relay, fork = map(int, app.stdout.readline().split())
        (id,) = write(shop, Event("orders", b"1"))
        assert (app.stdout.readline(), alive(relay)) == (id + "\n", True)
        print(end, file=app.stdin, flush=True)
        until(lambda: not alive(relay))
        assert alive(fork)
        assert shop.sql("SELECT * FROM outbox_relay") == []


SPAWNING = """
import multiprocessing, sys
from postrider import Relay
def deliver():
    Relay("sqlite:shop.db", print).drain()
if __name__ == "__main__":
    child = multiprocessing.get_context(sys.argv[1]).Process(target=deliver)
    child.start()
    child.join()
    sys.exit(child.exitcode)
"""


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_no_relay_starts_while_the_main_module_is_imported_again(shop, tmp_path, method):
    ids = write(shop, Event("orders", b"1"))
    (tmp_path / "app.py").write_text(SPAWNING + "deliver()")
    with python("app.py", method, cwd=tmp_path, stderr=PIPE) as app:
        assert "imports the main module again" in app.communicate(timeout=PATIENCE)[1]
    assert shop.ids() == ids

    (tmp_path / "app.py").write_text(SPAWNING)
    with python("app.py", method, cwd=tmp_path) as app:
        assert app.wait(PATIENCE) == 0
    assert shop.ids() == []


POOLING = """
import multiprocessing, sqlite3
from postrider import Event, Outbox
with sqlite3.connect("shop.db") as conn:
    conn.execute("BEGIN IMMEDIATE")
    Outbox().write(conn, Event("orders", b"1"))
multiprocessing.get_context("spawn").Pool(1).apply(abs, [1])
"""


def test_the_workers_of_a_pool_do_not_repeat_a_scripts_write(shop, tmp_path):
    (tmp_path / "app.py").write_text(POOLING)
    with python("app.py", cwd=tmp_path, stderr=PIPE) as app:
        for _ in range(2):
            assert "no event can be written" in next(line for line in app.stderr if "Error:" in line)
    assert len(shop.ids()) == 1


def test_sigterm_ends_a_run(shop, tmp_path):
    write(shop, Event("orders", b"1"))
    code = "import postrider; (r := postrider.Relay('sqlite:shop.db', lambda _: print(r.pid))).run()"
    with python("-c", code, cwd=tmp_path, stdout=PIPE) as app:
        app.stdout.readline()
        app.terminate()
        assert (app.wait(PATIENCE), shop.ids()) == (0, [])


GUNICORN = """
from postrider import Relay

bind, workers, preload_app, wsgi_app = "unix:web.sock", 2, True, "wsgiref.simple_server:demo_app"
control_socket_disable = True

def post_worker_init(worker):
    (relay := Relay("sqlite:shop.db", lambda event: None)).start()
    with open("started", "a") as file:
        file.write(f"{worker.pid} {relay.pid}\\n")
"""


@pytest.mark.full_tier
def test_each_relay_ends_with_its_worker_of_gunicorn(shop, tmp_path):
    def started(count):
        until(lambda: len(lines(tmp_path / "started")) >= count)
        return [list(map(int, line.split())) for line in lines(tmp_path / "started")]

    (tmp_path / "gunicorn.conf.py").write_text(GUNICORN)
    with python("-m", "gunicorn", cwd=tmp_path) as master:
        os.kill(started(2)[0][0], signal.SIGKILL)
        old = started(3)
        until(lambda: not alive(old[0][1]))
        master.send_signal(signal.SIGHUP)
        everyone = started(5)
        until(lambda: not any(alive(relay) for _, relay in old))
        write(shop, Event("orders", b"1"))
        until(lambda: not shop.ids())
        master.kill()
        until(lambda: not any(alive(relay) for _, relay in everyone))


def test_a_dead_letter_names_the_class_but_not_the_message(shop):
    write(shop, Event("orders", b'"Lovelace"'))
    Relay(url(shop), lambda event: {}[event.json()[::-1]], max_attempts=1).drain()
    assert shop.column("SELECT cause FROM outbox_dead") == [
        "the handler raised KeyError (hint: see the application's log)"
    ]


def test_as_many_calls_run_at_once_as_are_allowed(shop):
    together = threading.Barrier(3, timeout=PATIENCE)
    write(shop, *(Event("orders", b"1") for _ in range(3)))
    assert Relay(url(shop), lambda _: together.wait(), concurrency=3).drain().delivered == 3
    until(lambda: not any(thread.name == "postrider-handler" for thread in threading.enumerate()))


def test_an_older_command_must_be_upgraded(tmp_path):
    older = tmp_path / "postrider"
    older.write_text("#!/bin/sh\necho 'error: unknown flag: --writer-schema' >&2\nexit 2\n")
    older.chmod(0o700)
    with pytest.raises(RelayError, match="upgrade the command"):
        Relay("sqlite:shop.db", print, command=str(older)).start()


@pytest.mark.parametrize("kind", ["plain", "coroutine", "to_thread"])
def test_a_handler_can_stop_its_relay(shop, kind):
    def plain(event):
        relay.stop()

    async def coroutine(event):
        relay.stop()

    async def to_thread(event):
        await asyncio.to_thread(relay.stop)

    write(shop, Event("orders", b"1"))
    relay = Relay(url(shop), {"plain": plain, "coroutine": coroutine, "to_thread": to_thread}[kind])
    relay.run()
    assert (shop.ids(), relay.pid) == ([], None)  # had stop waited, the event would have timed out
