import { FairTurns } from '../../src/core/shard/fair-turns.ts';
import { ReadyQueues } from '../../src/core/shard/ready-queues.ts';
import { SerialKeys } from '../../src/core/shard/serial-keys.ts';
import { ShardState } from '../../src/core/shard/state.ts';
import { NONE } from '../../src/core/shard/task-table.ts';
import type { TaskKeys } from '../../src/wire/native/task-keys.ts';
import { keyFlags, NO_KEYS } from '../../src/wire/native/task-keys.ts';
import type { TaskSpec } from './shard.ts';
import { StateFeeder } from './shard.ts';

/** The ready queues of a shard, with the keys of its tasks in a table instead of their envelopes. */
export class KeyedQueues {
  readonly state: ShardState;
  readonly feeder: StateFeeder;
  readonly serialKeys: SerialKeys;
  readonly ready: ReadyQueues;
  readonly keys = new Map<number, TaskKeys>();

  constructor(state = new ShardState(1)) {
    const keysOf = (slot: number): TaskKeys => this.keys.get(slot)!;
    this.state = state;
    this.feeder = new StateFeeder(state);
    this.serialKeys = new SerialKeys(state, (slot) => keysOf(slot).serialKey);
    this.ready = new ReadyQueues(state, this.serialKeys, new FairTurns(state, keysOf));
  }

  /** Adds a task that is due, and returns its slot. */
  arrive(spec: TaskSpec & Partial<TaskKeys> = {}): number {
    const keys = { ...NO_KEYS, ...spec };
    const slot = this.feeder.task({ ...spec, flags: (spec.flags ?? 0) | keyFlags(keys) });
    this.keys.set(slot, keys);
    if (keys.serialKey !== '') this.serialKeys.add(slot);
    this.ready.add(slot);
    return slot;
  }

  mailbox(name = 'planner'): number {
    return this.state.mailboxes.find(name);
  }

  /** Delivers the next task of the mailbox, and returns its slot or `NONE`. */
  take(name?: string): number {
    const slot = this.ready.peek(this.mailbox(name));
    if (slot !== NONE) this.ready.remove(slot, true);
    return slot;
  }

  takeAll(name?: string): number[] {
    const all: number[] = [];
    for (let slot = this.take(name); slot !== NONE; slot = this.take(name)) all.push(slot);
    return all;
  }

  /** Returns the parked and the unwanted tasks to the queue. */
  unparkAll(): void {
    this.ready.unpark(this.mailbox());
    this.ready.reconsider(this.mailbox());
  }
}
