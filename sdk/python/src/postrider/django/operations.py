"""The operation of the generated migrations."""

from typing import Any

from django.conf import settings
from django.db import router
from django.db.migrations.operations.base import Operation

from .._drivers.orm import DIALECTS
from .._keep_events import keep_events
from ..migrations import statements


class Step(Operation):  # type: ignore[misc]
    """Applies one step of `postrider.migrations`."""

    def __init__(self, step: int, *, checks_first: bool = False) -> None:
        self.step = step
        self.checks_first = checks_first

    def describe(self) -> str:
        return f"Step {self.step} of Postrider's tables"

    def state_forwards(self, app_label: str, state: Any) -> None:
        """Leave the state alone, so that makemigrations never sees the tables."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        self._run(app_label, schema_editor, down=False)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        self._run(app_label, schema_editor, down=True)

    def _run(self, app_label: str, editor: Any, *, down: bool) -> None:
        dialect = DIALECTS.get(editor.connection.vendor)  # a project can have other databases too
        if dialect and router.allow_migrate(editor.connection.alias, app_label):
            options = dict(getattr(settings, "POSTRIDER", {}))
            options.pop("flush", None)
            options.pop("relay", None)
            check = keep_events(dialect, **options) if down and self.checks_first else []
            for sql in check + statements(dialect, self.step, down=down, **options):
                editor.execute(sql, params=None)


def check_before_first_step_down(plan: Any = None, **_: Any) -> None:
    """Make a plan that drops the outbox look for events at its start, while the inbox is still there.

    The check is a part of the first step, so that `migrate --fake` skips it.
    """
    downs = [each for each, backwards in plan or () if backwards and each.app_label == "postrider"]
    if downs and not downs[-1].dependencies:
        downs[0].operations = [
            Step(each.step, checks_first=True) if isinstance(each, Step) else each
            for each in downs[0].operations
        ]
