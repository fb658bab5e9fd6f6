"""Pipes that a forked process must not keep.

A fork that kept the relay's standard input open would keep the relay alive after its parent's
death, and could write outcomes to it.
"""

import os
import threading
from contextlib import suppress
from io import FileIO
from weakref import WeakSet

no_fork = threading.RLock()
"""Hold this from opening a file until `close_in_forks` has it."""

_files: WeakSet[FileIO] = WeakSet()


def close_in_forks(file: FileIO) -> None:
    with no_fork:
        _files.add(file)


def _after_fork() -> None:
    for file in list(_files):
        with suppress(OSError):
            file.close()
    _files.clear()
    no_fork.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=no_fork.acquire, after_in_parent=no_fork.release, after_in_child=_after_fork)
