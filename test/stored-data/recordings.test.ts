/** Opens what each release has stored, without its code. The clocks continue from the end of the recording. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { erasures, indexedFeaturesOf } from '../release/indexed-features.ts';
import type { BrokerProcess } from '../release/sandbox.ts';
import { TIMEOUT_MS } from '../release/sandbox.ts';
import { expectTasksToContinue } from '../release/stored-data.ts';
import { backedUpFeaturesOf } from '../release/stored-features.ts';
import type { Release } from '../release/versions.ts';
import { CURRENT, LEVEL_3_RELEASES, RELEASES } from '../release/versions.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { readManifest, unpack } from './recording.ts';
import { BACKUP, DATA, setUp } from './setup.ts';

function recordedFeaturesOf(release: Release) {
  if (release.level < 3) return {};
  return {
    ...backedUpFeaturesOf(release),
    ...indexedFeaturesOf(release),
    ...(release.level >= 4 && { erasures }),
  };
}

/** The open task of the feature `steps` has had an earlier question, which has timed out. */
async function expectAnswerToNeedNumber({ grpc }: BrokerProcess): Promise<void> {
  await using hub = await CURRENT.connect(grpc, 'clerk');
  const answered = hub.answer({ mailbox: '0-steps', id: 'open' }, true);
  await expect(answered).rejects.toMatchObject({ field: 'question_number' });
}

test.each(RELEASES)(
  'the data folder of $name is fully readable, and its work continues',
  async (release) => {
    const { stoppedAtMs, tasks, entries } = readManifest(release);
    await using setup = await setUp(CURRENT, release.level, stoppedAtMs);
    const { sandbox, data } = setup;
    data.load(entries, recordedFeaturesOf(release));
    unpack(release, DATA, sandbox.dir);

    const broker = await setup.serve();
    await data.expectIntact(broker);
    if (release.level >= 4) await expectAnswerToNeedNumber(broker);
    await Promise.all([expectTasksToContinue(CURRENT, broker, tasks), data.expectToResume(broker)]);
    expect(await broker.stop('SIGTERM')).toBe(0);
  },
  TIMEOUT_MS,
);

test.each(LEVEL_3_RELEASES)(
  'the backup of $name is fully restored, and its work continues',
  async (release) => {
    const { stoppedAtMs, tasks, entries } = readManifest(release);
    await using setup = await setUp(CURRENT, release.level, stoppedAtMs);
    const { sandbox, data } = setup;
    data.load(entries, recordedFeaturesOf(release));
    unpack(release, BACKUP, sandbox.dir);

    const broker = await setup.serve();
    const restore = ['restore', join(sandbox.dir, BACKUP), '--broker', broker.grpc];
    const { code, stderr } = await new TestTerminal().run(...restore);
    if (code !== 0) throw new Error(stderr);
    const features = backedUpFeaturesOf(release);
    await data.expectIntact(broker, features);
    if ('steps' in features) await expectAnswerToNeedNumber(broker);
    await Promise.all([expectTasksToContinue(CURRENT, broker, tasks), data.expectToResume(broker, features)]);
    expect(await broker.stop('SIGTERM')).toBe(0);
  },
  TIMEOUT_MS,
);
