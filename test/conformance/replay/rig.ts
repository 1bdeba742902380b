import type { ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
import { sleep } from '../../../src/std/clock.ts';
import { unless } from '../../../src/std/errors.ts';
import type { Mutation } from './interrupter.ts';
import { Interrupter } from './interrupter.ts';
import type { Note, Program } from './program.ts';
import type { Caller, Plan } from './trial.ts';
import { Trial } from './trial.ts';

/** The mailbox of the interpreter. */
export const MAILBOX = 'programs';
const CONCURRENT_TASKS = 12;

/** Everything around an interpreter: the callers of its tasks, and the worker of their sub-tasks. */
export class Rig {
  /** The session of the interpreter must pass through this. */
  readonly interrupter: Interrupter;
  private readonly caller: Caller;
  private readonly trials = new Map<string, Trial>();
  private tasks = 0;
  private failure: string | undefined;

  constructor(caller: Caller) {
    this.caller = caller;
    this.interrupter = new Interrupter(caller.clock);
  }

  async start(): Promise<void> {
    await this.caller.hub.work('children', (child, context) => this.runSubtask(child, context), {
      concurrency: 100,
    });
  }

  /** Call with each note of the interpreter. */
  record(note: Note): void {
    this.trials.get(note.task)?.note(note);
  }

  /** Fails the running trials, and all later ones. */
  fail(reason: string): void {
    this.failure = reason;
    for (const trial of this.trials.values()) trial.fail(reason);
  }

  /** Runs one task to its end. */
  async run(plan: Plan): Promise<Trial> {
    if (this.failure !== undefined) throw new Error(this.failure);
    const id = `task-${++this.tasks}`;
    const trial = new Trial(this.caller, { mailbox: MAILBOX, id }, plan);
    this.trials.set(id, trial);
    this.interrupter.tasks.set(id, trial.traffic);
    await trial.run();
    this.trials.delete(id);
    return trial;
  }

  /**
   * Runs a program undisturbed, with five interruptions at short intervals, and with one interruption at each
   * point in turn. Stops early when `isEnough` holds for a trial.
   */
  async runAtAllPoints(
    program: Program,
    mutation: Mutation = {},
    isEnough = ({ violations }: Trial): boolean => violations.length > 0,
  ): Promise<Trial[]> {
    const ended = [await this.run({ program, mutation, points: [] })];
    const every = Array.from({ length: ended[0]!.traffic.points }, (_, index) => index + 1);
    const repeated = [2, 3, 5].map((gap) => every.slice(0, 5).map((point) => gap * point));
    const queue = [...repeated, ...every.map((point) => [point])];
    const work = async (): Promise<void> => {
      while (queue.length > 0 && !ended.some(isEnough))
        ended.push(await this.run({ program, mutation, points: queue.shift()! }));
    };
    await Promise.all(Array.from({ length: CONCURRENT_TASKS }, work));
    return ended;
  }

  private async runSubtask(child: ReceivedTask, context: TaskContext): Promise<string> {
    const { hub, clock } = this.caller;
    const { fails, ...call } = child.json() as Pick<Note, 'task' | 'path' | 'facts'> & { fails: boolean };
    const { run, scope = '' } = child.headers;
    const trial = this.trials.get(call.task);
    const wait = trial?.plan.subtasks;
    const answer = () =>
      unless(['precondition', 'not_found'], hub.answer({ mailbox: 'children', id: child.id }, 'yes'));
    const note = (kind: Note['kind']): void =>
      this.record({ ...call, kind, run: Number(run), scope, value: child.id });
    const arrive = (): void => {
      note('subtask');
      if (wait?.do === 'ask') void sleep(clock, wait.ms).then(answer);
    };
    if (wait) {
      await context.step('arrive', arrive);
      await (wait.do === 'ask'
        ? context.ask('approve?', { answer: { type: 'string' } })
        : context.sleep(wait.ms));
    } else arrive();
    await sleep(clock, (7 * (this.tasks + call.path.length)) % 30);
    if (!context.signal.aborted) note('finishes');
    const hasRecovered = trial?.plan.deadLetters?.recovers && trial.traffic.replays > 0;
    if (fails && !hasRecovered) throw new PermanentError(`${call.path}@child`);
    return `${call.path}@child`;
  }
}
