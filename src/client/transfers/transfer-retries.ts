import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { isTransient } from '../tasks/failures.ts';
import type { Link, PayloadCalls } from '../connection/link.ts';
import { unlessAborted } from '../../std/timeout.ts';

const RETRY = { initialMs: 100, maxMs: 2_000 };

/** What uploads and downloads need from a session. */
export interface TransferDependencies {
  readonly clock: Clock;
  readonly random: Random;
  /** How long a transfer is retried without progress, in milliseconds. */
  readonly retryMs: number;
  readonly currentLink: (timeoutMs: number) => Promise<Link>;
  readonly renewCredentials: (link: Link, error: HubError) => void;
}

/** The connections and retries of one upload or download. All waits reject with the reason of the signal. */
export class TransferRetries {
  private readonly deps: TransferDependencies;
  private readonly signal: AbortSignal;
  private link: Link | undefined;
  private failures = 0;
  private hasRenewed = false;
  private deadline = 0;

  constructor(deps: TransferDependencies, signal: AbortSignal) {
    this.deps = deps;
    this.signal = signal;
  }

  /** The calls of the current connection, as soon as there is one. */
  async connect(): Promise<PayloadCalls> {
    this.link = await unlessAborted(this.deps.currentLink(this.deps.retryMs), this.signal);
    const { payloads } = this.link;
    if (payloads === undefined)
      throw new HubError('unimplemented', "an in-process session can't transfer large payloads");
    return payloads;
  }

  /** Forgets earlier failures. */
  progressed(): void {
    this.failures = 0;
    this.hasRenewed = false;
  }

  /**
   * Waits until the next call may start. Throws the error if it is permanent, or the time for retries is used up. With
   * `isUnlimited`, the failure uses none of that time.
   */
  async recover(error: HubError, isUnlimited = false): Promise<void> {
    const { clock, random, retryMs, renewCredentials } = this.deps;
    this.signal.throwIfAborted();
    if (++this.failures === 1) this.deadline = clock.elapsed() + retryMs;
    if (error.code === 'unauthenticated' && !this.hasRenewed && this.link !== undefined) {
      this.hasRenewed = true;
      return renewCredentials(this.link, error);
    }
    const waitMs = error.retryAfterMs ?? backoff(this.failures, RETRY, random.float());
    if (isUnlimited) this.progressed();
    else if (!isTransient(error) || clock.elapsed() + waitMs > this.deadline) throw error;
    await sleep(clock, waitMs, this.signal);
    this.signal.throwIfAborted();
  }
}
