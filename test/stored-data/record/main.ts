/** Records what a release stores. tools/releases/record.sh runs this file in jest, whose assertions the features use. */
import { rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { untilOffloaded } from '../../release/feature-data.ts';
import { erasures, indexedFeaturesOf } from '../../release/indexed-features.ts';
import { TIMEOUT_MS } from '../../release/sandbox.ts';
import { storeTasks } from '../../release/stored-data.ts';
import { backedUpFeaturesOf } from '../../release/stored-features.ts';
import { CURRENT, RELEASES } from '../../release/versions.ts';
import { filesWith } from '../../support/files.ts';
import { writeRecording } from '../recording.ts';
import { BACKUP, DATA, setUp } from '../setup.ts';

/** More than ten years before the first release, so every test run shows that the age of a recording has no effect. */
const RECORDED_AT_MS = Date.UTC(2015, 0, 1);

test.each(RELEASES)(
  'records $name',
  async (release) => {
    // The stored error of a task has its stack, with paths of this machine.
    Error.stackTraceLimit = 0;
    await using setup = await setUp(release, release.level, RECORDED_AT_MS);
    const { sandbox, data } = setup;
    const broker = await setup.serve();
    const tasks = await storeTasks(release, broker, { count: 2 });
    // A finished erasure has truncated the log, which then has both checkpoints and plain records.
    if (release.level >= 4) await data.store(broker, { erasures }, 1);
    if (release.level >= 3) {
      await data.store(broker, { ...backedUpFeaturesOf(release), ...indexedFeaturesOf(release) }, 1);
      await untilOffloaded(broker);
      await sandbox.run('node', release.cli, 'backup', BACKUP, '--broker', broker.grpc);
    }
    expect(await broker.stop('SIGTERM')).toBe(0);
    // Megabytes of random bytes, which only hold disk space. A broker creates the file again.
    rmSync(join(sandbox.dir, DATA, 'reserve'), { force: true });

    for (const local of [`${homedir()}/`, sandbox.dir, CURRENT.path()])
      expect({ local, files: filesWith(local, sandbox.dir) }).toEqual({ local, files: [] });
    writeRecording(release, sandbox.dir, { stoppedAtMs: Date.now(), tasks, entries: data.entries });
  },
  TIMEOUT_MS,
);
