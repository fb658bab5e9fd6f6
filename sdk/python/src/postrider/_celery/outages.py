"""Reports why tasks wait: briefly to the relay, and once in a while to the log."""

import logging
import re
import threading
from time import monotonic

from .._failure import causes

_QUIET_SECONDS = 60
_VOLATILE = re.compile(r"[0-9a-f-]*\d[0-9a-f-]*")  # such as the id of a request


def summary(error: BaseException) -> str:
    """Return one line. Later lines of an error can quote the message."""
    text = next(filter(None, map(str, causes(error))), "").partition("\n")[0]
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


class OutageLog:
    """Logs each cause at most once a minute, however many tasks fail for it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._logged: dict[str, float] = {}

    def note(self, task: str, cause: str) -> None:
        kind, now = _VOLATILE.sub("", cause), monotonic()
        with self._lock:
            self._logged = {each: at for each, at in self._logged.items() if now - at < _QUIET_SECONDS}
            if kind in self._logged:
                return
            self._logged[kind] = now
        logging.getLogger("postrider").warning("tasks such as %s cannot be sent, and wait: %s", task, cause)
