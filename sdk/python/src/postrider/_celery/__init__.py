"""The parts of `postrider.celery`.

Celery builds each message in the caller, as it always does, so routes, signals and Task classes
see the caller's context. `calls` gives Celery a producer that records the message, `messages` turns
it into an event, and `transactions` chooses where that is written. `results` keeps the caller away
from the result backend, and `forwarding` later does what was recorded.

The hooks are on Celery's classes, because tasks and signatures can exist before `install`. They
pass a call on unchanged unless its application is installed or a block names a transaction.
"""
