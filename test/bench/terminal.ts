import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { InvalidArgumentError } from 'commander';

/** Where servers keep their data, unless `--folder` names another place. */
export const DEFAULT_FOLDER = join(import.meta.dirname, '../../node_modules/.cache/bench');

/** Makes a folder below `parent` that is removed when this process exits, also after Ctrl-C. */
export function temporaryFolder(parent: string): string {
  mkdirSync(parent, { recursive: true });
  const folder = mkdtempSync(join(parent, 'run-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
  // Runs the exit handlers, which also stop the servers.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.once(signal, () => process.exit(128 + constants.signals[signal]));
  return folder;
}

/** Reports progress: in one updating line on a terminal, otherwise one line per step. */
export function progress(prefix: string): (text: string | undefined) => void {
  const { stderr } = process;
  const started = performance.now();
  return (text) => {
    const seconds = Math.round((performance.now() - started) / 1000);
    if (stderr.isTTY) stderr.write(`\r\x1b[K${text === undefined ? '' : `${prefix} ${seconds} s: ${text}`}`);
    else if (text !== undefined) stderr.write(`${prefix} ${seconds} s: ${text}\n`);
  };
}

/** Parses the value of an option as a number in a range. */
export function within(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`Use a number from ${min} to ${max}.`);
    return value;
  };
}
