import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { Repeat } from '../../../../src/core/cron.ts';
import { CronSchedule } from '../../../../src/core/cron.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { silent } from '../../../../src/std/logger.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { batchOf, taskBytes } from '../../tasks.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { Process, smallBroker } from '../process.ts';
import type { Tap } from '../checkers/shadows.ts';
import { Shadows } from '../checkers/shadows.ts';

const GRACE_MS = 200;
/** A run must exist this long after its due time, unless the broker was down. */
const MAX_LATENESS_MS = 1500;
const CRONS = ['* * * * * *', '*/3 * * * * *', '*/20 * * * * *', '0 * * * * *'];

/** The parameters that are drawn from the seed. */
interface Plan {
  readonly shards: number;
  readonly schedules: number;
  readonly steps: number;
  /** The maximum latency of an append, in milliseconds. */
  readonly appendLatencyMs: number;
  /** The probabilities of what may happen in a step. */
  readonly crash: number;
  readonly cancel: number;
  /** The probability that a run ends in a step. */
  readonly work: number;
  /** How long tasks and dead letters are kept, in milliseconds. */
  readonly keptMs: number;
}

function draw(random: SeededRandom): Plan {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  return {
    shards: pick(1, 3),
    schedules: pick(1, 2, 5),
    steps: pick(200, 1000),
    appendLatencyMs: pick(0, 5, 100),
    crash: pick(0, 0.02, 0.2),
    cancel: pick(0, 0.01),
    work: pick(0.02, 0.2, 0.9),
    keptMs: pick(3000, 3_600_000),
  };
}

/** A schedule, as its publisher knows it. */
interface ScheduleState {
  fields: Pick<TaskFields, 'id' | 'to'> & { readonly repeat: Repeat };
  /** `asked` means that a publish or cancellation has not been acknowledged yet. */
  phase: 'asked' | 'lives' | 'gone';
  wanted: boolean;
  /** The latest occurrence that was checked, and whether its run is missing. */
  due: number;
  missing: boolean;
  /** Whether it had a live run at the last check. */
  wasRunning: boolean;
}

