import type { Epoch } from '../../core/shard/state.ts';
import type { Log } from '../../log/log.ts';
import { backoffFor } from '../../log/log.ts';
import type { Metrics } from '../../obs/metrics.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { type HubError, retryable } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { OwnerRecordWriter } from '../../wire/records/owner-record.ts';

/** One in this many attempts is logged, which is at most every ten seconds. */
const REPORT_TRIES = 60;

/** Options of {@link FencedAppends}. */
export interface FencedAppendsOptions {
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics?: Metrics;
  readonly shard: number;
  /**
   * Called when another owner has written since (`aborted`), or when the log will never accept the record. Nothing more
   * is appended then.
   */
  readonly fenced: (error: HubError) => void;
}

/**
 * Appends the records of an owner to its shard's log, one at a time, and repeats each until the log accepts it. Except
 * for the first one of an epoch, an append fails if another owner has written since. So a former owner is refused, and
 * stops.
 */
export class FencedAppends {
  /** Sequence number of the last accepted record. */
  last = 0;
  /** When that record was first sent. This owner was still the owner then, or later. */
  confirmedAt = -Infinity;
  /** Whether an append is in flight. */
  inFlight = false;
  /** When the last record was first sent. */
  sentAt = 0;
  private readonly options: FencedAppendsOptions;
  private epoch: Epoch = { revision: 0, counter: 0 };
  private appended = 0;
  /** The id of the last append. */
  private id = '';
  private closed = false;

  constructor(options: FencedAppendsOptions) {
    this.options = options;
  }

  /** Appends the first record of an epoch unconditionally. `taken` is called when the log has accepted it. */
  begin(epoch: Epoch, record: OwnerRecordWriter, taken: () => void): void {
    this.epoch = epoch;
    this.append(record, taken, true);
  }

  /** Appends a record. Its writer can be used again at once. Only one append may be in flight. */
  append(record: OwnerRecordWriter, taken: () => void, beginsEpoch = false): void {
    const { random, clock, shard } = this.options;
    const { revision, counter } = this.epoch;
    const tag = random.uint32();
    const bytes = record.finishRecord(tag, this.epoch, clock.now(), beginsEpoch);
    // With the tag, because two owners may begin the same epoch after the cluster has lost its latest revisions. The log
    // would take the records of one for repetitions of the other's.
    this.id = `o${shard}-${revision}-${counter}-${this.appended}-${tag.toString(36)}`;
    this.inFlight = true;
    this.sentAt = clock.now();
    this.send(bytes, beginsEpoch ? undefined : this.last, taken, 0);
  }

  /** Stops. No callback is called any more. */
  close(): void {
    this.closed = true;
  }

  private send(
    bytes: Uint8Array,
    expectedOwner: number | undefined,
    taken: () => void,
    attempt: number,
  ): void {
    const { log, shard, clock, random, logger, metrics } = this.options;
    const append = {
      subject: 'owner',
      bytes,
      settles: true,
      id: this.id,
      ...(expectedOwner === undefined ? {} : { expectedOwner }),
    } as const;
    log.append(shard, append, (error, sequence) => {
      if (error) metrics?.appendFailures.of(error.code).add();
      if (this.closed) return;
      if (error && mayPass(error)) {
        if (attempt % REPORT_TRIES === 1)
          logger.warn({ attempt, error: error.message }, 'decisions wait: the log does not take them');
        const wait = backoff(attempt, backoffFor(error), random.float());
        clock.after(wait, () => {
          if (!this.closed) this.send(bytes, expectedOwner, taken, attempt + 1);
        });
        return;
      }
      if (error) return this.options.fenced(error);
      metrics?.decisionSeconds.observe((clock.now() - this.sentAt) / 1000);
      metrics?.appendBytes.add(bytes.length);
      this.appended++;
      this.confirmedAt = this.sentAt;
      this.last = sequence;
      this.inFlight = false;
      taken();
    });
  }
}

/**
 * Whether the log may accept the same append later: when it answers again, has room, or an operator has restored the
 * permission to write. Other errors are final, and an owner that can't write must not go on.
 */
function mayPass(error: HubError): boolean {
  return error.code === 'permission' || (error.code !== 'aborted' && retryable(error));
}
