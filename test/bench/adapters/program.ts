import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { NO_TELEMETRY } from '../../support/frameworks/environments.ts';

/** Ends a program that hangs. */
const TIMEOUT_MS = 300_000;

/** Runs a program of this folder, whose argument and last line of output are JSON. */
export async function runProgram<Output>(runtime: string, file: string, options: object): Promise<Output> {
  const args = [join(import.meta.dirname, file), JSON.stringify(options)];
  const env = { ...process.env, ...NO_TELEMETRY };
  const { stdout } = await promisify(execFile)(runtime, args, { env, timeout: TIMEOUT_MS });
  return JSON.parse(stdout.trim().split('\n').at(-1)!) as Output;
}