/** A broker that crashes repeatedly, and schedules that must run nevertheless. */
export class ScheduleWorld implements Tap {
  private readonly clock: VirtualClock;
  private readonly random: SeededRandom;
  private readonly plan: Plan;
  private readonly log: MemoryLog;
  private readonly shadows: Shadows;
  private readonly trace: (line: string) => void;
  private readonly scheduleStates: ScheduleState[] = [];
  /** The order of each run by its id. */
  private readonly runs = new Map<string, number>();
  /** Schedules with a run whose end was uncommitted at the last check. */
  private readonly ending = new Set<string>();
  private process!: Process;
  private readyAt = Infinity;
  private noise = 0;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    this.random = new SeededRandom(seed);
    const { random } = this;
    const plan = (this.plan = draw(random));
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    this.trace = (line) => trace(`${clock.now() - 1_000_000_000_000} ${line}`);
    this.trace(JSON.stringify(plan));
    this.log = new MemoryLog({ clock, shards: plan.shards });
    this.shadows = new Shadows(plan.shards, 65_536);
    this.boot();
  }

  /** @throws InvariantViolation */
  run(): void {
    const { clock, random, plan, scheduleStates } = this;
    for (let index = 0; index < plan.schedules; index++) scheduleStates.push(this.begin(`s${index}`));
    for (let step = 0; step < plan.steps; step++) {
      if (random.chance(plan.crash)) this.crash();
      clock.advance(random.float() * 200);
      if (!this.process.ready) continue;
      this.readyAt = Math.min(this.readyAt, clock.now());
      this.check();
      for (const owner of this.owners) this.work(owner);
      this.publish({ id: `n${this.noise++}`, to: 'noise', payload: 'x'.repeat(random.below(200)) });
      if (random.chance(plan.cancel)) this.change(scheduleStates[random.below(scheduleStates.length)]!);
    }
  }

  private get owners(): readonly Owner[] {
    return this.process.broker!.owners.filter(({ serving }) => serving);
  }

  // Invariants

  private check(): void {
    const live = new Map<string, string[]>();
    this.ending.clear();
    for (const owner of this.owners) {
      const { state } = owner;
      const { leaseTable } = owner.queues;
      for (const slot of state.tasks.slots()) {
        const { id } = fieldsOf(state, slot);
        const [name = '', time] = id.split('@');
        if (time) this.ranOnce(id, state.tasks.order[slot]!);
        if (!leaseTable.hasEnded(slot)) live.set(name, [...(live.get(name) ?? []), id]);
        else if (time && state.tasks.state[slot] !== State.dead) this.ending.add(name);
      }
      if (this.random.chance(0.03))
        this.shadows.check(owner.shard, state, this.log.extent(owner.shard).first);
    }
    for (const schedule of this.scheduleStates) {
      const { id } = schedule.fields;
      const all = live.get(id) ?? [];
      const schedules = all.filter((pick) => pick === id).length;
      const runs = all.length - schedules;
      if (schedules > 1 || runs > 1)
        throw new InvariantViolation(`duplicate schedules or runs: ${all.join()}`);
      if (schedule.phase === 'lives' && schedules === 0)
        throw new InvariantViolation(`${id} does not repeat any more`);
      if (schedule.phase === 'gone' && schedules > 0)
        throw new InvariantViolation(`${id} was cancelled, and repeats`);
      if (schedule.phase === 'lives') this.checkOnTime(schedule, runs > 0);
      else if (schedule.phase === 'asked') this.retryRequest(schedule);
    }
  }

  private ranOnce(id: string, order: number): void {
    const before = this.runs.get(id);
    if (before !== undefined && before !== order) throw new InvariantViolation(`${id} was made twice`);
    if (before === undefined) this.trace(`${id} is there`);
    this.runs.set(id, order);
  }

  /** Checks that the last occurrence has a run, unless an earlier run was live then. */
  private checkOnTime(schedule: ScheduleState, isRunning: boolean): void {
    const { fields, due } = schedule;
    const now = this.clock.now();
    const last = new CronSchedule(fields.repeat).last(now);
    if (last > due) Object.assign(schedule, { due: last, missing: !schedule.wasRunning });
    schedule.wasRunning = isRunning;
    const name = new Date(schedule.due).toISOString().slice(0, 19);
    if (isRunning || this.runs.has(`${fields.id}@${name}Z`)) schedule.missing = false;
    if (schedule.missing && now - Math.max(this.readyAt, schedule.due) > MAX_LATENESS_MS)
      throw new InvariantViolation(`${fields.id} was due at ${name}, but has no run`);
  }

  // Clients

  private begin(id: string, to = `worker${this.random.below(4)}`): ScheduleState {
    const cron = CRONS[this.random.below(CRONS.length)]!;
    const fields = { id, to, repeat: { cron, timeZone: '' } };
    return {
      fields,
      phase: 'asked',
      wanted: true,
      due: 0,
      missing: false,
      wasRunning: false,
    };
  }

  /** Cancels a schedule, changes its times, or publishes it again. */
  private change(schedule: ScheduleState): void {
    if (schedule.phase === 'asked') return;
    const { fields, wanted } = schedule;
    if (wanted && this.random.chance(0.5))
      return void Object.assign(schedule, { wanted: false, phase: 'asked' });
    Object.assign(schedule, this.begin(fields.id, fields.to), { wasRunning: schedule.wasRunning });
  }

  /** Repeats an unacknowledged publish or cancellation. */
  private retryRequest(schedule: ScheduleState): void {
    const { id, to } = schedule.fields;
    this.trace(`${id} is ${schedule.wanted ? 'published' : 'cancelled'}`);
    const answered = (phase: ScheduleState['phase']) => (): void => {
      if (schedule.phase !== 'asked') return;
      this.trace(`${id} ${phase}`);
      schedule.phase = phase;
      // The first time is after now.
      schedule.due = this.clock.now();
    };
    if (schedule.wanted) return this.publish(schedule.fields, answered('lives'));
    const owner = this.process.broker!.servedHere(to);
    const { tasks } = owner.state;
    const slot = [...tasks.slots()].find(
      (pick) => tasks.kind[pick] === Kind.schedule && fieldsOf(owner.state, pick).id === id,
    );
    if (slot === undefined) answered('gone')();
    else owner.cancel(slot, '', answered('gone'));
  }

  private publish(fields: Partial<TaskFields>, accepted: () => void = () => {}): void {
    const { bytes, ranges } = batchOf(taskBytes(fields));
    const ack = new BatchAck(1, ({ refused }) => {
      if (refused.length === 0) accepted();
    });
    this.process.broker!.ingress.publish(bytes, ranges, {
      origin: '',
      namespace: '',
      guard: () => undefined,
      requireParent: () => {},
      claimPayload: (_ref, _to, done) => done(undefined),
      ack,
      assigned() {},
      recipients() {},
    });
  }

  /** Ends runs in every possible way. */
  private work(owner: Owner): void {
    const { random, plan, clock } = this;
    const { tasks } = owner.state;
    for (const slot of [...tasks.slots()]) {
      const isOpen = tasks.kind[slot] === Kind.task && tasks.state[slot] === State.queued;
      if (!isOpen || owner.queues.leaseTable.hasEnded(slot) || !random.chance(plan.work)) continue;
      const end = random.float();
      if (end < 0.8) owner.tasks.transitions.succeed(slot, '', undefined, clock.now());
      else if (end < 0.9) owner.tasks.transitions.deadLetter(slot, 'rejected', 'no luck', clock.now());
      else owner.cancel(slot, '', () => {});
    }
  }

  // The broker

  private crash(): void {
    const { clock, random } = this;
    this.trace('*** the broker dies');
    this.process.kill(() => 0);
    // Those runs may not have ended after all.
    for (const schedule of this.scheduleStates) schedule.wasRunning ||= this.ending.has(schedule.fields.id);
    this.readyAt = Infinity;
    clock.advance(random.chance(0.2) ? random.below(10_000) : random.below(100));
    this.boot();
  }

  private boot(): void {
    const { clock, random, log, plan } = this;
    const settings = smallBroker(GRACE_MS, plan.keptMs);
    this.trace('*** the broker starts');
    this.process = new Process({
      clock,
      random,
      logger: silent,
      tap: this,
      broker: {
        ...settings.broker,
        delivery: {
          maxAttempts: 3,
          backoffInitialMs: 10,
          backoffMaxMs: 60,
          maxRunMs: 0,
          setAsideAfter: 3,
          balance: 'round-robin',
        },
        maintenanceMs: 50,
        slotsPerSweep: 50,
        compaction: { checkpointBytes: 2048, checkpointShare: 0, garbageBytes: 1024, partBytes: 300 },
      },
      session: settings.session,
      open: (_, done) => done(undefined, log),
      ready: () => {},
      ended: (error) => {
        throw error ?? new InvariantViolation('the broker has ended');
      },
    });
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
  }

  applied(): void {}

  caughtUp(): void {}

  appendFault(): { ms: number; lost: boolean } {
    return { ms: this.random.float() * this.plan.appendLatencyMs, lost: false };
  }
}
