"""One pass of a relay, which delivers the events that are due and then exits."""

from dataclasses import dataclass

from ._errors import RelayError
from ._process import Command, launch


@dataclass(frozen=True)
class Leftover:
    """Due events that a pass has not delivered, with the cause."""

    database: str
    what: str
    why: str


@dataclass(frozen=True)
class DrainReport:
    """The numbers of events that one pass has delivered, dropped and dead-lettered, and what it has left."""

    delivered: int
    dropped: int
    dead: int
    left: tuple[Leftover, ...]


class Pass:
    """One run of "postrider relay --once". Unlike a Supervisor, it never starts another."""

    def __init__(self, command: Command, stop_timeout: float) -> None:
        self.process = launch(command, None, reports_start=False)
        self._stop_timeout = stop_timeout

    def stop(self) -> None:
        self.process.stop(self._stop_timeout)

    def report(self) -> DrainReport:
        """Return the report of a pass that has ended, or raise the reason why there is none."""
        line = self.process.report_line
        if line is None or self.process.broken:
            raise RelayError(f"the relay has failed: {self.process.cause_of_exit()}")
        if "error" in line:
            raise RelayError(line["error"] + (f"\nhint: {line['hint']}" if line.get("hint") else ""))
        report = line["report"]
        left = tuple(Leftover(each["database"], each["what"], each["why"]) for each in report["left"])
        return DrainReport(report["delivered"], report["dropped"], report["dead"], left)
