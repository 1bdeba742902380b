import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { DiskStorage, segmentsIn } from '../../../../src/log/file/disk.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { append, tasks } from '../../../support/fixtures/log-reader.ts';
import { SimLogs } from '../../../support/sim/fakes/sim-log.ts';

const IDLE_MS = 1000;
const KEPT = Array.from({ length: 20 }, (_, number) => `kept ${number}`);

/** A log of three segments, each with a few retained records of shard 1. */
function sparseLog(seed = 1): { logs: SimLogs; log: FileLog } {
  const logs = new SimLogs({ seed });
  const log = logs.open({ idleMs: IDLE_MS });
  for (const text of KEPT) {
    logs.append(log, 0, tasks('x'.repeat(2000)));
    logs.append(log, 1, tasks(text));
  }
  log.truncate(0, Infinity);
  return { logs, log };
}

const segments = ({ disk }: SimLogs): number => disk.names().filter((name) => name.endsWith('.log')).length;

test('an idle log shrinks to its retained records, and then does nothing', () => {
  const { logs, log } = sparseLog();
  logs.clock.advance(3 * IDLE_MS);
  expect([segments(logs), logs.clock.pending]).toEqual([1, 0]);
  expect(log.usage().taken).toBeLessThan(2000);
  expect(logs.read(log, 1).map(({ text }) => text)).toEqual(KEPT);
});

test('a log that is in use does not shrink', () => {
  const { logs, log } = sparseLog();
  for (let turn = 0; turn < 10; turn++) {
    logs.append(log, 1, tasks('more'));
    logs.clock.advance(IDLE_MS / 2);
  }
  expect(segments(logs)).toBe(3);
});

test.each([[[]], [['late']]])(
  'a power failure at any step of shrinking loses nothing, after appending %j',
  (late: string[]) => {
    for (let steps = 0, isShrinking = true; isShrinking; steps++) {
      const { logs, log } = sparseLog(steps);
      for (let step = 0; step < steps; step++) isShrinking = logs.clock.step();
      logs.append(log, 1, ...late.map((text) => tasks(text)));
      expect(logs.read(logs.reopen('crash'), 1).map(({ text }) => text)).toEqual([...KEPT, ...late]);
    }
  },
);

test('an idle log keeps neither spare files nor the old content of a reused file', async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-idle-'));
  cleanup.defer(() => rmSync(folder, { recursive: true }));
  const clock = Object.assign(new VirtualClock(), { soon: (run: () => void) => systemClock.soon(run) });
  const storage = await DiskStorage.open(folder);
  const log = await FileLog.open({
    storage,
    clock,
    logger: silent,
    shards: 1,
    generation: 'any',
    sync: 'none',
    segmentBytes: 16_384,
    idleMs: IDLE_MS,
  });
  cleanup.defer(() => log.close());
  for (let count = 0; count < 12; count++) await append(log, 0, tasks('x'.repeat(5000)));
  log.truncate(0, Infinity);
  const files = (): string[] => readdirSync(folder).filter((name) => name.includes('.log'));
  while (log.usage().taken > 1000 || files().length > 1) {
    clock.advance(IDLE_MS);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  await log.close();
  expect(readFileSync(join(folder, segmentsIn(folder)[0]!)).includes('xxxxxxxx')).toBe(false);
});
