// The running calls of a handler.
//
// A relay repeats its request after the timeout, but a call cannot be cancelled. So the repeat waits
// for the call that still runs, and an answer that came too late is kept for the next repeat. A call
// keeps its place until it ends, whether or not a request waits for it.
//
// An answer can also cross the relay's timeout on its way. So the success of a slow call serves all
// repeats, while a failure serves one. A replay has another generation, and is no repeat.
import type { Answer } from "./answer.js";
import type { RelayedEvent } from "./cloudevent.js";

/** One request of the relay. */
export interface Request {
  readonly event: RelayedEvent;
  /** Reports whether the relay still waits for the answer. */
  readonly awaited: () => boolean;
  /** Calls the handler. It resolves to nothing if the call was aborted, which says nothing about the event. */
  readonly handle: () => Promise<Answer | undefined>;
}

interface Call {
  readonly awaited: () => boolean;
  answer?: Answer | undefined;
}

const delivered = 204;
const busy: Answer = [503];
const hung: Answer = [503, "", { "postrider-retry": "hung" }];
const keepFor = 600_000; // By then, another relay or an operator has taken the event.

/** Runs at most `concurrency` calls at once, and one for each event. */
export class Calls {
  readonly #running = new Map<string, Call>();
  readonly #late = new Map<string, { answer: Answer; expires: number }>(); // In the order of their expiry.
  readonly #waiting = new Set<() => void>();

  constructor(private readonly concurrency: number, private readonly timeout: number) {}

  async answer(request: Request): Promise<Answer> {
    const { source, id, replay, topic, key, headers } = request.event;
    const name = JSON.stringify([source, id, replay, topic, key, headers]); // Two branches can send the same event.
    // A refusal must come before the timeout, which the relay could hold against the event.
    const halfTime = performance.now() + this.timeout / 2;
    this.#forgetExpired();
    let joined: Call | undefined;
    while (request.awaited()) {
      const answer = joined?.answer ?? this.#late.get(name)?.answer;
      if (answer) {
        if (answer[0] !== delivered) this.#late.delete(name);
        return answer;
      }
      joined = this.#running.get(name);
      if (!joined && this.#running.size < this.concurrency) return this.#run(name, request, halfTime);
      const patience = halfTime - performance.now();
      if (patience <= 0 && this.#allHung()) return hung;
      if (patience <= 0 && !joined) return busy;
      await this.#nextEnd(patience > 0 ? patience : this.timeout);
    }
    return busy;
  }

  async #run(name: string, { awaited, handle }: Request, halfTime: number): Promise<Answer> {
    const call: Call = { awaited };
    this.#running.set(name, call);
    try {
      call.answer = await handle();
      const slowSuccess = call.answer?.[0] === delivered && performance.now() >= halfTime;
      if (call.answer && (slowSuccess || !awaited())) this.#late.set(name, { answer: call.answer, expires: performance.now() + keepFor });
      return call.answer ?? busy;
    } finally {
      this.#running.delete(name);
      for (const wake of this.#waiting) wake();
    }
  }

  #allHung(): boolean {
    return [...this.#running.values()].filter((call) => !call.awaited()).length >= this.concurrency;
  }

  /** Resolves when any call ends, or after the given time. */
  #nextEnd(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, milliseconds).unref();
      this.#waiting.add(wake);
    });
  }

  #forgetExpired(): void {
    for (const [name, { expires }] of this.#late) {
      if (performance.now() < expires) return;
      this.#late.delete(name);
    }
  }
}
