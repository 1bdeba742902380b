import { execFileSync, spawnSync } from 'node:child_process';
import { createHash, hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Unit } from '../test/units.ts';

const UNIT_MINUTES = 10;

/** Options of {@link resume}. */
export interface ResumeOptions {
  /** A git work tree. The stamps are in its folder `.tools/passed`. */
  readonly root: string;
  readonly ignoresStamps: boolean;
  readonly print: (line: string) => void;
}

/** The units without a stamp for the present content of their inputs. */
export function remaining(units: readonly Unit[], root: string): Unit[] {
  const hashes = new Map<string, string>();
  return units.filter((unit) => !existsSync(stampOf(unit, root, hashes)));
}

/** Runs the {@link remaining} units, and stamps each one that passes. Returns the units that have failed. */
export function resume(units: readonly Unit[], { root, ignoresStamps, print }: ResumeOptions): Unit[] {
  const pending = ignoresStamps ? units : remaining(units, root);
  print(`${pending.length} of ${units.length} units remain.`);
  return pending.filter((unit, index) => {
    print(`\n[${index + 1}/${pending.length}] ${unit.name}`);
    const stamp = stampOf(unit, root);
    rmSync(stamp, { force: true });
    const [program, ...args] = unit.command;
    const started = performance.now();
    const env = { ...process.env, ...unit.env };
    const { status } = spawnSync(program, args, { cwd: root, env, stdio: 'inherit' });
    const minutes = (performance.now() - started) / 60_000;
    const advice = minutes > UNIT_MINUTES ? ' Split it in test/units.ts.' : '';
    print(`${unit.name} ${status === 0 ? 'passed' : 'failed'} in ${minutes.toFixed(1)} minutes.${advice}`);
    if (status !== 0) return true;
    // After an edit during the run, it is unknown which content has passed.
    if (stamp === stampOf(unit, root)) {
      mkdirSync(join(stamp, '..'), { recursive: true });
      writeFileSync(stamp, `${unit.name}\n`);
    }
    return false;
  });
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
