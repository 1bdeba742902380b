import type { Owner } from '../../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { Kind, State } from '../../../../../src/core/shard/task-table.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../../random.ts';
import { taskFields } from '../../../tasks.ts';
import type { Backup } from '../../backup.ts';
import type { TaskHistory } from '../../checkers/ledger.ts';
import { observeAll } from '../../checkers/shadows.ts';
import { JournalChecker } from '../../checkers/steps/journal-checker.ts';
import { checkLease } from '../../checkers/steps/lease-checks.ts';
import { openSubtaskQuestions } from '../../checkers/steps/subtask-checks.ts';
import type { Workload } from '../../worlds/world.ts';
import type { StreamEnvironment } from '../stream-environment.ts';
import type { TreeWorkload } from '../tree-workload.ts';
import { UnaryCalls } from '../unary-calls.ts';
import { Callers } from './callers.ts';
import { drawConcurrentScript } from './concurrent-script.ts';
import { JournalReaders } from './journal-readers.ts';
import { openWaitsIn } from './journal-view.ts';
import type { Cleanup, Request } from './script.ts';
import { drawScript } from './script.ts';
import { StepClient } from './step-client.ts';
import type { StepPlan, StepTask } from './step-task.ts';
import { StepTasks } from './step-tasks.ts';

/** Placement rules move only the tasks of capabilities. */
const MAILBOXES = ['ann', 'bob', 'type:ocr', 'type:ocr', 'type:sum'];
const MAX_ROOTS = 16;

/** Options of a {@link StepWorkload}. */
export interface StepWorkloadOptions {
  /** With 2, most tasks have concurrent steps, several waits and cleanups. */
  readonly replayVersion: 1 | 2;
  /** Whether waits have answerers, and strangers send inputs too. */
  readonly hasAnswerers: boolean;
  /** How many times slower everything is than in the single-broker simulation. */
  readonly slowdown: number;
  readonly maxResultBytes: number;
  /** Whether a shard may be too full for events. A write or a suspension then fails the task. */
  readonly mayExceedQuota: boolean;
  /** From which size the events of a task are sealed. It needs a world with blobs. Default: none reaches it. */
  readonly sealBytes: number | undefined;
  /** Adds options to a root. */
  readonly decorate: (fields: TaskFields) => TaskFields;
}

/** The parts that need the world, which in turn needs the workload. */
interface Parts {
  readonly world: StreamEnvironment;
  readonly calls: UnaryCalls;
  readonly callers: Callers;
  readonly readers: JournalReaders;
}

/** Adds tasks with steps to a world: publishes them, attends to them, replays them, and checks them. */
export class StepWorkload {
  readonly options: StepWorkloadOptions;
  readonly tasks = new StepTasks();
  private readonly random: SeededRandom;
  private readonly checker: JournalChecker;
  private parts!: Parts;

  constructor(random: SeededRandom, options: StepWorkloadOptions) {
    this.random = random;
    this.options = options;
    this.checker = new JournalChecker({
      tasks: this.tasks,
      created: (task) => this.created(task),
      continued: (task) => this.attendAgain(task),
      added: (task, number) => this.added(task, number),
      fail: (violation) => void (this.parts.world.ledger.violation ??= violation),
    });
  }

  get calls(): UnaryCalls {
    return this.parts.calls;
  }

  /** Extends a workload, whose clients work on these trees. Some of the clients have an old SDK. */
  addTo(workload: Workload, trees: TreeWorkload): Workload {
    const { sealBytes } = this.options;
    return {
      ...workload,
      limits: { ...workload.limits, ...(sealBytes && { sealBytes }) },
      observe: observeAll(workload.observe, this.checker.observe),
      closeStreams: () => {
        this.checker.close();
        return this.parts.readers.close();
      },
      createClient: (name, behavior, world, streams) => {
        const readsJournals = world.faultsStopped || this.random.chance(0.8);
        const isNew = this.options.replayVersion === 2 && (world.faultsStopped || this.random.chance(0.85));
        return new StepClient(
          this,
          ...trees.clientArguments(
            name,
            { ...behavior, readsJournals, ...(isNew && { replayVersion: 2 }) },
            world,
            streams,
          ),
        );
      },
    };
  }

