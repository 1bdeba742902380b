import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DiskStorage } from '../../src/log/file/disk.ts';
import { FileLog, type FileLogOptions } from '../../src/log/file/file-log.ts';
import { MemoryBlobs } from '../../src/log/memory-blobs.ts';
import { MemoryLog } from '../../src/log/memory.ts';
import { silent } from '../../src/std/logger.ts';
import { systemClock, systemRandom } from '../../src/std/system.ts';
import { SeededRandom } from '../support/random.ts';
import { SimStorage } from '../support/sim/fakes/sim-storage.ts';
import { describeLog, type LogFixture, type LogSettings } from './log.ts';

describeLog('MemoryLog', (settings) =>
  Promise.resolve({
    log: new MemoryLog({ clock: systemClock, ...settings }),
    dispose: () => Promise.resolve(),
  }),
);

type Choices = Pick<FileLogOptions, 'sync' | 'segmentBytes'>;

const common = (settings: LogSettings): Omit<FileLogOptions, 'storage' | 'sync'> => ({
  clock: systemClock,
  logger: silent,
  generation: systemRandom.token(16),
  syncIntervalMs: 5,
  ...settings,
});

async function onDisk(settings: LogSettings, choices: Choices): Promise<LogFixture> {
  const folder = await mkdtemp(join(tmpdir(), 'agenthub-log-'));
  const open = async (): Promise<FileLog> =>
    FileLog.open({ ...common(settings), ...choices, storage: await DiskStorage.open(folder) });
  return { log: await open(), reopen: open, dispose: () => rm(folder, { recursive: true }) };
}

async function simulated(settings: LogSettings, choices: Choices): Promise<LogFixture> {
  const storage = Object.assign(new SimStorage(systemClock, new SeededRandom(1)), {
    blobs: new MemoryBlobs(systemClock, () => Infinity),
  });
  const open = (): Promise<FileLog> => FileLog.open({ ...common(settings), ...choices, storage });
  return { log: await open(), reopen: open, dispose: () => Promise.resolve() };
}

describeLog('FileLog that flushes before every answer', (settings) => onDisk(settings, { sync: 'always' }));
describeLog('FileLog that flushes now and then', (settings) => onDisk(settings, { sync: 'interval' }));
describeLog('FileLog with small segments', (settings) =>
  onDisk(settings, { sync: 'none', segmentBytes: 4096 }),
);
describeLog('FileLog on the simulated disk', (settings) =>
  simulated(settings, { sync: 'always', segmentBytes: 8192 }),
);
