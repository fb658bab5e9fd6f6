"""Makes each queue of Celery a destination of its own, so that the relay keeps the queues apart.

All tasks share a topic, because routes and pauses name it. A header tells a task's queue, and a
route for that topic puts the header into its destination. The route also gives the header a
default, for the events that lack it.

The library sets up that route only for a relay without a configuration file. A file must have it itself.
"""

from urllib.parse import quote

_HEADER = "celery_queue"
_NO_QUEUE = "-"
_MARK = ";queue="  # the relay gives the handler only the topic before it
_LONGEST = 200

_topics: set[str] = set()


def headers_for(queue: str) -> dict[str, str] | None:
    return {_HEADER: quote(queue, safe="")[:_LONGEST]} if queue else None


def note_topic(topic: str) -> None:
    """Record that a forwarder of this process expects tasks in the topic."""
    _topics.add(topic)


def routes() -> list[dict[str, str]]:
    """Return the settings of a handler's routes, by their names in the environment."""
    apart = {"DESTINATION": f"{{topic}}{_MARK}{{header.{_HEADER}}}", f"HEADERS__{_HEADER}": _NO_QUEUE}
    return [*({"TOPIC": topic, **apart} for topic in sorted(_topics)), {"TOPIC": "*"}]


def without_default_queue(topic: str, headers: dict[str, str]) -> dict[str, str]:
    """Remove the header that the route has added."""
    if topic in _topics and headers.get(_HEADER) == _NO_QUEUE:
        del headers[_HEADER]
    return headers
