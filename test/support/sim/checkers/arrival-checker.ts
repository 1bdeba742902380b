import { inspect, isDeepStrictEqual } from 'node:util';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { addresseeOf, fieldsOf, parentOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { Outcome, ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import { InvariantViolation } from './ledger.ts';
import type { Offloading } from '../offloading.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace } from '../bugs/planted.ts';
import type { ObserveShard } from './shadows.ts';
import type { StreamEnvironment } from '../traffic/stream-environment.ts';
import type { TaskView } from './task-view.ts';
import { viewOf } from './task-view.ts';

/** A world, as far as its stored tasks can be read. */
export interface StoredTasks extends StreamEnvironment {
  readonly offloading: Offloading | undefined;
}

/** The name and the state of a task, a schedule or a dead letter. */
export interface NamedView {
  readonly mailbox: string;
  readonly id: string;
  readonly view: TaskView;
}

/** Reads a slot of a shard. Returns `undefined` for a result or a message. */
export function namedViewOf(
  world: StoredTasks,
  shard: number,
  state: ShardState,
  slot: number,
): NamedView | undefined {
  const kind = state.tasks.kind[slot];
  if (kind !== Kind.task && kind !== Kind.schedule) return undefined;
  const sealed = state.streams.get(slot)?.sealed.map((part) => world.offloading!.sealedEvents(part));
  const view = viewOf(state, slot, (range) => world.offloading!.written(shard, range), sealed);
  return { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id, view };
}

/** Checks that a task that is migrated or restored reaches the log of its new shard with all its state. */
export class ArrivalChecker {
  /** The reference states, by shard. */
  readonly states: ShardState[] = [];
  private readonly world: () => StoredTasks;
  private readonly retained: (view: TaskView) => TaskView;
  /** The tasks that are on their way. A repeated publish may have created several with one name. */
  private readonly expected: NamedView[] = [];

  /** @param retained returns the part of a task's state that must not change */
  constructor(world: () => StoredTasks, retained: (view: TaskView) => TaskView) {
    this.world = world;
    this.retained = retained;
  }

  readonly observe: ObserveShard = (shard, state) => {
    this.states[shard] = state;
    return {
      ...NO_LISTENER,
      migratedIn: (slot) =>
        this.arrived(
          namedViewOf(this.world(), shard, state, slot),
          (parentOf(state, slot)?.replays ?? 0) > 0,
        ),
    };
  };

  /** Call before a task arrives from a backup. */
  expect(task: NamedView | undefined): void {
    if (task) this.expected.push(task);
  }

  /** Observes the tasks that leave their shards, until the result is called. */
  watch(): Remove {
    return replace<ShardState, [number, number]>(ShardState, 'finish', (state, original, [slot, outcome]) => {
      const shard = outcome === Outcome.moved ? this.states.indexOf(state) : -1;
      if (shard >= 0) this.expect(namedViewOf(this.world(), shard, state, slot));
      return original(slot, outcome);
    });
  }

  /** A sub-task that continues after the replay of its root arrives without having left a shard. */
  private arrived(task: NamedView | undefined, mayContinue: boolean): void {
    if (!task) return;
    const { expected, retained } = this;
    const { mailbox, id } = task;
    const after = retained(task.view);
    const namesakes = expected.filter((other) => other.id === id && other.mailbox === mailbox);
    const same = namesakes.find(({ view }) => isDeepStrictEqual(retained(view), after));
    if (same) return void expected.splice(expected.indexOf(same), 1);
    const before = namesakes.at(-1);
    if (!before && mayContinue) return;
    const problem = before ? changes(retained(before.view), after) : 'it has left no shard';
    this.world().ledger.violation ??= new InvariantViolation(`${mailbox} ${id} arrives changed: ${problem}`);
  }
}

function changes(before: TaskView, after: TaskView): string {
  const describe = (value: unknown): string =>
    inspect(value, { depth: 4, maxStringLength: 80, breakLength: Infinity });
  return (Object.keys(before) as (keyof TaskView)[])
    .filter((field) => !isDeepStrictEqual(before[field], after[field]))
    .map((field) => `${field} was ${describe(before[field])}, and is ${describe(after[field])}`)
    .join('; ');
}
