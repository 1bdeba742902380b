import { fromBinary } from '@bufbuild/protobuf';
import type { LeaseTableOptions } from '../../../../src/broker/owner/queues/lease-table.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { entryOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { Task } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { entryBody } from '../../../../src/wire/records/entry.ts';
import { InvariantViolation } from './ledger.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace } from '../bugs/planted.ts';
import type { ObserveShard } from './shadows.ts';
import type { StreamEnvironment } from '../traffic/stream-environment.ts';

/** Brokers learn of new rules one after the other, so tasks that are accepted within this time have no order. */
const RULES_LAG_MS = 200;

/** A task with a serial key, in whichever shard it is. */
interface Turn {
  readonly task: Task;
  /** When it first reached a log. */
  readonly acceptedAt: number;
  /** The oldest version of the rules that a broker had at that time. */
  readonly rules: number;
  hasStarted: boolean;
  /** Whether its dead letter was replayed, or its id was accepted in two shards. */
  hasNoPlace: boolean;
}

/**
 * Checks that the tasks of a serial key run one at a time and in order, also while placement rules spread them over
 * several shards. `SerialKeyChecker` sees only one shard.
 */
export class MovingKeyChecker {
  private readonly world: () => StreamEnvironment;
  /** The reference states, by shard. */
  private readonly states: ShardState[] = [];
  /** By mailbox and id. */
  private readonly turns = new Map<string, Turn>();

  constructor(world: () => StreamEnvironment) {
    this.world = world;
  }

  readonly observe: ObserveShard = (shard, state) => {
    this.states[shard] = state;
    return {
      ...NO_LISTENER,
      arrived: (slot) => this.arrived(state, slot),
      deadLettered: (slot) => {
        const turn = this.turnAt(state, slot);
        if (turn) Object.assign(turn, { hasStarted: false, hasNoPlace: true });
      },
    };
  };

  /** Observes the deliveries of all brokers, until the result is called. */
  watch(): Remove {
    return replace<LeaseTable, [number]>(LeaseTable, 'grant', (table, original, args) => {
      const { shard, state } = (table as unknown as { options: LeaseTableOptions }).options;
      const turn = table.epoch === this.states[shard]!.epoch.counter && this.turnAt(state, args[0]);
      if (turn) this.granted(turn);
      return original(...args);
    });
  }

  private arrived(state: ShardState, slot: number): void {
    const task = taskAt(state, slot);
    if (!task) return;
    const known = this.turns.get(nameOf(task));
    const acceptedAt = this.world().clock.now();
    const rules = Math.min(...this.rulesVersions());
    if (known) known.hasNoPlace = true;
    else this.turns.set(nameOf(task), { task, acceptedAt, rules, hasStarted: false, hasNoPlace: false });
  }

  private granted(turn: Turn): void {
    const { to, id, serialKey } = turn.task;
    if (turn.hasNoPlace) return;
    for (const other of this.unfinished()) {
      if (other === turn || other.hasNoPlace || other.task.to !== to || other.task.serialKey !== serialKey)
        continue;
      // The order survives only one change of the rules.
      const hasMovedOnce = Math.max(...this.rulesVersions()) <= other.rules + 1;
      const isOvertaken =
        hasMovedOnce && !turn.hasStarted && other.acceptedAt + RULES_LAG_MS < turn.acceptedAt;
      if (!other.hasStarted && !isOvertaken) continue;
      this.world().ledger.violation ??= new InvariantViolation(
        `${to} ${id} with the serial key ${serialKey} is delivered before the end of ${other.task.id}, ` +
          `which ${other.hasStarted ? 'has started' : 'was accepted earlier'}`,
      );
    }
    turn.hasStarted = true;
  }

  private rulesVersions(): number[] {
    return this.world().brokers.map(({ shardMap }) => shardMap.layout.rules.version);
  }

  private unfinished(): Turn[] {
    return this.states.flatMap((state) =>
      [...state.tasks.slots()]
        .filter((slot) => state.tasks.state[slot] !== State.dead)
        .flatMap((slot) => this.turnAt(state, slot) ?? []),
    );
  }

  private turnAt(state: ShardState, slot: number): Turn | undefined {
    const task = taskAt(state, slot);
    return task && this.turns.get(nameOf(task));
  }
}

/** The task in this slot, if it has a serial key. */
function taskAt(state: ShardState, slot: number): Task | undefined {
  if (state.tasks.kind[slot] !== Kind.task) return undefined;
  const task = fromBinary(TaskSchema, entryBody(entryOf(state, slot), 0));
  return task.serialKey === '' ? undefined : task;
}

function nameOf({ to, id }: Task): string {
  return `${to} ${id}`;
}