  /** Checks tasks with steps while `run` runs the world that has this workload. @throws InvariantViolation */
  runIn(world: StreamEnvironment, run: () => void): void {
    const calls = new UnaryCalls(world, this.options.slowdown);
    const readers = new JournalReaders(this.tasks, calls);
    this.parts = { world, calls, readers, callers: new Callers(world, calls) };
    const stopWatching = this.checker.watch();
    try {
      run();
    } finally {
      stopWatching();
    }
  }

  /** Publishes and replays roots until the faults stop. */
  start(): void {
    this.calls.repeat(40, () => this.administer());
    let roots = 0;
    this.calls.repeat(15, () => {
      if (roots++ >= MAX_ROOTS) return;
      const { fields } = this.drawRoot(`j${roots}`);
      this.parts.world.publish([{ fields, nonce: fields.id }]);
    });
  }

  /** The workload for the single broker into which a backup of this world is restored. */
  continuedFrom(backup: Backup): StepWorkload {
    const next = new StepWorkload(this.random, { ...this.options, slowdown: 1, mayExceedQuota: false });
    next.tasks.restore(this.tasks, backup);
    return next;
  }

  /** Call when the tasks of the backup are imported. */
  restored(): void {
    this.calls.repeat(40, () => this.administer());
    for (const plan of this.tasks.plans.values()) this.tellLedger(plan);
    // The backup has these cleanups, even if the broker refuses each later registration.
    for (const { fields } of this.tasks.all.flatMap(({ cleanups }) => [...cleanups.keys()]))
      this.parts.world.ledger.publishing(fields, fields.id);
    for (const task of this.tasks.all) if (!task.hasEnded) this.attendAgain(task);
  }

  /** The sub-task that every run of the task publishes for this request. */
  childOf({ id, mailbox }: StepTask, { name, script }: Request): StepPlan {
    const known = this.tasks.plans.get(`${id}.${name}`);
    if (known) return known;
    const parent = { mailbox, id, detached: false, privateId: true, rootMailbox: '', rootId: '', depth: 0 };
    const fields = { ...this.drawFields(`${id}.${name}`), requester: 'eve', keepResult: true, parent };
    const plan = this.add({ fields, script });
    this.historyOf(plan).scattered ||= this.tasks.latest.get(id)!.root.replays > 0;
    return plan;
  }

  /** The cleanup that every run of the task registers. */
  cleanupOf(task: StepTask, { name, on }: Cleanup): StepPlan {
    const { id, mailbox, cleanups } = task;
    const prefix = `${id}-${name}-`;
    const known = cleanups.keys().find(({ fields }) => fields.id.startsWith(prefix));
    if (known) return known;
    const parent = { mailbox, id, detached: true, cleanupOn: on, rootMailbox: '', rootId: '', depth: 0 };
    return this.add({
      fields: { ...this.drawFields(prefix + this.tasks.plans.size), requester: '', parent },
      script: [],
    });
  }

  private drawRoot(id: string): StepPlan {
    const { random } = this;
    const { slowdown, maxResultBytes, decorate } = this.options;
    const levels = random.below(3);
    // Sub-tasks would inherit the deadline.
    const ttlMs = levels === 0 && random.chance(0.7) ? (1 + random.below(200)) * slowdown : 0;
    const fields = decorate({ ...this.drawFields(id), ttlMs });
    const draw = this.options.replayVersion === 1 ? drawScript : drawConcurrentScript;
    return this.add({ fields, script: draw(random, { slowdown, maxResultBytes, levels }) });
  }

  private drawFields(id: string): TaskFields {
    const { random } = this;
    return taskFields({
      id,
      to: MAILBOXES[random.below(MAILBOXES.length)]!,
      requester: random.chance(0.5) ? 'eve' : '',
      maxAttempts: 1 + random.below(3),
      maxRunMs: random.chance(0.1) ? (5 + random.below(60)) * this.options.slowdown : 0,
      payload: `${id} ${'.'.repeat(random.below(this.options.maxResultBytes))}`,
    });
  }

