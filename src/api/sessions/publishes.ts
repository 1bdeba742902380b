import { refusalOf } from '../../obs/internal-errors.ts';
import type { Clock } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Batch, Publisher, SessionContext } from '../tasks/publisher.ts';
import type { FrameSender, Transport } from './frame-sender.ts';
import type { SessionAuth } from './session-auth.ts';

/** The dependencies of {@link SessionPublishes}. */
export interface SessionPublishesOptions {
  readonly context: SessionContext;
  readonly publisher: Publisher;
  readonly auth: SessionAuth;
  readonly sender: FrameSender;
  readonly clock: Clock;
}

/** An unacknowledged batch. */
interface PendingBatch {
  /** The connection on which the batch last arrived. */
  arrivedOn: Transport | undefined;
  /** The number of batches that arrived before this one. */
  readonly position: number;
}

/** Publishes the batches of a session, and acknowledges them. */
export class SessionPublishes {
  private readonly options: SessionPublishesOptions;
  /** Unacknowledged batches, in order of arrival. */
  private readonly waiting = new ChurnMap<number, PendingBatch>();
  private received = 0;
  /** Callbacks that wait for all batches before their position. */
  private readonly waiters: { readonly position: number; readonly callback: () => void }[] = [];
  /** The negative key of the last batch that arrived without a number. */
  private unnumbered = 0;

  constructor(options: SessionPublishesOptions) {
    this.options = options;
  }

  /** Whether any batch is unacknowledged. */
  get pending(): boolean {
    return this.waiting.size > 0;
  }

  /** Calls the callback when all earlier batches are stored or refused. */
  after(callback: () => void): void {
    this.waiters.push({ position: this.received, callback });
    this.wakeWaiters();
  }

  private wakeWaiters(): void {
    if (this.waiters.length === 0) return;
    const [first] = this.waiting.values();
    const position = first?.position ?? this.received;
    // Deferred by one tick, because an owner applies a record just after the log acknowledges it.
    while (this.waiters.length > 0 && this.waiters[0]!.position <= position)
      this.options.clock.soon(this.waiters.shift()!.callback);
  }

  /** Publishes a batch, and acknowledges it under `number` when every task is durable or refused. */
  publish(number: number, batch: Batch): void {
    const { context, publisher, auth, sender } = this.options;
    // Some clients don't number their batches, so two batches with the number 0 are different batches.
    const key = number === 0 ? --this.unnumbered : number;
    const earlier = this.waiting.get(key);
    if (earlier) {
      // The pending ack also covers this copy.
      earlier.arrivedOn = sender.transport;
      return;
    }
    const pending: PendingBatch = { arrivedOn: sender.transport, position: this.received++ };
    this.waiting.set(key, pending);
    publisher.publishInSession(auth, batch, context, ({ durability, refused, details }) => {
      this.waiting.delete(key);
      this.wakeWaiters();
      // The client has reconnected and will resend the batch, which may succeed then.
      if (pending.arrivedOn !== sender.transport) return;
      if (refused.length === 0 && details === undefined) return sender.published(number, durability);
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      sender.send({ publishAck: [{ batch: BigInt(number), durability, refused: refusals, ...details }] });
    });
  }
}
