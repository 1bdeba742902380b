import type { JetStreamManager, Msg, NatsConnection, Subscription } from 'nats';
import { createInbox } from 'nats';
import { API, apiCode, fromNatsError } from '../../nats/errors.ts';
import { answerControl, pushConsumer, pushedOf, SILENCE_MS } from '../../nats/push-consumer.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';
import type { Heard } from '../bus.ts';
import type { Stored } from '../store.ts';

/** Pause between attempts to create a consumer, in milliseconds. */
const RETRY_MS = 200;
/** The age at which the tombstone of a removed key is purged, in milliseconds. */
const TOMB_MS = 3_600_000;

/** Options of a {@link NatsWatch}. */
export interface NatsWatchOptions {
  readonly nats: NatsConnection;
  readonly jsm: JetStreamManager;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stream: string;
  /** Prefix of the subjects of keys. */
  readonly subjects: string;
  /** Prefix of inboxes. */
  readonly inboxes: string;
  readonly changed: (key: string, stored: Stored | undefined) => void;
  readonly ready: () => void;
  /** Recreates the bucket after it was deleted. */
  readonly remake: () => Promise<void>;
  readonly stopped: () => void;
}

/**
 * Reports the contents of a bucket and then its changes, through a push consumer that is replaced whenever it may have
 * missed a message. Each consumer starts with the whole bucket, which is small. So missed changes are reported, and
 * removed keys are detected by their absence.
 */
export class NatsWatch implements Heard {
  private readonly options: NatsWatchOptions;
  private readonly given = new Set<string>();
  /** Keys that the current consumer has delivered; undefined once it has delivered all existing ones. */
  private pass: Set<string> | undefined;
  private tombs: { readonly subject: string; readonly sequence: number }[] = [];
  private readied = false;
  private attempt = 0;
  private stoppedAlready = false;
  private subscription: Subscription | undefined;
  private consumer: string | undefined;
  private delivered = 0;
  private heardAt = 0;
  private retry: Timer | undefined;

  constructor(options: NatsWatchOptions) {
    this.options = options;
    void this.open();
  }

  stop(): void {
    if (this.stoppedAlready) return;
    this.stoppedAlready = true;
    this.leave();
    this.retry?.cancel();
    this.options.stopped();
  }

  /** Replaces the consumer. */
  renew(): void {
    if (this.stoppedAlready) return;
    this.leave();
    this.retry?.cancel();
    void this.open();
  }

  /** Replaces the consumer if it has been silent for too long. */
  check(now: number): void {
    if (this.consumer !== undefined && Math.abs(now - this.heardAt) > SILENCE_MS) this.renew();
  }

  private leave(): void {
    const { jsm, stream } = this.options;
    this.attempt++;
    this.subscription?.unsubscribe();
    this.subscription = undefined;
    // If this fails, the server removes it after a while of inactivity.
    if (this.consumer !== undefined) jsm.consumers.delete(stream, this.consumer).catch(() => {});
    this.consumer = undefined;
  }

  private async open(): Promise<void> {
    const { nats, jsm, stream, clock } = this.options;
    const attempt = ++this.attempt;
    const stale = (): boolean => attempt !== this.attempt;
    this.pass = new Set();
    this.tombs = [];
    this.delivered = 0;
    const inbox = createInbox(this.options.inboxes);
    this.subscription = nats.subscribe(inbox, {
      callback: (error, message) => {
        if (stale()) return;
        if (error) this.failed(error);
        else this.take(message);
      },
    });
    try {
      const { name, num_pending: pending } = await jsm.consumers.add(stream, pushConsumer(inbox));
      if (stale()) return void jsm.consumers.delete(stream, name).catch(() => {});
      this.consumer = name;
      this.heardAt = clock.now();
      if (pending === 0 && this.delivered === 0) this.passed();
    } catch (error) {
      if (stale()) return;
      if (apiCode(error) === API.noStream) await this.remake();
      if (!stale()) this.failed(error);
    }
  }

  private async remake(): Promise<void> {
    const { logger, stream, remake } = this.options;
    logger.error({ stream }, 'the bucket of the cluster was deleted; recreating it');
    try {
      await remake();
    } catch (error) {
      logger.warn(
        { error: fromNatsError(error, 'creating the bucket').message },
        'the bucket could not be recreated',
      );
    }
  }

  private failed(cause: unknown): void {
    const { clock, logger, stream } = this.options;
    logger.debug(
      { error: fromNatsError(cause, `reading the stream ${stream}`).message },
      'watching the bucket failed; retrying',
    );
    this.leave();
    this.retry?.cancel();
    this.retry = clock.after(RETRY_MS, () => this.renew());
  }

  private take(message: Msg): void {
    const { nats, clock, subjects, changed } = this.options;
    this.heardAt = clock.now();
    const pushed = pushedOf(message);
    if (pushed === undefined) {
      const delivered = answerControl(nats, message);
      if (delivered === undefined) return;
      if (delivered !== this.delivered) this.renew();
      // The consumer is idle, so any initial messages that did not arrive were replaced by newer ones.
      else this.passed();
      return;
    }
    const { sequence } = pushed;
    if (pushed.delivered !== this.delivered + 1) return this.renew();
    this.delivered++;
    const key = message.subject.slice(subjects.length);
    if (message.headers?.has('KV-Operation') === true) {
      const age = clock.now() - Number(pushed.storedAt) / 1e6;
      if (age > TOMB_MS) this.tombs.push({ subject: message.subject, sequence });
      this.pass?.delete(key);
      this.given.delete(key);
      changed(key, undefined);
    } else {
      this.pass?.add(key);
      this.given.add(key);
      changed(key, { value: message.string(), revision: sequence });
    }
    if (pushed.isLast) this.passed();
  }

  /** Called when all existing messages have been delivered. */
  private passed(): void {
    const { pass, tombs, given } = this;
    if (pass === undefined || this.stoppedAlready) return;
    this.pass = undefined;
    for (const key of [...given]) {
      if (pass.has(key)) continue;
      given.delete(key);
      this.options.changed(key, undefined);
    }
    if (!this.readied) {
      this.readied = true;
      this.options.ready();
    }
    void this.clear(tombs);
  }

  private async clear(tombs: NatsWatch['tombs']): Promise<void> {
    const { jsm, stream } = this.options;
    try {
      for (const { subject, sequence } of tombs) {
        if (this.stoppedAlready) return;
        await jsm.streams.purge(stream, { filter: subject, seq: sequence + 1 });
      }
    } catch {
      // The next watch purges them.
    }
  }
}
