import { namespaceOf } from '../../core/namespace.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Outcome } from '../../core/shard/state.ts';
import type { Subscriptions } from '../../core/shard/subscription.ts';
import { Flag, Kind, State } from '../../core/shard/task-table.ts';
import { entryLength } from '../../wire/records/entry.ts';
import type { TaskTimers } from './task-timers.ts';
import type { Consumer } from './consumer.ts';
import { PendingTransition, type Uncommitted } from './uncommitted.ts';
import type { Transitions } from './transitions.ts';
import type { Journal } from './journal.ts';

/** Maximum number of copies in one operation. */
const FANOUT = 4000;

/**
 * Who a broadcast reaches in a shard: the agents of each namespace with an attachment. They are noted as they come and
 * go, so that a namespace pays for its own agents only.
 */
export class Audience {
  private readonly state: ShardState;
  private readonly subscriptions: Subscriptions<Consumer>;
  /** Mailboxes of agents. */
  private readonly byNamespace = new Map<string, Set<number>>();

  constructor(state: ShardState, subscriptions: Subscriptions<Consumer>) {
    this.state = state;
    this.subscriptions = subscriptions;
  }

  /** Call this when an attachment to the mailbox has come or gone, while the mailbox exists. */
  review(mailbox: number): void {
    const name = this.state.mailboxes.name(mailbox);
    if (name.startsWith('type:') || name.startsWith('reply:')) return;
    const namespace = namespaceOf(name);
    const agents = this.byNamespace.get(namespace);
    if (!this.subscriptions.attachedTo(mailbox)) {
      agents?.delete(mailbox);
      if (agents?.size === 0) this.byNamespace.delete(namespace);
    } else if (agents) agents.add(mailbox);
    else this.byNamespace.set(namespace, new Set([mailbox]));
  }

  /** The number of agents that a broadcast in that namespace reaches at most, whatever its type. */
  size(namespace: string): number {
    return this.byNamespace.get(namespace)?.size ?? 0;
  }

  /** The namespaces with agents. */
  get namespaces(): Iterable<string> {
    return this.byNamespace.keys();
  }

  /** Gives a copy of the broadcast to all of them that take its type. */
  fanOut(slot: number, journal: Journal): void {
    const { state, subscriptions } = this;
    const { tasks, batches, mailboxes, types } = state;
    const type = types.text(tasks.type[slot]!);
    const names: string[] = [];
    for (const id of this.byNamespace.get(namespaceOf(mailboxes.name(tasks.mailbox[slot]!))) ?? [])
      if (subscriptions.serves(id, type)) names.push(mailboxes.name(id));
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    // `slice` on a Buffer would not copy, and the record must stay as it is in the log.
    const entry = Uint8Array.from(bytes.subarray(offset, offset + entryLength(bytes, offset)));
    entry[10] = entry[10]! | Flag.once;
    for (let first = 0; first < names.length; first += FANOUT) {
      const some = names.slice(first, first + FANOUT);
      journal.reserve(some.length);
      journal.record.fanout(some, type, entry);
    }
  }
}

/** Options of {@link Broadcasts}. */
export interface BroadcastsOptions {
  readonly state: ShardState;
  readonly audience: Audience;
  readonly journal: Journal;
  readonly endings: Transitions;
  readonly decisions: Uncommitted;
  readonly agenda: TaskTimers;
  /** See `OwnerOptions.graceMs`. */
  readonly graceMs: number;
  /** See `OwnerOptions.strangersUntil`. */
  readonly strangersUntil: () => number;
}

/** Fans out broadcasts, each as soon as its recipients have had the time to attach, which is long after a restart. */
export class Broadcasts {
  private readonly options: BroadcastsOptions;
  private isOpen = false;
  /** Those that have arrived before it was {@link open}. */
  private early: number[] = [];

  constructor(options: BroadcastsOptions) {
    this.options = options;
  }

  /** Call this when sessions have said where they are attached. */
  open(now: number): void {
    this.isOpen = true;
    for (const slot of this.early.splice(0)) if (this.waits(slot)) this.fanOut(slot, now);
  }

  /** A broadcast has arrived. */
  arrived(slot: number, now: number): void {
    if (this.isOpen) this.fanOut(slot, now);
    else this.early.push(slot);
  }

  /** A broadcast that was found in the log has waited for `graceMs`, so that its recipients could come back. */
  waited(slot: number, now: number): void {
    const { agenda, graceMs, strangersUntil } = this.options;
    const until = strangersUntil();
    if (until <= now) this.fanOut(slot, now);
    else agenda.after(slot, Math.min(until - now, graceMs));
  }

  /** Whether the slot still holds a broadcast that is to be fanned out. */
  private waits(slot: number): boolean {
    const { state, kind } = this.options.state.tasks;
    const isDecided = this.options.decisions.decided[slot] !== PendingTransition.nothing;
    return state[slot] === State.queued && kind[slot] === Kind.broadcast && !isDecided;
  }

  private fanOut(slot: number, now: number): void {
    const { audience, journal, endings } = this.options;
    audience.fanOut(slot, journal);
    endings.finishSilently(slot, Outcome.delivered, now);
  }
}
