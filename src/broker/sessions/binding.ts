import { Share } from '../../core/lending/shared-window.ts';
import { isReplyQueue, replyMailbox } from '../../core/mailbox-name.ts';
import type { Consumer, ConsumerSpec } from '../owner/queues/consumer.ts';
import type { Owner } from '../owner/owner.ts';

/** An attachment on one shard, as its session sees it, wherever the owner is. */
export interface Binding {
  readonly mailbox: string;
  readonly shard: number;
  readonly spec: ConsumerSpec;
  /** The window that the client last requested; 0 means adaptive. */
  window: number;
  /** At the gateway: its part of the window that the worker shares among all partitions, if it has such a window. */
  readonly share: Share | undefined;
  /** The consumers at the owner, if that is local: one, and with a reply mailbox a second one at the session's queue. */
  consumers: readonly Consumer[];
  /** Number of unfinished tasks that remote owners have delivered through it. */
  relayed: number;
}

const NO_CONSUMERS: readonly Consumer[] = [];

/** Creates a binding that no owner serves yet. */
export function createBinding(mailbox: string, shard: number, spec: ConsumerSpec): Binding {
  const share = spec.lender instanceof Share ? spec.lender : undefined;
  return { mailbox, shard, spec, window: spec.window, share, consumers: NO_CONSUMERS, relayed: 0 };
}

/** Attaches the binding to a local owner. */
export function bind(binding: Binding, owner: Owner): void {
  const { mailbox } = binding;
  const spec =
    binding.window === binding.spec.window ? binding.spec : { ...binding.spec, window: binding.window };
  const hasReplyQueue = mailbox.startsWith('reply:') && !spec.listener && !isReplyQueue(mailbox);
  // Attach the reply queue first: other sessions get the contents of a queue whose session is not attached.
  const queue =
    hasReplyQueue && owner.attach(replyMailbox(mailbox.slice('reply:'.length), spec.sink.id), spec);
  // An array literal allocates exactly, whereas pushing to an empty array reserves 17 elements.
  binding.consumers = queue ? [owner.attach(mailbox, spec, queue), queue] : [owner.attach(mailbox, spec)];
}

/** Detaches the binding from its local owner, if it has one. */
export function unbind(binding: Binding, owner: Owner | undefined): void {
  for (const consumer of binding.consumers) owner?.detach(consumer);
  binding.consumers = NO_CONSUMERS;
}

/** Call when the binding's window has changed. */
export function resize(binding: Binding, owner: Owner | undefined): void {
  for (const consumer of binding.consumers) consumer.resize(binding.window);
  resume(binding, owner);
}

/** Call when the binding's session can accept more. */
export function resume(binding: Binding, owner: Owner | undefined): void {
  for (const consumer of binding.consumers) owner?.resume(consumer);
}
