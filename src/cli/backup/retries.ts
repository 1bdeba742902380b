import { isTemporary } from '../../client/tasks/failures.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Screen } from '../../std/terminal.ts';
import type { Refusal } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { note } from '../output/output.ts';

/** How long a call is repeated while the cluster is unavailable, in milliseconds. */
const OUTAGE_MS = 60_000;
/** The pause before a retry, in milliseconds, unless the broker names another. */
const RETRY_MS = 1000;

/** Repeats the idempotent calls of a backup, a restore or an import, and says what it waits for. */
export class Retries {
  readonly #clock: Clock;
  readonly #screen: Screen;
  readonly #signal: AbortSignal;
  readonly #reported = new Set<string>();

  constructor(clock: Clock, screen: Screen, signal: AbortSignal) {
    this.#clock = clock;
    this.#screen = screen;
    this.#signal = signal;
  }

  /** Like {@link call}, but fails at once unless a broker has asked for a retry, because the address may be wrong. */
  async first<T>(attempt: () => Promise<T>): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      if (toHubError(error).retryAfterMs === undefined) throw error;
      return this.call(attempt);
    }
  }

  /** Repeats a call for a minute during an outage, and for as long as the broker is full. */
  async call<T>(attempt: () => Promise<T>): Promise<T> {
    for (let since = this.#clock.elapsed(); ;) {
      if (this.#signal.aborted) throw interruptedError();
      try {
        return await attempt();
      } catch (cause) {
        const error = toHubError(cause);
        if (error.code === 'exhausted') since = this.#clock.elapsed();
        if (!isTemporary(error) || this.#clock.elapsed() - since > OUTAGE_MS) throw cause;
        await this.#pause(error);
      }
    }
  }

  /** Sends items until each is accepted or permanently refused. Resolves with those refusals, by index. */
  async send<T>(
    items: readonly T[],
    attempt: (items: T[]) => Promise<{ readonly refused: readonly Refusal[] }>,
  ): Promise<Map<number, HubError>> {
    const refused = new Map<number, HubError>();
    const rest = [...items.keys()];
    while (rest.length > 0) {
      const indexes = rest.splice(0);
      const response = await this.call(() => attempt(indexes.map((index) => items[index]!)));
      let wait: HubError | undefined;
      for (const refusal of response.refused.toSorted((a, b) => a.index - b.index)) {
        const error = errorOfRefusal(refusal);
        if (isTemporary(error)) {
          rest.push(indexes[refusal.index]!);
          wait = error;
        } else refused.set(indexes[refusal.index]!, error);
      }
      if (wait) await this.#pause(wait);
    }
    return refused;
  }

  async #pause({ message, retryAfterMs = RETRY_MS }: HubError): Promise<void> {
    if (!this.#reported.has(message)) note(this.#screen, `Waiting: ${message}`);
    this.#reported.add(message);
    await sleep(this.#clock, retryAfterMs);
  }
}

/** The error after a signal. */
export function interruptedError(): HubError {
  return new HubError('cancelled', 'interrupted; run the same command again to continue');
}
