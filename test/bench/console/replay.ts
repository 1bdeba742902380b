import { setTimeout as sleep } from 'node:timers/promises';

/** The polling rule of console/src/api/polling.ts. */
const IDLE_FACTOR = 10;
const MAX_INTERVAL_MS = 30_000;

/** A request that a screen repeats. */
export interface Poll {
  readonly path: string;
  /** `undefined` for an event stream, which stays open. */
  readonly intervalMs: number | undefined;
}

/** Sends the requests of open consoles, without a browser. */
export class Replay {
  /** The number of responses so far. */
  responses = 0;
  readonly #origin: string;
  /** The time until each request is due. It runs only during {@link during}, so short turns add up to one long one. */
  readonly #dueInMs: Map<Poll, number>;

  constructor(origin: string, polls: readonly Poll[]) {
    this.#origin = origin;
    // Consoles are opened at different times.
    this.#dueInMs = new Map(polls.map((poll) => [{ ...poll }, Math.random() * (poll.intervalMs ?? 0)]));
  }

  /** Sends each distinct request so many times, so that the broker has compiled its code as for consoles that stay open. */
  async warmUp(rounds: number): Promise<void> {
    const repeated = [...this.#dueInMs.keys()].filter(({ intervalMs }) => intervalMs !== undefined);
    const distinct = new Map(repeated.map((poll) => [poll.path, poll]));
    for (let round = 0; round < rounds; round++) for (const poll of distinct.values()) await this.#get(poll);
  }

  /** Sends the requests while `run` runs. Rejects if the broker refuses one. */
  async during<T>(run: () => Promise<T>): Promise<T> {
    const stop = new AbortController();
    const loops = [...this.#dueInMs.keys()].map((poll) =>
      poll.intervalMs === undefined
        ? this.#follow(poll, stop.signal)
        : this.#repeat(poll, poll.intervalMs, stop.signal),
    );
    const [output] = await Promise.all([run().finally(() => stop.abort()), ...loops]);
    return output;
  }

  async #repeat(poll: Poll, intervalMs: number, signal: AbortSignal): Promise<void> {
    let dueAt = performance.now() + this.#dueInMs.get(poll)!;
    while (await sleep(Math.max(0, dueAt - performance.now()), true, { signal }).catch(() => false)) {
      const start = performance.now();
      await this.#get(poll);
      this.responses++;
      const end = performance.now();
      dueAt = end + Math.min(MAX_INTERVAL_MS, Math.max(intervalMs, IDLE_FACTOR * (end - start)));
    }
    this.#dueInMs.set(poll, dueAt - performance.now());
  }

  async #follow(poll: Poll, signal: AbortSignal): Promise<void> {
    try {
      await this.#get(poll, signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  async #get({ path }: Poll, signal: AbortSignal | null = null): Promise<void> {
    const response = await fetch(this.#origin + path, { signal });
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    await response.arrayBuffer();
  }
}
