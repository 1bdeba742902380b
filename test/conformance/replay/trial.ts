import type { Hub, StreamEvent, TaskRef } from '../../../src/client/index.ts';
import { Admin, HubError } from '../../../src/client/index.ts';
import type { Clock } from '../../../src/std/clock.ts';
import { sleep } from '../../../src/std/clock.ts';
import { unless } from '../../../src/std/errors.ts';
import { replayFromStep } from '../../support/clients/step-replay.ts';
import { describeBlock } from './describe.ts';
import type { Mutation, Traffic } from './interrupter.ts';
import { judge, RULES_FOR_CHANGES, RULES_FOR_EDITS } from './oracle.ts';
import type { Evidence, Note, Program } from './program.ts';

const POLL_MS = 5;
/** A task that every code holds would run a million times within its limit of virtual time. */
const MAX_POINTS = 1000;

/** The caller's connection and clock. */
export interface Caller {
  readonly hub: Hub;
  readonly clock: Clock;
  /** Only ends tasks that hang. */
  readonly limitMs: number;
}

/** What happens to one task. */
export interface Plan {
  readonly program: Program;
  /** The points at which it is interrupted. */
  readonly points: readonly number[];
  readonly mutation: Mutation;
  /** The new code, if the mutation deploys some. That mutation must also end the holds. */
  readonly edited?: Program;
  /** The code may change at any time, so the task may fail, and a step that is cut off may get another key. */
  readonly changesAnyTime?: boolean;
  /** The caller ends a sleep that is all that the task waits for. */
  readonly wakes?: boolean;
  /** Each sub-task sleeps that long, or asks a clerk who answers that late. Default: sub-tasks end within 30 ms. */
  readonly subtasks?: { readonly do: 'ask' | 'sleep'; readonly ms: number };
  /** Lets the task become a dead letter, and replays it. With `recovers`, no sub-task fails after a replay. */
  readonly deadLetters?: {
    readonly maxAttempts: number;
    readonly maxReplays: number;
    readonly recovers?: boolean;
    /** Replays from this step, which must be the first call. Only what follows that replay is judged, like a new task. */
    readonly fromStep?: string;
  };
}

/** One task with its caller, who reads its output, answers its questions, and sends its inputs. */
export class Trial {
  readonly plan: Plan;
  readonly task: TaskRef;
  readonly traffic: Traffic;
  readonly evidence: Evidence;
  violations: string[] = [];
  private readonly hub: Hub;
  private readonly clock: Clock;
  private readonly limitMs: number;
  private readonly stop = new AbortController();
  private readonly inputs = new Map<string, Promise<void>>();
  private committedChunks = 0;
  /** The runs before a replay from a step. */
  private discardedRuns = 0;
  /** The sub-tasks of those runs that have arrived since. A cleanup with an unchanged payload is not registered again. */
  private readonly keptCleanups: Note[] = [];
  private lastNumber = 0;

  constructor({ hub, clock, limitMs }: Caller, task: TaskRef, plan: Plan) {
    const { program, points, mutation, edited, deadLetters } = plan;
    this.hub = hub;
    this.clock = clock;
    this.limitMs = limitMs;
    this.task = task;
    this.plan = plan;
    this.evidence = {
      program,
      edited,
      notes: [],
      questions: [],
      chunks: [],
      warnings: [],
      failures: [],
      replays: [],
      deadRuns: [],
      lastRun: 0,
    };
    this.traffic = {
      ...{ mutation, done: new Set(), runs: 0, replays: 0, points: 0, crashedRuns: new Set() },
      isInterruptedAt: (point) => {
        if (point === MAX_POINTS) this.fail('it runs again and again');
        return points.includes(point);
      },
      // A held run may have cancelled a wait, which costs the other code one attempt.
      failed: (error) =>
        void (error.includes('outage') || deadLetters?.recovers || edited || this.fail(error)),
      held: (reason) => this.fail(edited ? `both codes hold it: ${reason}` : reason),
    };
  }

  /** Runs the task to its end, and sets {@link violations}. */
  async run(): Promise<void> {
    const { hub, task, evidence } = this;
    const { signal } = this.stop;
    const timer = this.clock.after(this.limitMs, () =>
      this.fail(
        evidence.lastRun === 0 ? 'it does not end' : 'a cleanup or a published sub-task does not end',
      ),
    );
    try {
      const { maxAttempts = 50, fromStep } = this.plan.deadLetters ?? {};
      const input = { to: task.mailbox, id: task.id, payload: evidence.program, maxAttempts };
      for await (const event of hub.stream(input, { signal })) this.read(event);
      while (evidence.lastRun === 0 && !signal.aborted)
        await (fromStep ? this.replayFrom(fromStep) : this.replay());
      while (!signal.aborted && !this.isComplete()) await sleep(this.clock, POLL_MS);
    } catch (error) {
      if (!signal.aborted) throw error;
      await hub.cancel(task);
    } finally {
      timer.cancel();
    }
    await Promise.all(this.inputs.values());
    const { replayWarnings } = (await hub.getTask({ ...task, includeHistory: true }))!;
    evidence.warnings.push(...replayWarnings.map(({ kind, message }) => `${kind}: ${message}`));
    const { edited, changesAnyTime } = this.plan;
    this.violations = judge(evidence, edited && (changesAnyTime ? RULES_FOR_CHANGES : RULES_FOR_EDITS));
  }

