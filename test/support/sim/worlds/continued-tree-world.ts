import type { StateListener } from '../../../../src/broker/owner/log/state-listener.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { replay } from '../../../../src/broker/repair/bulk.ts';
import { Outcome, ShardState } from '../../../../src/core/shard/state.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import { WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import { replace, together } from '../bugs/planted.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { SimClient } from '../traffic/client.ts';
import type { ContinuedTask } from '../traffic/continuing-worker.ts';
import { ContinuingWorker } from '../traffic/continuing-worker.ts';
import { checkDiscards, REPEATED_STEPS, Repairer } from '../traffic/repairer.ts';
import { drawStreaming, MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import type { Workload } from './world.ts';

/** Placement rules move these. */
const MAILBOXES = ['type:ocr', 'type:sum'];
const REPLAY_MS = 100;

/**
 * A cluster with faults, whose roots or sub-tasks are replayed until they succeed. No step may finish twice, no task may get another time of
 * acceptance, from which its keys derive, and only the end of a child continues an idle parent.
 */
export class ContinuedTreeWorld {
  private readonly world: ClusterWorld;
  private readonly random: SeededRandom;
  private readonly tasks = new Map<string, ContinuedTask>();
  private readonly roots: ContinuedTask[];
  private readonly states: ShardState[] = [];
  private readonly repairer: Repairer | undefined;
  private readonly isBatch: boolean;

  /** @param replays what is replayed. Roots whose sub-tasks are replayed handle their failures. */
  constructor(
    seed: number,
    trace?: (line: string) => void,
    replays: 'roots' | 'steps' | 'sub-tasks' = 'roots',
  ) {
    this.isBatch = replays === 'sub-tasks';
    this.repairer = replays === 'steps' ? new Repairer() : undefined;
    this.random = new SeededRandom(~seed);
    this.roots = ['r0', 'r1', 'r2'].map((id) => this.drawTask(id, 0));
    const workload: Workload = {
      limits: {},
      throttles: new Throttles([]),
      store: new SimRecordStore(this.random, 30),
      observe: (shard, state) => this.observe((this.states[shard] = state)),
      createClient: (name, behavior, world) => new SimClient(name, behavior, world),
    };
    const drawn = drawStreaming(this.random);
    const weights = { ...drawn.weights, admin: 0, die: 0, 'lost tail': 0 };
    const plan = { ...drawn, weights, clients: 0, dedupCapacity: MANY_IDS };
    this.world = new ClusterWorld(seed, { workload, plan, ...(trace && { trace }) });
  }

  /** @throws InvariantViolation */
  run(): void {
    const { world, tasks, roots } = this;
    for (const name of ['worker 0', 'worker 1']) new ContinuingWorker(name, world, tasks);
    for (const { fields } of tasks.values()) {
      world.ledger.publishing(fields, fields.id);
      // A task that continues has a new name in the log, and new attempts.
      Object.assign(world.ledger.history(fields.id), {
        checkLease() {},
        cancelRequested: true,
        scattered: true,
      });
    }
    for (const { fields } of roots)
      world.clock.after(this.random.below(1500), () => world.publish([{ fields, nonce: fields.id }]));
    const replayed = this.isBatch ? [...tasks.values()] : roots;
    this.replayDead(replayed);
    const restore = together(
      replace<ShardState, [number, number]>(ShardState, 'finish', (state, original, [slot, outcome]) => {
        const task = outcome === Outcome.succeeded && this.states.includes(state) && this.taskAt(state, slot);
        if (task) task.end = 'succeeded';
        return original(slot, outcome);
      }),
      replace(ClusterWorld, 'convergenceProblems', function* (_world, original) {
        for (const { fields, acceptedAt, end } of replayed)
          if (acceptedAt && end !== 'succeeded') yield `${fields.id} has not succeeded`;
        yield* original() as Iterable<string>;
      }),
    );
    try {
      world.run();
    } finally {
      restore();
    }
  }

  private replayDead(tasks: readonly ContinuedTask[]): void {
    const { clock, brokers, ledger } = this.world;
    clock.after(this.random.float() * REPLAY_MS, () => this.replayDead(tasks));
    for (const { fields } of tasks.filter(({ end }) => end === 'dead')) {
      ledger.redriving(ledger.history(fields.id));
      this.repairer?.repair(this.world, fields);
      for (const broker of this.repairer ? [] : brokers) {
        const mailbox = broker.mailboxOf(fields.to, fields.id);
        // The broker can't know that these handlers publish their sub-tasks outside steps.
        const operation = { mailbox, taskIds: [fields.id], group: '', untilMs: 0n, confirm: true };
        if (broker.ownerOf(mailbox)?.serving) replay(broker, clock, operation, () => {});
      }
    }
  }

  private observe(state: ShardState): StateListener {
    const changed = (slot: number): void => {
      const task = this.taskAt(state, slot);
      if (!task) return;
      const acceptedAt = Math.floor(state.tasks.accepted[slot]!);
      const fail = (what: string): void =>
        void (this.world.ledger.violation ??= new InvariantViolation(`${task.fields.id} ${what}`));
      if (task.end === 'succeeded') fail('runs again after its success');
      if (task.acceptedAt !== acceptedAt && hasPaid(task)) fail('continues with other keys');
      const parent = state.streams.get(slot)?.ledger?.formerRoots && this.tasks.get(task.fields.parent!.id);
      if (parent && parent.end !== 'succeeded') fail('was detached from a parent that may continue it');
      const isReplayed = task.end === 'dead' && state.tasks.state[slot] !== State.dead;
      if (isReplayed && task.laterSteps.length > 0) checkDiscards(state.streams.get(slot)!, fail);
      task.acceptedAt = acceptedAt;
      task.end = state.tasks.state[slot] === State.dead ? 'dead' : undefined;
    };
    return { ...NO_LISTENER, arrived: changed, migratedIn: changed, queued: changed, deadLettered: changed };
  }

  private taskAt(state: ShardState, slot: number): ContinuedTask | undefined {
    return state.tasks.kind[slot] === Kind.task ? this.tasks.get(fieldsOf(state, slot).id) : undefined;
  }

  private drawTask(id: string, depth: number, above?: { mailbox: string; id: string }): ContinuedTask {
    const { random } = this;
    const to = MAILBOXES[random.below(MAILBOXES.length)]!;
    const count = [2 + random.below(2), random.below(3), 0][depth]!;
    const children = Array.from({ length: count }, (_, at) =>
      this.drawTask(`${id}.${at}`, depth + 1, { mailbox: to, id }),
    );
    const parent = above && {
      ...above,
      detached: random.chance(0.15) && !this.isBatch,
      rootMailbox: '',
      rootId: '',
      depth: 0,
    };
    const isRepaired = depth === 0 && this.repairer !== undefined;
    const wait = [isRepaired ? WaitKind.SLEEP : undefined, WaitKind.ASK, WaitKind.SLEEP][random.below(3)];
    const fields = taskFields({ id, to, payload: id, maxAttempts: 100, ...(parent && { parent }) });
    const task = {
      fields,
      children,
      wait,
      laterSteps: isRepaired ? REPEATED_STEPS : [],
      failures: wait && random.chance(0.5) ? 1 + random.below(2) : 0,
      isInBatch: this.isBatch,
      hasPaid: false,
    };
    this.tasks.set(id, task);
    return task;
  }
}

function hasPaid(task: ContinuedTask): boolean {
  return task.hasPaid || task.children.some(hasPaid);
}
