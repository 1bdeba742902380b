import type { JetStreamManager, Msg, NatsConnection } from 'nats';
import { createInbox, headers } from 'nats';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { API, fromNatsError } from '../../nats/errors.ts';
import { checkMayPublish, findMessage } from '../../nats/requests.ts';
import type { StreamView } from './stream-state.ts';
import type { Append } from '../log.ts';

/** Receives the sequence number of an append, or its error. */
export type Appended = (error: HubError | undefined, sequence: number) => void;

interface Pending {
  readonly stream: StreamView;
  readonly append: Append;
  readonly done: Appended;
  readonly sentAt: number;
  /** Milliseconds until the next attempt, if JetStream can't decide yet. */
  waitMs: number;
}

/** Options of {@link Appender}. */
export interface AppenderOptions {
  readonly nats: NatsConnection;
  readonly jsm: JetStreamManager;
  readonly clock: Clock;
  /** The prefix of the inbox for PubAcks. */
  readonly inboxes: string;
  /** Called with the time after which a new record was acknowledged, or its PubAck was given up. */
  readonly measured?: (stream: string, ms: number) => void;
}

interface PubAck {
  readonly seq?: number;
  readonly duplicate?: boolean;
  readonly error?: { readonly err_code?: number; readonly description?: string };
}

/** The timeout for a PubAck, in milliseconds. After it, the outcome of the append is unknown. */
const ACK_TIMEOUT_MS = 2000;
/** Milliseconds until an append that JetStream could not decide is sent again. The wait doubles each time. */
const RESEND_MS = 1;
/** The upper limit of that wait. It keeps a leader that can't store the append from being flooded with copies. */
const MAX_RESEND_MS = 128;
const ID_HEADER = 'Nats-Msg-Id';

/**
 * Publishes appends to streams, and receives all PubAcks through a single subscription.
 *
 * Every append carries its id, so retries within 30 s are stored only once. An owner's append also carries the expected
 * sequence number of the last owner record, which JetStream compares. If the comparison fails, the last owner record
 * shows whether an earlier attempt of the same append was stored after all.
 */
export class Appender {
  connected = true;
  private readonly nats: NatsConnection;
  private readonly jsm: JetStreamManager;
  private readonly clock: Clock;
  private readonly inbox: string;
  private readonly measured: AppenderOptions['measured'];
  private readonly pending = new ChurnMap<number, Pending>();
  private sent = 0;
  private whenIdle: (() => void)[] = [];

  constructor({ nats, jsm, clock, inboxes, measured }: AppenderOptions) {
    this.measured = measured;
    this.inbox = createInbox(inboxes);
    this.nats = nats;
    this.jsm = jsm;
    this.clock = clock;
    nats.subscribe(`${this.inbox}.*`, {
      callback: (error, message) => {
        if (error === null) this.onAck(message);
      },
    });
  }

  /** The number of appends that wait for their PubAcks. */
  get inFlight(): number {
    return this.pending.size;
  }

  /** Calls `done` once, asynchronously, within a few seconds. */
  append(stream: StreamView, append: Append, done: Appended): void {
    if (!this.connected) {
      this.clock.soon(() => done(unknownOutcome('NATS is not connected'), 0));
      return;
    }
    const token = ++this.sent;
    const pending = { stream, append, done, sentAt: this.clock.elapsed(), waitMs: RESEND_MS };
    this.pending.set(token, pending);
    this.send(token, pending);
  }

  /** Fails the appends whose PubAck is overdue. */
  expireOverdue(now: number): void {
    for (const [token, pending] of this.pending) {
      if (now - pending.sentAt < ACK_TIMEOUT_MS) return;
      this.measured?.(pending.stream.name, now - pending.sentAt);
      this.settle(token, unknownOutcome(`NATS has not responded for ${ACK_TIMEOUT_MS} ms`), 0);
    }
  }

  /** Fails all pending appends, because their PubAcks are lost with the connection. */
  lost(): void {
    this.connected = false;
    for (const token of [...this.pending.keys()]) {
      this.settle(token, unknownOutcome('the connection to NATS was lost'), 0);
    }
  }

