import { replyMailbox } from '../../core/mailbox-name.ts';
import type { Consumer, ConsumerSpec } from '../owner/consumer.ts';
import type { Owner } from '../owner/owner.ts';

/** An attachment on one shard, as its session sees it, wherever the owner is. */
export interface Binding {
  readonly mailbox: string;
  readonly shard: number;
  readonly spec: ConsumerSpec;
  /** The window that the client last requested; 0 means adaptive. */
  window: number;
  /** The consumers at the owner, if that is local: one, and for results a second one at the session's reply queue. */
  consumers: readonly Consumer[];
  /** Number of unfinished tasks that remote owners have delivered through it. */
  relayed: number;
}

const NOBODY: readonly Consumer[] = [];

/** Creates a binding that no owner serves yet. */
export function seatOf(mailbox: string, shard: number, spec: ConsumerSpec): Binding {
  return { mailbox, shard, spec, window: spec.window, consumers: NOBODY, relayed: 0 };
}

/** Attaches the binding to a local owner. */
export function bind(seat: Binding, owner: Owner): void {
  const { mailbox } = seat;
  const spec = seat.window === seat.spec.window ? seat.spec : { ...seat.spec, window: seat.window };
  const hasLane = mailbox.startsWith('reply:') && !spec.listener;
  // Attach the reply queue first: other sessions get the contents of a queue whose session is not attached.
  const lane = hasLane && owner.attach(replyMailbox(mailbox.slice('reply:'.length), spec.sink.session), spec);
  // An array literal allocates exactly, whereas pushing to an empty array reserves 17 elements.
  seat.consumers = lane ? [owner.attach(mailbox, spec, lane), lane] : [owner.attach(mailbox, spec)];
}

/** Detaches the binding from its local owner, if it has one. */
export function unbind(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) owner?.detach(consumer);
  seat.consumers = NOBODY;
}

/** Call when the binding's window has changed. */
export function resize(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) consumer.resize(seat.window);
  resume(seat, owner);
}

/** Call when the binding's session can accept more. */
export function resume(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) owner?.resume(consumer);
}