  note(note: Note): void {
    const followsCrash = this.traffic.crashedRuns.has(note.run);
    if (note.run > this.discardedRuns) this.evidence.notes.push({ ...note, followsCrash });
    else if (note.kind === 'subtask') this.keptCleanups.push(note);
    if (note.kind === 'ends' || note.kind === 'subtask') this.traffic.done.add(note.path);
    if (note.kind === 'expects') this.send(note.path, `input${note.path}`, { name: note.value });
  }

  /** Ends the trial early. */
  fail(reason: string): void {
    this.evidence.failures.push(reason);
    this.stop.abort();
  }

  report(): string {
    const { program, points, edited } = this.plan;
    const lines = this.evidence.notes
      .filter(({ kind }) => kind !== 'stops')
      .map(({ run, path, kind, value }) => `  run ${run}: ${path} ${kind} ${value}`);
    return [
      ...this.violations,
      `${program.hasKeys ? 'with' : 'without'} keys, interrupted at [${points.join()}]: ${describeBlock(program.body)}`,
      edited ? `edited: ${describeBlock(edited.body)}` : `replays: ${this.traffic.replays}`,
      ...this.evidence.warnings,
      ...lines,
    ].join('\n');
  }

  /** Replays the dead letter, with a confirmation if the broker asks for one, and reads all events again. */
  private async replay(): Promise<void> {
    const { hub, task, evidence } = this;
    const replay = (confirm: boolean) =>
      hub.call(Admin.method.replayDeadLetters, { mailbox: task.mailbox, taskIds: [task.id], confirm });
    await Promise.all(this.inputs.values());
    this.traffic.replays++;
    evidence.deadRuns.push(this.traffic.runs);
    const isReplayed = (await unless(['precondition'], replay(false))) !== undefined;
    if (!isReplayed) await replay(true);
    evidence.replays.push(isReplayed ? 'replay' : 'confirmed replay');
    evidence.chunks.length = this.committedChunks = 0;
    for await (const event of hub.events(task, { signal: this.stop.signal })) this.read(event);
  }

  private async replayFrom(step: string): Promise<void> {
    const { hub, task, evidence } = this;
    await Promise.all(this.inputs.values());
    this.traffic.replays++;
    this.discardedRuns = this.traffic.runs;
    this.traffic.done.clear();
    evidence.notes.length = evidence.questions.length = evidence.chunks.length = this.committedChunks = 0;
    await replayFromStep(hub, task, step);
    evidence.replays.push('confirmed replay');
    for await (const event of hub.events(task, { after: this.lastNumber, signal: this.stop.signal }))
      this.read(event);
  }

  /** Whether the last note and the cleanups have arrived, and the published sub-tasks have finished. */
  private isComplete(): boolean {
    const { notes, lastRun, replays } = this.evidence;
    const hasArrived = (cleanup: Note): boolean =>
      notes.some(({ kind, path }) => kind === 'subtask' && path === cleanup.path) ||
      this.keptCleanups.some(
        ({ path, facts }) =>
          path === cleanup.path && facts.every((fact, index) => fact === cleanup.facts[index]),
      );
    // A dead letter cancels its sub-tasks, and a finished step does not publish them again.
    const hasFinished = (published: Note): boolean =>
      replays.length > 0 || notes.some(({ kind, path }) => kind === 'finishes' && path === published.path);
    return (
      notes.some(({ kind, run, scope }) => kind === 'stops' && run === lastRun && scope === '') &&
      notes.filter(({ value }) => value === 'published').every(hasFinished) &&
      notes.filter(({ value }) => value === 'registered').every(hasArrived)
    );
  }

  /** Like a reader of release 0.2.0: an attempt discards the output since the last question. */
  private read(event: StreamEvent): void {
    const { chunks, questions } = this.evidence;
    if (event.kind === 'end') this.lastNumber = event.number;
    if (event.kind === 'output') chunks.push(event.content.text());
    else if (event.kind === 'wait' && this.plan.wakes)
      void unless(['precondition', 'not_found'], this.hub.wake(this.task));
    else if (event.kind === 'attempt') chunks.length = this.committedChunks;
    else if (event.kind === 'end' && event.result.outcome !== 'succeeded') {
      // A hold would repeat the effects of a body that returns too early.
      const isRefused = this.plan.edited && event.result.error.includes('has returned without repeating');
      if (this.plan.changesAnyTime || isRefused) this.stop.abort();
      else if (this.traffic.replays >= (this.plan.deadLetters?.maxReplays ?? 0))
        this.fail(event.result.error);
    } else if (event.kind === 'end') this.evidence.lastRun = Number(event.result.text());
    else if (event.kind === 'question') {
      this.committedChunks = chunks.length;
      if (event.inputName) return;
      questions.push(event.content.text());
      this.send(String(event.number), `${event.content.text()} ${event.number}`, { question: event.number });
    }
  }

  private send(id: string, text: string, address: { name: string } | { question: number }): void {
    const send = async (): Promise<void> => {
      await sleep(this.clock, (7 * this.evidence.notes.length) % 40);
      await this.hub.answer(this.task, text, address).catch((error: unknown) => {
        const isLate = error instanceof HubError && ['precondition', 'not_found'].includes(error.code);
        if (isLate) this.inputs.delete(id);
        else this.fail(String(error));
      });
    };
    if (!this.inputs.has(id)) this.inputs.set(id, send());
  }
}

/** Its message is the report of a trial. */
export class BrokenRule extends Error {}

/** Throws the report of the first trial that has broken a rule. */
export function checkRules(trials: readonly Trial[]): void {
  const failed = trials.find(({ violations }) => violations.length > 0);
  if (failed) throw new BrokenRule(failed.report());
}
