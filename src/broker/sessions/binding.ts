import { replyMailbox } from '../../core/mailbox-name.ts';
import type { Consumer, ConsumerSpec } from '../owner/consumer.ts';
import type { Owner } from '../owner/owner.ts';

/** An attachment, as its session knows it, whoever owns the mailbox. */
export interface Binding {
  readonly mailbox: string;
  readonly shard: number;
  readonly spec: ConsumerSpec;
  /** The window that the client asked for last; 0: adaptive. */
  window: number;
  /**
   * The consumers at the owner, if that is on this broker. There is one, or for replies a second one for the session's
   * own lane.
   */
  consumers: readonly Consumer[];
  /** Number of unfinished tasks that came through it from other brokers. */
  relayed: number;
}

const NOBODY: readonly Consumer[] = [];

/** A seat that no owner serves yet. */
export function seatOf(mailbox: string, shard: number, spec: ConsumerSpec): Binding {
  return { mailbox, shard, spec, window: spec.window, consumers: NOBODY, relayed: 0 };
}

/** Attaches the seat to an owner on this broker. */
export function bind(seat: Binding, owner: Owner): void {
  const { mailbox } = seat;
  const spec = seat.window === seat.spec.window ? seat.spec : { ...seat.spec, window: seat.window };
  const hasLane = mailbox.startsWith('reply:') && !spec.listener;
  // First, because others get what is in the lane of a session that is not attached to it.
  const lane = hasLane && owner.attach(replyMailbox(mailbox.slice('reply:'.length), spec.sink.session), spec);
  // Array literals are only as long as necessary. An array that is pushed to has room for 17.
  seat.consumers = lane ? [owner.attach(mailbox, spec, lane), lane] : [owner.attach(mailbox, spec)];
}

/** Detaches the seat from the owner on this broker that serves it, if there is one. */
export function unbind(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) owner?.detach(consumer);
  seat.consumers = NOBODY;
}

/** Call this when its window has changed. */
export function resize(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) consumer.resize(seat.window);
  resume(seat, owner);
}

/** Call this when its session can take more. */
export function resume(seat: Binding, owner: Owner | undefined): void {
  for (const consumer of seat.consumers) owner?.resume(consumer);
}
