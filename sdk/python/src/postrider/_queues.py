"""Makes each queue of Celery a destination of its own, so that the relay keeps the queues apart.

All tasks share a topic, because routes and pauses name it. A header tells a task's queue, and a
route for that topic puts the header into the URL of the handler. The route also gives the header a
default, for the events that lack it.
"""

from urllib.parse import quote

_HEADER = "celery_queue"
_NO_QUEUE = "-"
_MARK = ";queue="  # a relay escapes these characters in a topic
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


def without_queue(destination: str, headers: dict[str, str]) -> str:
    """Undo what the route has added to a request: return the topic, and remove a default header."""
    topic, mark, queue = destination.partition(_MARK)
    if mark and queue == _NO_QUEUE:
        headers.pop(_HEADER, None)
    return topic
