"""The library's exceptions. A driver's own exceptions pass through unchanged."""

from datetime import timedelta


class Error(Exception):
    """The base of the library's exceptions."""


class NoTransactionError(Error):
    """No transaction is open, so the event would not commit together with its change."""


class UnsupportedClientError(NoTransactionError):
    """The library does not recognize the client, whether or not it is in a transaction."""


class TransactionEndedError(Error):
    """The transaction failed or ended early. Roll back, and do not acknowledge the message."""


class ValidationError(Error, ValueError):
    """A value breaks a rule. Nothing was written, and the transaction is still usable.

    `field` is the name of the value, such as `topic` or `headers["name"]`. `index` is the
    position of the event in a write, and otherwise None. The message never contains a
    payload, a key or a header's value.
    """

    def __init__(self, field: str, reason: str, index: int | None = None) -> None:
        super().__init__(field, reason, index)
        self.field, self.reason, self.index = field, reason, index

    def __str__(self) -> str:
        event = "" if self.index is None else f"event {self.index}: "
        return f"{event}{self.field}: {self.reason}"


class RowsError(Error):
    """The database did not confirm the rows of a statement. Roll back."""


class GapError(Error):
    """An event arrived before the previous version of its subject. Let the broker redeliver it."""


class DecodeError(Error, ValueError):
    """A message is not a CloudEvent of version 1.0 with an id. A redelivery fails the same way."""


class SignatureError(Error):
    """A webhook request is not signed with a known secret, or its timestamp is not recent."""


class RelayError(Error):
    """A relay cannot start. The message has the cause and a hint."""


class RetryLaterError(Error):
    """A handler raises this while something that it needs is down. The event uses no attempt.

    A view answers 503. `delay`, in seconds or as a timedelta, is how long the event waits.
    Events of other keys wait too only if none of them passes.
    """

    def __init__(self, message: str = "", *, delay: float | timedelta | None = None) -> None:
        super().__init__(message)
        self.delay = delay.total_seconds() if isinstance(delay, timedelta) else delay


class NeverRetryError(Error):
    """A handler raises this for an event that can never be applied.

    A relay and `consume` then make it a dead letter, unless `on_failure` is set to `block`.
    """
