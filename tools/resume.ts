import { execFileSync, spawn } from 'node:child_process';
import { createHash, hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Unit } from '../test/units.ts';

const UNIT_MINUTES = 15;
const LOGS = '.tools/unit-logs';

/** Options of {@link resume}. */
export interface ResumeOptions {
  /** A git work tree. The stamps are in its folder `.tools/passed`. */
  readonly root: string;
  readonly ignoresStamps: boolean;
  /** How many units run at the same time. */
  readonly jobs: number;
  readonly print: (line: string) => void;
}

/** The units without a stamp for the present content of their inputs. */
export function remaining(units: readonly Unit[], root: string): Unit[] {
  const hashes = new Map<string, string>();
  return units.filter((unit) => !existsSync(stampOf(unit, root, hashes)));
}

/** Runs the {@link remaining} units, and stamps each one that passes. Resolves with the units that have failed. */
export async function resume(units: readonly Unit[], options: ResumeOptions): Promise<Unit[]> {
  const pending = options.ignoresStamps ? units : remaining(units, options.root);
  options.print(`${pending.length} of ${units.length} units remain. Their output goes to ${LOGS}.`);
  const failed = new Set<Unit>();
  const queue = pending.values();
  const runQueue = async (): Promise<void> => {
    for (const unit of queue) if (!(await run(unit, options))) failed.add(unit);
  };
  await Promise.all(Array.from({ length: options.jobs }, runQueue));
  return pending.filter((unit) => failed.has(unit));
}

/** Resolves with whether the unit has passed. Prints its output only if it has failed. */
async function run(unit: Unit, { root, print }: ResumeOptions): Promise<boolean> {
  print(`${unit.name} has started.`);
  const stamp = stampOf(unit, root);
  rmSync(stamp, { force: true });
  const log = join(root, LOGS, `${unit.name.replaceAll(/[^\w.-]/g, '_')}.log`);
  const started = performance.now();
  const hasPassed = await succeeds(unit, root, log);
  const minutes = (performance.now() - started) / 60_000;
  if (!hasPassed) print(readFileSync(log, 'utf8'));
  const advice = minutes > UNIT_MINUTES ? ' Split it in test/units.ts.' : '';
  print(`${unit.name} ${hasPassed ? 'passed' : 'failed'} in ${minutes.toFixed(1)} minutes.${advice}`);
  // After an edit during the run, it is unknown which content has passed.
  if (hasPassed && stamp === stampOf(unit, root)) {
    mkdirSync(dirname(stamp), { recursive: true });
    writeFileSync(stamp, `${unit.name}\n`);
  }
  return hasPassed;
}

async function succeeds(
  { command: [program, ...args], env }: Unit,
  cwd: string,
  log: string,
): Promise<boolean> {
  mkdirSync(dirname(log), { recursive: true });
  await using output = await open(log, 'w');
  const child = spawn(program, args, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', output.fd, output.fd],
  });
  const [status] = (await once(child, 'exit')) as [number | null];
  return status === 0;
}

/** The path of a unit's stamp. `hashes` caches the hashes of inputs. */
function stampOf(unit: Unit, root: string, hashes = new Map<string, string>()): string {
  const key = unit.inputs.join('\0');
  if (!hashes.has(key)) hashes.set(key, hashOfFiles(unit.inputs, root));
  return join(root, '.tools/passed', hash('sha256', JSON.stringify([unit, hashes.get(key)])));
}

/** Uncommitted changes count, and files that git ignores don't. */
function hashOfFiles(pathspecs: readonly string[], root: string): string {
  const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', '--', ...pathspecs];
  const files = execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split('\0').filter(Boolean);
  const sum = createHash('sha256');
  for (const file of files.sort().filter((file) => existsSync(join(root, file))))
    sum.update(`${file}\0${hash('sha256', readFileSync(join(root, file)))}`);
  return sum.digest('hex');
}