  /** Fails the pending appends to a subject for which NATS has denied the permission. */
  denied(subject: string): void {
    for (const [token, { stream, append }] of [...this.pending]) {
      if (stream.subjects[append.subject] === subject) this.settle(token, forbidden(subject), 0);
    }
  }

  /** Resolves when no append is pending. */
  idle(): Promise<void> {
    if (this.pending.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.whenIdle.push(resolve));
  }

  /**
   * Checks whether the broker may append to the stream, by sending appends that no stream accepts.
   *
   * @throws HubError `permission` if it may not.
   */
  async probe({ subjects }: StreamView): Promise<void> {
    for (const subject of Object.values(subjects))
      await checkMayPublish(this.nats, subject, { action: 'appending to', timeout: ACK_TIMEOUT_MS });
  }

  private send(token: number, { stream, append }: Pending): void {
    const head = headers();
    head.set(ID_HEADER, append.id);
    if (append.expectedOwner !== undefined) {
      head.set('Nats-Expected-Last-Subject-Sequence', String(append.expectedOwner));
    }
    const reply = `${this.inbox}.${token}`;
    try {
      this.nats.publish(stream.subjects[append.subject], append.bytes, { reply, headers: head });
    } catch (error) {
      this.clock.soon(() => this.settle(token, fromNatsError(error, 'appending'), 0));
    }
  }

  private onAck(message: Msg): void {
    const token = Number(message.subject.slice(this.inbox.length + 1));
    const pending = this.pending.get(token);
    // The append has already failed. A retry gets its own PubAck.
    if (pending === undefined) return;
    if (message.data.length === 0) return this.settle(token, unknownOutcome('the stream has no leader'), 0);
    const { seq = 0, duplicate, error } = message.json<PubAck>();
    if (error === undefined) {
      if (seq > 0 && duplicate !== true)
        this.measured?.(pending.stream.name, this.clock.elapsed() - pending.sentAt);
      // Success with sequence 0 proves no commit. A server that was down during the check of the versions may report it.
      return seq > 0 ? this.settle(token, undefined, seq) : this.resend(token, pending);
    }
    switch (error.err_code) {
      case API.wrongLastSequence:
        return void this.resolveConflict(token, pending);
      case API.conditionalInFlight:
      case API.sameIdInFlight:
        return this.resend(token, pending);
      default:
        this.settle(token, fromNatsError({ api_error: error }, 'appending'), 0);
    }
  }

  /** Sends an undecided append again after a back-off, unless it is settled by then. */
  private resend(token: number, pending: Pending): void {
    this.clock.after(pending.waitMs, () => {
      if (this.pending.has(token)) this.send(token, pending);
    });
    pending.waitMs = Math.min(2 * pending.waitMs, MAX_RESEND_MS);
  }

  /**
   * Handles a failed sequence comparison. The append may still be stored, if the PubAck of an earlier attempt was lost.
   */
  private async resolveConflict(token: number, { stream, append }: Pending): Promise<void> {
    try {
      const last = await findMessage(this.jsm, stream.name, { last_by_subj: stream.subjects.owner });
      if (last?.header.get(ID_HEADER) === append.id) return this.settle(token, undefined, last.seq);
    } catch (error) {
      // Without the last record, the outcome of the append is unknown, whatever this error is.
      return this.settle(token, unknownOutcome(fromNatsError(error, 'reading').message), 0);
    }
    const expected = append.expectedOwner ?? 0;
    this.settle(
      token,
      new HubError(
        'aborted',
        `the last owner record of ${stream.name} is not ${expected}: another owner has written; release the shard`,
      ),
      0,
    );
  }

  private settle(token: number, error: HubError | undefined, sequence: number): void {
    const pending = this.pending.get(token);
    if (pending === undefined) return;
    this.pending.delete(token);
    pending.done(error, sequence);
    if (this.pending.size === 0) for (const resolve of this.whenIdle.splice(0)) resolve();
  }
}

function unknownOutcome(why: string): HubError {
  return new HubError('unavailable', `${why}; the outcome of the append is unknown: retry it`, {
    retryAfterMs: 100,
  });
}

function forbidden(subject: string): HubError {
  return new HubError(
    'permission',
    `NATS forbids appending to ${subject}; grant that permission to the broker's NATS user`,
  );
}
