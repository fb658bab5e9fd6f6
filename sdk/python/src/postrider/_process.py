"""The command "postrider relay" as a child process, and the supervisor that restarts it.

The child stops when its standard input closes. Only this process has the other end of that
pipe, and the system closes it however this process ends. So a relay never outlives its parent.
With a handler, that pipe also carries the outcomes, so an orderly stop is a frame.

Under gevent, threads are greenlets, and one blocking call stops them all. So every wait uses a class
that gevent replaces, and looks it up late: a server may patch only after it has imported this module.
"""

import json
import logging
import os
import queue
import selectors
import shutil
import subprocess
import sys
import sysconfig
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from io import FileIO
from typing import Any

from ._calls import Calls
from ._errors import RelayError
from ._forks import close_in_forks, no_fork
from ._frames import BrokenFrameError, FrameWriter
from ._reimport import refuse_during_reimport

_START_TIMEOUT = 120  # seconds; a relay gives up on opening a database much sooner
_SERVER_START_TIMEOUT = 10  # seconds; gunicorn kills a worker that is silent for 30
_OUTAGE = " [outage]"
_FIRST_DELAY, _LONGEST_DELAY = 0.25, 30.0
_LEVELS = {"DEBUG": logging.DEBUG, "INFO": logging.INFO, "WARN": logging.WARNING}

_log = logging.getLogger("postrider.relay")


def find_command() -> str:
    """Return the command that is installed with this Python, whose environment need not be active."""
    packages = os.path.dirname(os.path.dirname(__file__))
    user = sysconfig.get_paths(sysconfig.get_preferred_scheme("user"))
    # These two folders are those of "pip install --user" and "pip install --target".
    own = user["scripts"] if packages == user["purelib"] else os.path.join(packages, "bin")
    beside = os.pathsep.join([own, sysconfig.get_path("scripts"), os.path.dirname(sys.executable)])
    if found := shutil.which("postrider", path=beside) or shutil.which("postrider"):
        return found
    raise RelayError(
        'the command "postrider" is not installed '
        "(hint: put it on the PATH, or pass its path as command=; an install from a clone builds it "
        'with Go 1.27, and "pip install -v" shows any error of that build)'
    )


@dataclass(frozen=True, repr=False)  # the environment has secrets
class Command:
    """How to run the relay. `calls` is None unless it has a handler."""

    args: Sequence[str]
    env: Mapping[str, str]
    calls: Calls | None


class _Process:
    """One run of the command. Its log goes to the logger "postrider.relay"."""

    def __init__(self, command: Command, cwd: str | None, reports_start: bool = True) -> None:
        self._calls = command.calls
        self._reports: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._last_words: deque[str] = deque(maxlen=20)
        self._ready = not reports_start
        self.report_line: dict[str, Any] | None = None  # the last line of a single pass
        self.broken = ""  # why its stream has ended early
        with no_fork, ExitStack() as theirs, ExitStack() as ours:
            stdin, to_relay = _pipe(theirs, ours)
            output, stdout = _pipe(ours, theirs)
            log, stderr = _pipe(ours, theirs)
            # In a session of its own, the relay gets no Ctrl-C. The application decides when it stops.
            self._popen = subprocess.Popen(
                command.args,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                env=command.env,
                cwd=cwd,
                start_new_session=True,
                creationflags=getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0),
            )
            ours.pop_all()
            for pipe in (to_relay, output, log):
                close_in_forks(pipe)
        self.pid = self._popen.pid
        self._stdin = FrameWriter(to_relay)
        if self._calls:
            self._calls.attach(self._stdin)
        self._readers = [
            threading.Thread(target=read, args=[pipe], name="postrider-output", daemon=True)
            for read, pipe in ((self._read_output, output), (self._read_log, log))
        ]
        for reader in self._readers:
            reader.start()

    def require_ready(self, in_server: bool) -> None:
        """Wait until the relay has opened a database, or raise. A server goes on during an outage."""
        timeout = _SERVER_START_TIMEOUT if in_server else _START_TIMEOUT
        try:
            report = self._reports.get(timeout=timeout).removeprefix("waiting: ")
        except queue.Empty:
            report = f"no answer within {timeout} s{_OUTAGE}"
        if in_server and report.endswith(_OUTAGE):
            _log.warning("the relay waits for its database: %s", report.removesuffix(_OUTAGE))
            return
        report = report or self.cause_of_exit()
        if report != "ready":
            raise RelayError(f"the relay cannot start: {report.removesuffix(_OUTAGE)}")

    def cause_of_exit(self) -> str:
        code = self.wait()
        cause = self.broken or "\n".join(self._last_words).removeprefix("error: ") or f"exit code {code}"
        if "unknown flag" in cause or "not valid with --once" in cause:
            cause += '\nhint: upgrade the command "postrider" to the release of this library'
        return cause

    def interrupt(self) -> None:
        """Tell the relay to finish the events in flight and exit."""
        if self._calls:
            self._stdin.send({"kind": "stop"})
        else:
            self._stdin.close()

    def await_exit(self, timeout: float | None) -> None:
        """Return when the relay has exited, or the time is up."""
        with suppress(subprocess.TimeoutExpired):
            self._popen.wait(timeout)

    def wait(self) -> int:
        code = self._popen.wait()
        self._stdin.close()
        for reader in self._readers:
            reader.join(5)  # a process that the command has started can keep a pipe open
        return code

    def stop(self, timeout: float) -> None:
        self.interrupt()
        try:
            self._popen.wait(timeout)
        except subprocess.TimeoutExpired:
            _log.warning("the relay has not stopped within %g s and is killed", timeout)
        finally:
            self._popen.kill()
        self.wait()

    def _read_output(self, pipe: FileIO) -> None:
        try:
            self._pass_on(self._calls.serve(self._stdin, _chunks(pipe)) if self._calls else _chunks(pipe))
        except BrokenFrameError as error:
            hint = "a wrapper of the command must print nothing"
            self.broken = f"the relay sent a broken frame: {error} (hint: {hint})"
            _log.error("%s", self.broken)
        finally:
            pipe.close()
            if self._calls:
                self._calls.detach(self._stdin)
                self._stdin.close()  # a relay that nobody reads must end
            self._reports.put("")

    def _pass_on(self, printed: Iterable[bytes]) -> None:
        for line in _lines(printed):
            if self._ready:  # from the broker "stdout:"
                with suppress(OSError, ValueError):
                    print(line + "\n", end="", flush=True)
            elif line.strip():
                self._ready = line.strip() == "ready"
                self._reports.put(line.strip())

    def _read_log(self, pipe: FileIO) -> None:
        for line in _lines(_chunks(pipe)):
            self.report_line = _report_in(line) or self.report_line
            level, text = _log_entry(line.rstrip())
            if level >= logging.ERROR:
                self._last_words.append(text)
            with suppress(Exception):  # if this thread ended, the application would lose the log
                _log.log(level, "%s", text)