  private add(drawn: StepPlan): StepPlan {
    const plan = { ...drawn, hasAnswerers: this.options.hasAnswerers };
    this.tasks.plans.set(plan.fields.id, plan);
    this.parts.world.ledger.publishing(plan.fields, plan.fields.id);
    this.tellLedger(plan);
    return plan;
  }

  private tellLedger(plan: StepPlan): void {
    const history = this.historyOf(plan);
    history.checkLease = (grant) => checkLease(this.parts.world, this.tasks.named.get(grant.name)!, grant);
    // The end of an ancestor cancels a sub-task, and may make its result unnecessary.
    if (plan.fields.parent) history.cancelRequested = history.purgeRequested = true;
    // A full shard refuses suspensions, and deletes dead letters.
    if (this.options.mayExceedQuota) history.rejected = history.purgeRequested = true;
  }

  private created(task: StepTask): void {
    const { callers, readers } = this.parts;
    callers.sendEarlyInputs(task);
    if (!task.plan.fields.parent && this.random.chance(0.3)) readers.follow(task);
  }

  private added(task: StepTask, number: number): void {
    const { world, callers } = this.parts;
    world.trace(() => `    ${task.id} ${number}: ${describe(task.events[number - 1]!)}`);
    if (!task.hasEnded) callers.attend(task, number);
  }

  /** Responds to all that a restored or replayed task still waits for. */
  private attendAgain(task: StepTask): void {
    const waits = openWaitsIn(task.events).map(({ number }) => number);
    const own = task.replayVersion === 1 ? [task.lastActive] : [task.shownQuestion, ...waits];
    for (const number of [...own, ...openSubtaskQuestions(task).keys()])
      this.parts.callers.attend(task, number);
  }

  /** Replays most dead letters of roots, and purges some of any task. */
  private administer(): void {
    const { brokers, clock } = this.parts.world;
    for (const owner of brokers.flatMap(({ owners }) => owners)) {
      const { state, tasks } = owner;
      for (const slot of state.tasks.slots()) {
        if (state.tasks.state[slot] !== State.dead || state.tasks.kind[slot] !== Kind.task) continue;
        const plan = this.tasks.plans.get(fieldsOf(state, slot).id);
        if (!plan) continue;
        const history = this.historyOf(plan);
        if (this.random.chance(0.1))
          history.purgeRequested = tasks.repairs.purge(slot, clock.now()) || history.purgeRequested;
        else if (!plan.fields.parent) this.replay(plan, owner, slot);
      }
    }
  }

  /** Like a confirmed `dead replay`, whose response would reach the ledger too late. */
  private replay(plan: StepPlan, owner: Owner, slot: number): void {
    const { brokers, clock, ledger } = this.parts.world;
    const { replaySurvey } = brokers.find(({ owners }) => owners.includes(owner))!;
    replaySurvey.run(owner, [slot], true, (_error, surveyed) => {
      const isSurveyed = surveyed?.get(owner.state.deadLetters.get(slot)) !== undefined;
      if (!isSurveyed || this.parts.world.faultsStopped || !owner.tasks.repairs.redrive(slot, clock.now()))
        return;
      ledger.redriving(this.historyOf(plan));
      // Descendants that have not succeeded get new names in the log.
      for (const other of this.tasks.plans.values())
        if (other.fields.id.startsWith(`${plan.fields.id}.`)) this.historyOf(other).scattered = true;
    });
  }

  private historyOf({ fields }: StepPlan): TaskHistory {
    return this.parts.world.ledger.history(fields.id);
  }
}

function describe({ event }: StreamEvent): string {
  const shorten = (_: string, value: unknown): unknown =>
    value instanceof Uint8Array
      ? value.length
      : typeof value === 'bigint'
        ? Number(value)
        : value || undefined;
  return `${event.case} ${JSON.stringify({ ...event.value, $typeName: '' }, shorten)}`;
}
