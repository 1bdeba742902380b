import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

/** The path of the Chromium on the PATH. */
export function findChromium(): string {
  const dirs = (process.env['PATH'] ?? '').split(delimiter);
  const binary = dirs.map((dir) => join(dir, 'chromium')).find((path) => existsSync(path));
  if (binary === undefined)
    throw new Error('chromium is not installed; install the Debian package "chromium"');
  return binary;
}
