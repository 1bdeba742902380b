import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from '@jest/globals';
import { DiskStorage } from '../../../../src/log/file/disk.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import { repair } from '../../../../src/log/file/repair.ts';
import { encodeEnd, END_FILE, segmentName } from '../../../../src/log/file/segment.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { deleteBlob, writeBlob } from '../../../support/clients/blob-calls.ts';
import { filesWith } from '../../../support/files.ts';
import { append, owner, Recorder, scrub, type Seen, tasks } from '../../../support/fixtures/log-reader.ts';
import { SimLogs } from '../../../support/sim/fakes/sim-log.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-repair-'));
afterAll(() => rmSync(dir, { recursive: true }));
let folders = 0;

/** The files and records of a log with two shards and several segments, partly truncated and compacted. */
function sampleLog(): { files: Map<string, Buffer>; records: Seen[][] } {
  const logs = new SimLogs();
  const log = logs.open({ segmentBytes: 1024 });
  for (let i = 1; i <= 60; i++) {
    logs.append(log, i % 2, i % 7 === 0 ? owner(`decision ${i}`) : tasks(`${i}`.repeat(50)));
    if (i % 10 === 0) log.truncate(0, i / 3);
  }
  logs.append(log, 1, tasks('so that the mark is written'));
  logs.clock.run();
  const files = new Map(logs.disk.names().map((name) => [name, logs.disk.content(name)]));
  return { files, records: [logs.read(log, 0), logs.read(log, 1)] };
}

/** Repairs a log of these files, and reads the result. */
async function repaired(
  files: ReadonlyMap<string, Buffer>,
): Promise<{ lost: number; cutShort: boolean; records: Seen[][] }> {
  const from = join(dir, `${++folders}`);
  const to = join(dir, `${++folders}`);
  mkdirSync(from);
  for (const [name, content] of files) writeFileSync(join(from, name), content);
  const { lost, cutShort } = await repair(from, to);
  expect(readdirSync(from).sort()).toEqual([...files.keys()].sort());
  const log = await FileLog.open({
    storage: await DiskStorage.open(to),
    clock: systemClock,
    logger: silent,
    shards: 2,
    generation: 'any',
    sync: 'none',
  });
  const records: Seen[][] = [];
  for (const shard of [0, 1]) {
    const recorder = new Recorder();
    log.read(shard, 1, recorder);
    await recorder.until(() => recorder.caughtUpAt !== undefined);
    records.push(recorder.seen);
  }
  await log.close();
  return { lost, cutShort, records };
}

describe('a repaired log', () => {
  const { files, records } = sampleLog();
  const names = [...files.keys()].filter((name) => name !== END_FILE);

  /** The repaired records that differ from the original ones. */
  const changes = (left: readonly Seen[][]): (string | undefined)[] =>
    records.flatMap((shard, index) =>
      shard.flatMap(({ sequence, text }) => {
        const now = left[index]!.find((record) => record.sequence === sequence)?.text;
        return now === text ? [] : [now];
      }),
    );

  test('repairing an undamaged log keeps every record', async () => {
    expect(names.length).toBeGreaterThan(4);
    expect(await repaired(files)).toEqual({ lost: 0, cutShort: false, records });
  });

  test('a repair neither reads nor deletes spare files', async () => {
    const withSpare = new Map([...files, [`${segmentName(99)}.spare`, files.get(names[0]!)!]]);
    expect(await repaired(withSpare)).toEqual({ lost: 0, cutShort: false, records });
  });

  test.each([names[0]!, names.at(-1)!])('a damaged byte in %s loses at most one record', async (name) => {
    for (const at of [0, 80, 150, 700]) {
      const content = Buffer.from(files.get(name)!);
      content[at]! ^= 1;
      const { records: left } = await repaired(new Map([...files, [name, content]]));
      expect([[], ['']]).toContainEqual(changes(left));
    }
  });

  test('repair reports a missing tail if the log once extended further', async () => {
    const last = names.at(-1)!;
    const ends = [
      encodeEnd({ segment: 99, offset: 1 }),
      encodeEnd({ segment: names.length, offset: 99_999 }),
    ];
    expect(last).toBe(segmentName(names.length));
    for (const end of ends)
      expect(await repaired(new Map([...files, [END_FILE, Buffer.from(end)]]))).toMatchObject({
        cutShort: true,
      });
  });

  test('a missing file loses only its own records', async () => {
    const rest = new Map(files);
    rest.delete(names[4]!);
    const { lost, records: left } = await repaired(rest);
    const changed = changes(left);
    expect(new Set(changed)).toEqual(new Set(['']));
    expect(changed.length).toBeLessThan(12);
    expect(lost).toBeGreaterThanOrEqual(changed.length);
  });
});

describe('a scrub of real files', () => {
  const open = async (folder: string): Promise<FileLog> =>
    FileLog.open({
      storage: await DiskStorage.open(folder),
      clock: systemClock,
      logger: silent,
      shards: 2,
      generation: 'any',
      sync: 'none',
      segmentBytes: 4096,
    });

  test('no segment, spare file or abandoned blob keeps truncated bytes', async () => {
    const folder = join(dir, `${++folders}`);
    mkdirSync(join(folder, 'blobs/0'), { recursive: true });
    for (const left of ['blobs/0/a.part', `${segmentName(2)}.spare`, `${END_FILE}.spare`])
      writeFileSync(join(folder, left), 'secret'.repeat(500));
    const log = await open(folder);
    for (let record = 1; record <= 40; record++) {
      await append(log, 0, tasks('secret'.repeat(100)));
      if (record > 30) await append(log, 1, tasks('kept'));
      log.truncate(0, record);
    }
    await writeBlob(log, { group: 0, name: 'b' }, Buffer.from('secret'));
    await writeBlob(log, { group: 0, name: 'c' }, Buffer.from('kept'));
    const writer = log.blobs!.create({ group: 'uploads', name: 'd' });
    await new Promise((resolve) => writer.write([Buffer.from('kept')], resolve));
    void deleteBlob(log, { group: 0, name: 'b' });
    expect(await scrub(log, 0, Infinity)).toEqual([]);
    expect(filesWith('secret', folder)).toEqual([]);
    expect(filesWith('kept', join(folder, 'blobs')).sort()).toEqual(['0/c', 'uploads/d.part']);
    await log.close();
  });

  test('a scrub warns of the folder that was repaired, and of other copies', async () => {
    const damaged = join(dir, `${++folders}`);
    const folder = join(damaged, 'repaired');
    await (await open(damaged)).close();
    await repair(damaged, folder);
    const log = await open(folder);
    mkdirSync(join(folder, 'old'));
    let copy = join(damaged, segmentName(1));
    for (const next of [`old/${segmentName(1)}`, `${segmentName(1)}.bak`, 'unrelated']) {
      expect(await scrub(log, 0, 1)).toEqual([expect.stringContaining('delete the copy')]);
      renameSync(copy, (copy = join(folder, next)));
    }
    expect(await scrub(log, 0, 1)).toEqual([]);
    await log.close();
  });
});
