"""Runs the relay, alone or beside the development server."""

from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management import BaseCommand, CommandError, call_command
from django.utils import autoreload

from ...._drain import DrainReport
from ...._errors import RelayError
from ...._relay import Relay
from ...relay import create_relay


class Command(BaseCommand):  # type: ignore[misc]
    help = 'Deliver the events of the outbox. The options override those in POSTRIDER["relay"].'
    requires_system_checks = ()  # handle runs Postrider's own

    def add_arguments(self, parser: Any) -> None:
        parser.add_argument("handler", nargs="?", help="the dotted path of a function that takes an event")
        parser.add_argument("--celery", metavar="APP", help="forward tasks to this Celery application")
        parser.add_argument("--broker", metavar="URL", help="publish to this broker instead")
        parser.add_argument("--config", metavar="FILE", help="the relay's configuration file")
        parser.add_argument("--database", dest="using", metavar="ALIAS", help="the outbox's database")
        mode = parser.add_mutually_exclusive_group()
        mode.add_argument(
            "--once", action="store_true", help="deliver the events that are due, and fail if any are left"
        )
        mode.add_argument(
            "--runserver",
            nargs="?",
            const="",
            metavar="ADDRPORT",
            help="also run the development server, and reload both when the code changes",
        )

    def handle(self, **options: Any) -> None:
        names = "handler", "celery", "broker", "config", "using"
        overrides = {name: options[name] for name in names if options[name]}
        if options["runserver"] is not None:
            autoreload.run_with_reloader(self._develop, overrides, options["runserver"])
            return
        self.check(tags=["postrider"])  # a check of the project could need the broker, which may be down
        try:
            relay = self._relay(overrides)
            if options["once"]:
                self._report(relay.drain())
            else:
                relay.run()
        except RelayError as error:
            raise CommandError(error) from error

    def _report(self, report: DrainReport) -> None:
        self.stdout.write(f"delivered {report.delivered}, dropped {report.dropped}, dead {report.dead}")
        if report.left:
            raise CommandError("; ".join(f"left {left.what}: {left.why}" for left in report.left))

    def _develop(self, overrides: dict[str, Any], address: str) -> None:
        """The reloader calls this only in its child process, which has the current code."""
        self._relay(overrides).start()
        call_command("runserver", addrport=address, use_reloader=False)

    def _relay(self, overrides: dict[str, Any]) -> Relay:
        try:
            return create_relay(**overrides)
        except (ImportError, ImproperlyConfigured, TypeError, ValueError) as error:
            raise CommandError(f"{error} (see --help, and --traceback for the origin)") from error
