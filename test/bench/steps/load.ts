import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { median } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import { PYTHON } from '../round-trips/program.ts';

/** Ends a load program that hangs. */
const TIMEOUT_MS = 120_000;

/** What a closed loop has measured, for a step or for a task. `cpuUs` is the CPU time of the Python process. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly cpuUs: number;
}

/** The loads of python/main.py, with their options and results. DBOS has only the first, and always uses threads. */
interface Loads {
  /** Keeps `tasks` tasks of `steps` steps running. */
  loop(options: Span & { tasks: number; steps: number; threads: boolean }): Figures;
  /** Keeps `tasks` tasks without steps running. */
  plain(options: Span & { tasks: number }): Figures;
  /** For each answer to a task with so many steps, the milliseconds until its handler has passed the question. */
  resume(options: { steps: number; answers: number }): number[];
}

/** A server, and the client for it. */
export interface Target {
  readonly system: 'agenthub' | 'dbos';
  readonly port: number;
  /** A folder with another version of the package `agenthub`. */
  readonly sdk?: string;
}

/** Runs a load in a new Python process. @throws Error with the output of a program that has failed. */
export async function runLoad<Name extends keyof Loads>(
  { system, port, sdk = '' }: Target,
  load: Name,
  options: Parameters<Loads[Name]>[0],
): Promise<ReturnType<Loads[Name]>> {
  const program = join(import.meta.dirname, 'python/main.py');
  const args = ['-B', program, JSON.stringify({ ...options, system, port, load })];
  const env = { ...process.env, PYTHONPATH: sdk };
  const { stdout } = await promisify(execFile)(PYTHON, args, { env, timeout: TIMEOUT_MS });
  return JSON.parse(stdout.trim().split('\n').at(-1)!) as ReturnType<Loads[Name]>;
}

/** The milliseconds that a task with 1,000 steps needs to resume: the median of five answers, after one for warm-up. */
export async function resumeMs(target: Target): Promise<number> {
  return median((await runLoad(target, 'resume', { steps: 1000, answers: 6 })).slice(1));
}
