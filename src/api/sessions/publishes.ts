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
interface Waiting {
  /** The connection on which the batch last arrived. */
  saidOn: Transport | undefined;
  /** The number of batches that arrived before this one. */
  readonly place: number;
}

/** Publishes the batches of a session, and acknowledges them. */
export class SessionPublishes {
  private readonly options: SessionPublishesOptions;
  /** Unacknowledged batches, in order of arrival. */
  private readonly waiting = new ChurnMap<number, Waiting>();
  private taken = 0;
  /** Callbacks that wait for all batches before their position. */
  private readonly followers: { readonly place: number; readonly act: () => void }[] = [];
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
  after(act: () => void): void {
    this.followers.push({ place: this.taken, act });
    this.follow();
  }

  private follow(): void {
    if (this.followers.length === 0) return;
    const [first] = this.waiting.values();
    const place = first?.place ?? this.taken;
    // Deferred by one tick, because an owner applies a record just after the log acknowledges it.
    while (this.followers.length > 0 && this.followers[0]!.place <= place)
      this.options.clock.soon(this.followers.shift()!.act);
  }

  /** Publishes a batch, and acknowledges it under `number` when every task is durable or refused. */
  publish(number: number, batch: Batch): void {
    const { context, publisher, auth, sender } = this.options;
    // Some clients don't number their batches, so two batches with the number 0 are different batches.
    const key = number === 0 ? --this.unnumbered : number;
    const earlier = this.waiting.get(key);
    if (earlier) {
      // The pending ack also answers this copy.
      earlier.saidOn = sender.transport;
      return;
    }
    const pending: Waiting = { saidOn: sender.transport, place: this.taken++ };
    this.waiting.set(key, pending);
    publisher.publishInSession(auth, batch, context, ({ durability, refused, details }) => {
      this.waiting.delete(key);
      this.follow();
      // The client has reconnected and will resend the batch, which may succeed then.
      if (pending.saidOn !== sender.transport) return;
      if (refused.length === 0 && details === undefined) return sender.published(number, durability);
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      sender.say({ publishAck: [{ batch: BigInt(number), durability, refused: refusals, ...details }] });
    });
  }
}
