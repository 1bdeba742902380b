import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Span } from '../load/meter.ts';
import { PYTHON } from '../round-trips/program.ts';

/** Ends a load program that hangs. */
const TIMEOUT_MS = 600_000;

/** What a closed loop has measured, for a step or for a task. `cpuUs` is the CPU time of the Python process. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly cpuUs: number;
}

/** The loads of python/main.py, with their options and results. DBOS has only the first two. */
interface Loads {
  /** Keeps `tasks` tasks of `steps` steps running. `pool` is the number of database connections. */
  loop(options: Span & { tasks: number; steps: number; threads: boolean; pool?: number }): Figures;
  /** Keeps `tasks` runs of a Pydantic AI agent going. The figures are those of a run. */
  pydantic_ai(options: Span & { tasks: number; pool: number }): Figures;
  /** Keeps `tasks` tasks without steps running. */
  plain(options: Span & { tasks: number }): Figures;
  /** Runs one task after the other, and returns the milliseconds of each step of each task. */
  growth(options: { tasks: number; steps: number }): number[][];
  /** For each size, the milliseconds from an answer until a handler with so many steps has passed its question. */
  resume(options: { sizes: readonly number[] }): number[];
  /** The same for each answer to one task. */
  resume_often(options: { steps: number; answers: number }): number[];
  /** Adds sleeping tasks, each with so many bytes of steps. */
  fill(options: { tasks: number; bytes: number }): null;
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
