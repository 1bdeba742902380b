import { spawnSync } from 'node:child_process';

/** The path of an installed Chrome or Chromium. */
export function findChromium(): string {
  const found = spawnSync(`${import.meta.dirname}/../../../tools/find-chrome.sh`, { encoding: 'utf8' });
  if (found.status !== 0)
    throw new Error('this test needs Chrome or Chromium; install one, or set CHROME_BIN');
  return found.stdout.trim();
}
