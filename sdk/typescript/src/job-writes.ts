// Sends the commands of the jobs that are added together with one system call.
//
// ioredis writes each command by itself, which costs this process and Redis more than the command does.
// `addBulk` would avoid that too, but it has one outcome for all its jobs, and emits no event for them.
// So each job keeps its own `add`, and only the socket is corked meanwhile.
import type { Writable } from "node:stream";
import { scheduler } from "node:timers/promises";
import { hasMethod } from "./session.js";

interface QueueOnRedis {
  getBackend(): { client?: Promise<{ stream?: Writable }> };
}

const gathering = new WeakSet<object>();

/** Gathers what a queue writes until the pending promises have run. It does nothing for a cluster, or for another client than ioredis. */
export function gatherWrites(queue: object): void {
  if (gathering.has(queue) || !hasMethod(queue, "getBackend")) return;
  gathering.add(queue);
  void corkBriefly(queue as QueueOnRedis)
    .catch(() => undefined) // `add` reports a client that has failed.
    .finally(() => gathering.delete(queue));
}

async function corkBriefly(queue: QueueOnRedis): Promise<void> {
  const socket = (await queue.getBackend().client)?.stream;
  if (!socket || !hasMethod(socket, "uncork")) return;
  socket.cork();
  // The commands must leave before other work can block the event loop, because their keys could then move
  // on to another relay. The yield is for a test whose fake timers have replaced nextTick.
  await Promise.race([new Promise((resolve) => process.nextTick(resolve)), scheduler.yield()]);
  socket.uncork();
}
