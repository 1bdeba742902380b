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
const MAX_FANOUT = 4000;

/**
 * The recipients of broadcasts in a shard: the attached agents, indexed by namespace, so that a broadcast costs time
 * only for the agents of its own namespace.
 */
export class Audience {
  private readonly state: ShardState;
  private readonly subscriptions: Subscriptions<Consumer>;
  /** The mailboxes of attached agents. */
  private readonly byNamespace = new Map<string, Set<number>>();

  constructor(state: ShardState, subscriptions: Subscriptions<Consumer>) {
    this.state = state;
    this.subscriptions = subscriptions;
  }

  /** Call after an attachment to the mailbox was added or removed, while the mailbox still exists. */
  update(mailbox: number): void {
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

  /** The maximum number of agents that a broadcast in the namespace reaches, whatever its type. */
  size(namespace: string): number {
    return this.byNamespace.get(namespace)?.size ?? 0;
  }

  /** The namespaces that have attached agents. */
  get namespaces(): Iterable<string> {
    return this.byNamespace.keys();
  }

  /** Writes a copy of the broadcast for each agent that accepts its type. */
  fanOut(slot: number, journal: Journal): void {
    const { state, subscriptions } = this;
    const { tasks, batches, mailboxes, types } = state;
    const type = types.text(tasks.type[slot]!);
    const names: string[] = [];
    for (const id of this.byNamespace.get(namespaceOf(mailboxes.name(tasks.mailbox[slot]!))) ?? [])
      if (subscriptions.serves(id, type)) names.push(mailboxes.name(id));
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    // `slice` on a Buffer would not copy, and the record must not be modified.
    const entry = Uint8Array.from(bytes.subarray(offset, offset + entryLength(bytes, offset)));
    entry[10] = entry[10]! | Flag.once;
    for (let first = 0; first < names.length; first += MAX_FANOUT) {
      const chunk = names.slice(first, first + MAX_FANOUT);
      journal.reserve(chunk.length);
      journal.record.fanout(chunk, type, entry);
    }
  }
}

/** Options of {@link Broadcasts}. */
export interface BroadcastsOptions {
  readonly state: ShardState;
  readonly audience: Audience;
  readonly journal: Journal;
  readonly transitions: Transitions;
  readonly uncommitted: Uncommitted;
  readonly timers: TaskTimers;
  /** See `OwnerOptions.graceMs`. */
  readonly graceMs: number;
  /** See `OwnerOptions.recoveryGraceUntil`. */
  readonly recoveryGraceUntil: () => number;
}

/** Fans out broadcasts once their recipients have had time to attach, which takes a grace period after a restart. */
export class Broadcasts {
  private readonly options: BroadcastsOptions;
  private isOpen = false;
  /** The slots of broadcasts that arrived before {@link open}. */
  private early: number[] = [];

  constructor(options: BroadcastsOptions) {
    this.options = options;
  }

  /** Call when sessions have reported their attachments. */
  open(now: number): void {
    this.isOpen = true;
    for (const slot of this.early.splice(0)) if (this.isPending(slot)) this.fanOut(slot, now);
  }

  arrived(slot: number, now: number): void {
    if (this.isOpen) this.fanOut(slot, now);
    else this.early.push(slot);
  }

  /** Call when a replayed broadcast has waited `graceMs` for its recipients to reconnect. */
  graceElapsed(slot: number, now: number): void {
    const { timers, graceMs, recoveryGraceUntil } = this.options;
    const until = recoveryGraceUntil();
    if (until <= now) this.fanOut(slot, now);
    else timers.after(slot, Math.min(until - now, graceMs));
  }

  /** Whether the slot still holds a broadcast that has not been fanned out. */
  private isPending(slot: number): boolean {
    const { state, kind } = this.options.state.tasks;
    const isDecided = this.options.uncommitted.transition[slot] !== PendingTransition.none;
    return state[slot] === State.queued && kind[slot] === Kind.broadcast && !isDecided;
  }

  private fanOut(slot: number, now: number): void {
    const { audience, journal, transitions } = this.options;
    audience.fanOut(slot, journal);
    transitions.finishSilently(slot, Outcome.delivered, now);
  }
}
