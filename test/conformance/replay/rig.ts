import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { ReceivedTask } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import type { Command } from '../sdk/driver.ts';
import type { Mutation } from './interrupter.ts';
import { Interrupter } from './interrupter.ts';
import type { Note, Program } from './program.ts';
import { startSessionProxy } from './session-proxy.ts';
import type { Plan } from './trial.ts';
import { Trial } from './trial.ts';

const MAILBOX = 'programs';
const CONCURRENT_TASKS = 12;

export type Rig = Awaited<ReturnType<typeof startRig>>;

/** Connects an interpreter, a worker for its sub-tasks, and a caller to the broker at `127.0.0.1:port`. */
export async function startRig(port: number, { program: file, args, env = {} }: Command) {
  const trials = new Map<string, Trial>();
  const interrupter = new Interrupter();
  const proxy = await startSessionProxy(port, interrupter);
  const hub = await connect({ address: `127.0.0.1:${port}`, logger: silent });
  await hub.work('children', runSubtask, { concurrency: 100 });
  const worker = spawn(file, [...args, proxy.address, MAILBOX], { env });
  let log = '';
  let tasks = 0;
  worker.stderr.setEncoding('utf8').on('data', (text: string) => (log = (log + text).slice(-4000)));
  createInterface(worker.stdout).on('line', (line) => record(JSON.parse(line) as Note));
  const closed = once(worker, 'close').then(() => {
    for (const trial of trials.values()) trial.fail(`the worker has exited: ${log}`);
  });

  function record(note: Note): void {
    trials.get(note.task)?.note(note);
  }

  async function runSubtask(child: ReceivedTask): Promise<string> {
    const { fails, ...call } = child.json() as Pick<Note, 'task' | 'path' | 'facts'> & { fails: boolean };
    const { run, scope = '' } = child.headers;
    record({ ...call, kind: 'subtask', run: Number(run), scope, value: child.id });
    await delay((7 * (tasks + call.path.length)) % 30);
    const trial = trials.get(call.task);
    const hasRecovered = trial?.plan.deadLetters?.recovers && trial.traffic.replays > 0;
    if (fails && !hasRecovered) throw new PermanentError(`${call.path}@child`);
    return `${call.path}@child`;
  }

  async function run(plan: Plan): Promise<Trial> {
    if ((worker.exitCode ?? worker.signalCode) !== null) throw new Error(`the worker has exited: ${log}`);
    const id = `task-${++tasks}`;
    const trial = new Trial(hub, { mailbox: MAILBOX, id }, plan);
    trials.set(id, trial);
    interrupter.tasks.set(id, trial.traffic);
    await trial.run();
    trials.delete(id);
    return trial;
  }

  /**
   * Runs a program undisturbed, with five interruptions at short intervals, and with one interruption at each
   * point in turn. Stops early when `isEnough` holds for a trial.
   */
  async function runAtAllPoints(
    program: Program,
    mutation: Mutation = {},
    isEnough = ({ violations }: Trial): boolean => violations.length > 0,
  ): Promise<Trial[]> {
    const ended = [await run({ program, mutation, points: [] })];
    const every = Array.from({ length: ended[0]!.traffic.points }, (_, index) => index + 1);
    const repeated = [2, 3, 5].map((gap) => every.slice(0, 5).map((point) => gap * point));
    const queue = [...repeated, ...every.map((point) => [point])];
    const work = async (): Promise<void> => {
      while (queue.length > 0 && !ended.some(isEnough))
        ended.push(await run({ program, mutation, points: queue.shift()! }));
    };
    await Promise.all(Array.from({ length: CONCURRENT_TASKS }, work));
    return ended;
  }

  async function close(): Promise<void> {
    worker.kill('SIGKILL');
    await closed;
    proxy.close();
    await hub.close();
  }

  return { run, runAtAllPoints, close };
}
