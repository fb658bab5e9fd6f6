// Runs "postrider relay --once" as a child process, and reads the report that ends its log.
import { RelayError } from "./errors.js";
import { Child, type Command, relayError } from "./supervisor.js";

/** Due events that a pass has not delivered, with the cause. */
export interface Leftover {
  readonly database: string;
  readonly what: string;
  readonly why: string;
}

/** The numbers of events that one pass has delivered, dropped and dead-lettered, and what it has left. */
export interface DrainReport {
  readonly delivered: number;
  readonly dropped: number;
  readonly dead: number;
  readonly left: readonly Leftover[];
}

interface ReportLine {
  report: DrainReport;
  error?: string;
  hint?: string;
}

function reportIn(line: string): ReportLine | undefined {
  try {
    const fields = JSON.parse(line) as Partial<ReportLine> | null;
    return fields?.report && (fields as ReportLine);
  } catch {
    return undefined; // The command's notes and last words are not JSON.
  }
}

/** Resolves when the pass has ended. After `timeLimit` milliseconds, it waits only for the events in flight. */
export async function runPass(command: Command, timeLimit: number | undefined): Promise<DrainReport> {
  let last: ReportLine | undefined;
  const child = new Child({
    ...command,
    log(line) {
      const found = reportIn(line);
      if (found) last = found;
      else command.log(line);
    },
  });
  const timer = timeLimit === undefined ? undefined : setTimeout(() => void child.stop(), timeLimit);
  const reason = await child.ended;
  clearTimeout(timer);
  if (!last || child.broken) throw relayError(reason);
  if (last.error) throw new RelayError(last.hint ? `${last.error}\nhint: ${last.hint}` : last.error);
  return last.report;
}
