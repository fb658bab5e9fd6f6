// The worker of "make compare-handlers". It handles groups of jobs until it is killed.
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const [name, database, command] = process.argv.slice(2);
const concurrency = 32;
const handled = new Set();

/** @param {{ n: number, of: number, ms: number }} job */
async function handle({ n, of, ms }) {
  if (ms) await sleep(ms);
  handled.add(n);
  if (handled.size < of) return;
  handled.clear();
  console.log("finished");
}

if (name === "Postrider") {
  const { startRelay } = await import("postrider/relay");
  await startRelay({ database, command, concurrency, handler: (event) => handle(event.json()) });
} else {
  process.env.NO_LOG_SUCCESS = "1";
  const { run } = createRequire(`${process.env.HANDLER_PEERS}/`)("graphile-worker");
  const batches = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
  await run({ preset: { worker: { connectionString: database, concurrentJobs: concurrency, ...batches } }, taskList: { bench: handle } });
}
console.log("started");
