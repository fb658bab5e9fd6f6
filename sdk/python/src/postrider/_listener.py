"""The HTTP server on loopback through which a relay calls the application's handler.

Each side proves that it has this start's secret: the relay signs its request, and the listener
signs its answer with a receipt. A relay believes no other answer, so whatever the listener does
not answer with a receipt is retried forever. For that reason it limits neither the headers nor
the body, which http.server would do. Instead, the path begins with a random token, without
which nothing more is read.
"""

import base64
import hmac
import logging
import secrets
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from io import BufferedReader
from urllib.parse import unquote, urlencode

from ._calls import Answer, Calls
from ._errors import DecodeError
from ._forks import close_in_forks, no_fork
from ._queues import without_queue
from ._receive import from_webhook
from ._tasks import explanation, require_forwarding
from ._wire import Received
from .webhooks import _failure_response

_HOST = "127.0.0.1"
_LONGEST_REQUEST_LINE = 1 << 16
_FIRST_REQUEST_TIMEOUT = 120  # seconds; a relay closes its own idle connections sooner

_log = logging.getLogger("postrider")


def sign(key: bytes, id: str, timestamp: str, body: bytes) -> str:
    """Return a signature of Standard Webhooks."""
    mac = hmac.new(key, f"{id}.{timestamp}.".encode("latin-1"), "sha256")
    mac.update(body)
    return "v1," + base64.b64encode(mac.digest()).decode()


def receipt(key: bytes, id: str, timestamp: str, status: int) -> str:
    return sign(key, "receipt." + id, timestamp, b"%d" % status)


class Listener:
    """Serves each connection in a thread of its own, from its creation until `close`."""

    def __init__(self, handler: Callable[[Received], object], calls: Calls) -> None:
        self._handler, self._calls = handler, calls
        self._key, self._path = secrets.token_bytes(32), f"/{secrets.token_hex(16)}/"
        self._connections: set[socket.socket] = set()
        self._closed = False
        with no_fork:
            self._socket = close_in_forks(socket.create_server((_HOST, 0), backlog=socket.SOMAXCONN))
        self._address = self._socket.getsockname()
        threading.Thread(target=self._accept, name="postrider-listener", daemon=True).start()

    def url(self, concurrency: int) -> str:
        """Return the relay's broker URL, which contains the secret. The path carries the topic."""
        options = {
            "allow_private": _HOST,
            "concurrency": concurrency,
            "receipt": "true",
            "reject_statuses": 500,
            "secret": "whsec_" + base64.b64encode(self._key).decode(),
            "suspect_unanswered": "true",
        }
        return f"http://{_HOST}:{self._address[1]}{self._path}{{destination}}?{urlencode(options)}"

    def close(self) -> None:
        self._closed = True
        with suppress(OSError):  # closing the socket would not end a call of accept
            socket.create_connection(self._address, timeout=1).close()
        self._socket.close()
        for connection in list(self._connections):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while not self._closed:
            try:
                connection = close_in_forks(self._socket.accept()[0])
                threading.Thread(
                    target=self._serve, args=[connection], name="postrider-handler", daemon=True
                ).start()
            except TimeoutError:  # the application has set a default timeout for sockets
                continue
            except (OSError, RuntimeError) as error:  # no file descriptor or no thread is left
                if not self._closed:
                    _log.error("the relay's connection cannot be accepted: %s", error)
                    time.sleep(1)

    def _serve(self, connection: socket.socket) -> None:
        self._connections.add(connection)
        try:
            with suppress(OSError, ValueError), connection, connection.makefile("rb") as reader:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.settimeout(_FIRST_REQUEST_TIMEOUT)
                while not self._closed and self._exchange(connection, reader):
                    pass
        finally:
            self._connections.discard(connection)

    def _exchange(self, connection: socket.socket, reader: BufferedReader) -> bool:
        """Answer one request, and return whether another may follow. A malformed one raises ValueError."""
        method, path, _ = reader.readline(_LONGEST_REQUEST_LINE).decode("latin-1").split(" ")
        if method != "POST":  # a relay sends HEAD when it starts
            return _refuse(connection, 405)
        if not _equal(path[: len(self._path)], self._path):
            return _refuse(connection, 401)
        if connection.gettimeout() is not None:
            connection.settimeout(None)

        headers = {}
        while (line := reader.readline()) != b"\r\n":
            name, value = line.decode("latin-1").split(":", 1)
            headers[name.lower()] = value.strip(" \t\r\n")
        if "expect" in headers:
            connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        body = reader.read(int(headers.get("content-length", 0)))

        id, timestamp = headers.get("webhook-id", ""), headers.get("webhook-timestamp", "")
        if not _equal(headers.get("webhook-signature", ""), sign(self._key, id, timestamp, body)):
            return _refuse(connection, 401)
        destination = without_queue(path[len(self._path) :], headers)
        topic = unquote(unquote(destination))  # a relay encodes it twice
        status, answer = self._handle(headers, body, topic)
        proof = {"postrider-receipt": receipt(self._key, id, timestamp, status)}
        _respond(connection, status, answer | proof)
        return True

    def _handle(self, headers: dict[str, str], body: bytes, topic: str) -> Answer:
        try:
            event = from_webhook(headers, body, unsigned=True, topic=topic)
        except DecodeError as error:
            _log.error("%s (hint: give the route the format cloudevents or structured)", error)
            return 400, {}
        return self._calls.answer(event, self._call)

    def _call(self, event: Received) -> Answer:
        try:
            try:
                with require_forwarding(event):
                    self._handler(event)
            except Exception as error:
                return _failure_response(error)
        except BaseException as failure:  # also SystemExit, which would end only this thread
            _log.exception("the handler failed for event %s", event.id)
            return 500, explanation(failure)
        return 204, {}


def _equal(given: str, secret: str) -> bool:
    return hmac.compare_digest(given.encode(), secret.encode())


def _respond(connection: socket.socket, status: int, headers: dict[str, str]) -> None:
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(f"HTTP/1.1 {status} \r\ncontent-length: 0\r\n{lines}\r\n".encode())


def _refuse(connection: socket.socket, status: int) -> bool:
    _respond(connection, status, {"connection": "close"})
    return False