def launch(command: Command, cwd: str | None, reports_start: bool = True) -> _Process:
    refuse_during_reimport(RelayError, "the relay cannot start")
    try:
        return _Process(command, cwd, reports_start)
    except OSError as error:
        raise RelayError(f"the relay cannot start: {error}") from error


def _lines(chunks: Iterable[bytes]) -> Iterator[str]:
    unread = bytearray()
    for chunk in chunks:
        unread += chunk
        if b"\n" in chunk:
            *lines, unread = unread.split(b"\n")
            yield from (line.decode(errors="replace") for line in lines)
    if unread:
        yield unread.decode(errors="replace")


def _chunks(pipe: FileIO) -> Iterator[bytes]:
    """Yield what a pipe has until it ends, and close it."""
    # Unlike epoll, poll needs no file descriptor. Some patches remove it.
    with pipe, getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
        selector.register(pipe, selectors.EVENT_READ)
        while True:
            if os.name == "posix":  # Windows can select only sockets
                selector.select()
            chunk = pipe.read(1 << 16)
            if not chunk:
                return
            yield chunk


def _pipe(closes_reader: ExitStack, closes_writer: ExitStack) -> tuple[FileIO, FileIO]:
    reader, writer = os.pipe()
    return closes_reader.enter_context(FileIO(reader)), closes_writer.enter_context(FileIO(writer, "w"))


def _report_in(line: str) -> dict[str, Any] | None:
    with suppress(ValueError):
        if isinstance(fields := json.loads(line), dict) and "report" in fields:
            return fields
    return None


def _log_entry(line: str) -> tuple[int, str]:
    """Return the level and the text of a line. The command's notes and last words are not JSON."""
    try:
        fields = json.loads(line)
        level, message = _LEVELS.get(fields.pop("level"), logging.ERROR), fields.pop("msg")
    except ValueError, KeyError, AttributeError, TypeError:
        return {"note": logging.INFO, "warning": logging.WARNING}.get(line.split(":")[0], logging.ERROR), line
    fields.pop("time", None)
    return level, " ".join([message, *(f"{name}={value!r}" for name, value in fields.items())])


class Supervisor:
    """Keeps one relay running. Only the first start can fail: later ones are repeated without limit."""

    def __init__(self, command: Command, stop_timeout: float, in_server: bool) -> None:
        self._launch = command, os.getcwd()  # relative paths must mean the same after a restart
        self._stop_timeout = stop_timeout
        self._lock, self._stopping = threading.Lock(), threading.Event()
        self.process = launch(*self._launch)
        try:
            self.process.require_ready(in_server)
            threading.Thread(target=self._watch, name="postrider-supervisor", daemon=True).start()
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        with self._lock:
            self._stopping.set()
        self.process.stop(self._stop_timeout)

    def _watch(self) -> None:
        delay = _FIRST_DELAY
        while True:
            began, code = time.monotonic(), self.process.wait()
            if self._stopping.is_set():
                return
            if time.monotonic() - began > _LONGEST_DELAY:
                delay = _FIRST_DELAY
            _log.error("the relay has ended with exit code %d, and restarts in %g s", code, delay)
            self._stopping.wait(delay)
            delay = min(2 * delay, _LONGEST_DELAY)
            with self._lock:
                try:
                    if not self._stopping.is_set():
                        self.process = _Process(*self._launch)
                except (OSError, RuntimeError) as error:
                    _log.error("the relay cannot start: %s", error)
