import { describe, expect, test } from '@jest/globals';
import type { FileLog } from '../../../../src/log/file/file-log.ts';
import { END_FILE, HEADER_BYTES, OVERHEAD, segmentName } from '../../../../src/log/file/segment.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import type { Logger } from '../../../../src/std/logger.ts';
import { silent } from '../../../../src/std/logger.ts';
import { owner, tasks } from '../../../support/fixtures/log-reader.ts';
import { SimLogs } from '../../../support/sim/fakes/sim-log.ts';

const FIRST = segmentName(1);
/** Where the first record of a segment is: after the header and the mark of two shards. */
const START = HEADER_BYTES + OVERHEAD + 2 * 16;

/** A log with records `1`, `two` and `three33` in shard 0, and where each of them is. */
function threeRecords(): { logs: SimLogs; log: FileLog; content: Buffer; places: number[]; end: number } {
  const logs = new SimLogs();
  const log = logs.open({ segmentBytes: 4096 });
  const places: number[] = [];
  let end = START;
  for (const text of ['1', 'two', 'three33']) {
    logs.append(log, 0, tasks(text));
    places.push(end);
    end += OVERHEAD + text.length;
  }
  return { logs, log, content: logs.disk.content(FIRST), places, end };
}

function failure(open: () => unknown): HubError {
  try {
    open();
  } catch (error) {
    return error as HubError;
  }
  throw new Error('it opened');
}

function warnings(): { logger: Logger; messages: string[] } {
  const messages: string[] = [];
  return { logger: { ...silent, warn: (_fields, message) => messages.push(message) }, messages };
}

describe('recovery', () => {
  test('recovery finds every record of a log that was not closed', () => {
    const { logs } = threeRecords();
    const { logger, messages } = warnings();
    const log = logs.reopen('kill', { logger });
    expect(logs.read(log, 0).map(({ text }) => text)).toEqual(['1', 'two', 'three33']);
    expect(messages).toEqual([]);
  });

  describe('a torn last write', () => {
    const { content, places, end } = threeRecords();
    const last = places[2] as number;
    const tears: [string, (at: number) => Buffer][] = [
      ['ends', (at) => content.subarray(0, at)],
      [
        'continues with zeros',
        (at) => Buffer.concat([content.subarray(0, at), Buffer.alloc(content.length - at)]),
      ],
      [
        'continues with garbage',
        (at) => Buffer.concat([content.subarray(0, at), Buffer.alloc(end - at + 9, 0xa6)]),
      ],
    ];
    test.each(tears)('a torn tail is truncated wherever the file %s', (_how, tear) => {
      for (let at = last; at < end; at++) {
        const logs = new SimLogs();
        logs.disk.replace(FIRST, tear(at));
        const log = logs.open();
        expect(logs.read(log, 0).map(({ text }) => text)).toEqual(['1', 'two']);
        expect(logs.append(log, 0, tasks('again'))).toEqual([3]);
        const reopened = logs.reopen('crash');
        expect(logs.read(reopened, 0).map(({ text }) => text)).toEqual(['1', 'two', 'again']);
      }
    });

    test('a whole group is truncated if only its later parts reached the disk', () => {
      const logs = new SimLogs();
      const log = logs.open({ segmentBytes: 8192 });
      logs.append(log, 0, tasks('kept'));
      logs.append(log, 0, tasks('a'.repeat(500)), tasks('b'.repeat(500)), tasks('c'.repeat(500)));
      const torn = logs.disk.content(FIRST);
      torn.fill(0, START + OVERHEAD + 4, START + OVERHEAD + 4 + 100);
      logs.disk.replace(FIRST, torn);
      const again = logs.reopen('kill');
      expect(logs.read(again, 0).map(({ text }) => text)).toEqual(['kept']);
    });
  });

  describe('corruption', () => {
    test('the error for any damaged byte before the last write names the file, the offset and the remedy', () => {
      const { content, places } = threeRecords();
      for (const place of [places[0] as number, places[1] as number]) {
        for (
          let at = place;
          at < (place === places[0] ? (places[1] as number) : (places[2] as number));
          at++
        ) {
          const logs = new SimLogs();
          const damaged = Buffer.from(content);
          damaged[at] = (damaged[at] as number) ^ 0x10;
          logs.disk.replace(FIRST, damaged);
          const error = failure(() => logs.open());
          expect(error.code).toBe('corrupt');
          expect(error.message).toContain(`sim/${FIRST} is damaged at offset ${place}`);
          expect(error.message).toMatch(/[Rr]estore .* from a backup/);
          expect(logs.disk.content(FIRST).equals(damaged)).toBe(true);
        }
      }
    });

    test('damage in the last write is detected if the log was closed', () => {
      const { logs, log, places } = threeRecords();
      void log.close();
      logs.clock.run();
      const [, , last = 0] = places;
      const damaged = logs.disk.content(FIRST);
      damaged[last + OVERHEAD] = 0;
      logs.disk.replace(FIRST, damaged);
      expect(failure(() => logs.open()).message).toContain(`is damaged at offset ${last}`);
    });

    test('a damaged header of a segment with records is refused', () => {
      const { content } = threeRecords();
      for (let at = 0; at < HEADER_BYTES; at++) {
        const logs = new SimLogs();
        const damaged = Buffer.from(content);
        damaged[at] = (damaged[at] as number) ^ 0x01;
        logs.disk.replace(FIRST, damaged);
        expect(failure(() => logs.open()).code).toBe('corrupt');
      }
    });

    const manySegments = (): SimLogs => {
      const logs = new SimLogs();
      const log = logs.open({ segmentBytes: 1024 });
      for (let i = 0; i < 20; i++) logs.append(log, i % 2, tasks(`${i}`.repeat(100)));
      expect(logs.disk.names().length).toBeGreaterThan(4);
      return logs;
    };

    test('a torn tail in any segment but the last is refused', () => {
      const logs = manySegments();
      const content = logs.disk.content(segmentName(2));
      logs.disk.replace(segmentName(2), content.subarray(0, 600));
      expect(failure(() => logs.reopen('kill')).code).toBe('corrupt');
    });

    test('a store with a missing segment is refused', () => {
      const logs = manySegments();
      logs.disk.delete(segmentName(2));
      const error = failure(() => logs.reopen('kill'));
      expect(error.code).toBe('corrupt');
      expect(error.message).toMatch(/records of shard \d are missing \(\d+ to \d+\)/);
    });

    test('a copy of a closed log without its tail is refused', async () => {
      const cuts: ((disk: SimLogs['disk'], last: string) => void)[] = [
        (disk, last) => disk.delete(last),
        (disk, last) => disk.replace(last, disk.content(last).subarray(0, START)),
        (disk) => disk.names().forEach((name) => name.endsWith('.log') && disk.delete(name)),
      ];
      for (const cut of cuts) {
        const logs = manySegments();
        await logs.close(logs.reopen('kill', { segmentBytes: 1024 }));
        expect(logs.disk.names()[0]).toBe(END_FILE);
        const last = logs.disk.names().at(-1) as string;
        cut(logs.disk, last);
        const error = failure(() => logs.open());
        expect(error.code).toBe('corrupt');
        expect(error.message).toMatch(`sim is incomplete: its log once extended to offset`);
        expect(error.message).toContain(last);
      }
    });

    test('a copy of an unclosed log without its last files is refused', () => {
      const logs = manySegments();
      const [first, ...segments] = logs.disk.names();
      expect(first).toBe(END_FILE);
      for (const last of segments.reverse()) {
        logs.disk.delete(last);
        const error = failure(() => logs.reopen('kill'));
        expect(error.code).toBe('corrupt');
        expect(error.message).toMatch(/^sim is incomplete: its log once extended to offset/);
      }
    });

    test('a log may extend beyond its recorded end, and may lack the end file', async () => {
      const logs = manySegments();
      await logs.close(logs.reopen('kill'));
      logs.append(logs.open(), 0, tasks('more'));
      expect(logs.read(logs.reopen('crash'), 0).at(-1)?.text).toBe('more');
      logs.disk.replace(END_FILE, Buffer.from('?'));
      expect(logs.read(logs.reopen('kill'), 0).at(-1)?.text).toBe('more');
    });

    test('a segment of another store is refused', () => {
      const logs = manySegments();
      const other = new SimLogs();
      const log = other.open({ generation: 'f'.repeat(32), segmentBytes: 1024 });
      for (let i = 0; i < 6; i++) other.append(log, 0, tasks('x'.repeat(300)));
      logs.disk.replace(segmentName(2), other.disk.content(segmentName(2)));
      const error = failure(() => logs.reopen('kill'));
      expect(error.code).toBe('corrupt');
      expect(error.message).toContain('store id differs');
    });

    test('a record inside the body of another is not mistaken for a record', () => {
      const { content, places } = threeRecords();
      const logs = new SimLogs();
      const log = logs.open();
      const inner = content.subarray(0, (places[2] as number) + 30).toString('latin1');
      logs.append(log, 0, tasks('before'));
      logs.append(log, 0, tasks(inner));
      const torn = logs.disk.content(FIRST);
      torn.fill(0, START + OVERHEAD + 6, START + OVERHEAD + 6 + OVERHEAD);
      logs.disk.replace(FIRST, torn);
      const again = logs.reopen('kill');
      expect(logs.read(again, 0).map(({ text }) => text)).toEqual(['before']);
    });
  });

  describe('a store with other settings', () => {
    test('the error for a wrong shard count names the right one', () => {
      const { logs } = threeRecords();
      const error = failure(() => logs.reopen('kill', { shards: 16 }));
      expect(error).toMatchObject({ code: 'precondition', field: 'shards' });
      expect(error.message).toContain('set shards to 2');
    });

    test('a store keeps the generation that it was created with', () => {
      const { logs } = threeRecords();
      const made = logs.reopen('kill', { generation: 'f'.repeat(32) });
      expect(made.generation).toBe('0123456789abcdef0123456789abcdef');
    });
  });

  test.each(['a', 'f4b7d1c2-6a53-4a53-9f0e-0123456789ab', 'x'.repeat(40)])(
    'a store with the generation %s is recovered',
    (generation) => {
      const logs = new SimLogs();
      logs.append(logs.open({ generation }), 0, tasks('first'));
      const log = logs.reopen('kill');
      expect(log.generation).toBe(generation);
      expect(logs.read(log, 0)).toHaveLength(1);
    },
  );

  test.each(['', 'x'.repeat(41), 'ü'])('the generation %p is refused', (generation) => {
    const logs = new SimLogs();
    expect(failure(() => logs.open({ generation }))).toMatchObject({ code: 'invalid', field: 'generation' });
    expect(logs.disk.names()).toEqual([]);
  });

  test('old records in a reused file are not recovered', () => {
    const logs = new SimLogs();
    let log = logs.open({ segmentBytes: 2048 });
    let remains = 0;
    for (let last = 10; last <= 500; last += 10) {
      logs.append(log, 0, ...Array.from({ length: 10 }, () => tasks('of one size')));
      log.truncate(0, last);
      logs.append(log, 1, tasks('so that the mark is written'));
      const newest = logs.disk.content(logs.disk.names().at(-1) as string);
      if (newest.subarray(-100).includes('of one size')) remains++;
      log = logs.reopen(last % 20 === 0 ? 'kill' : 'crash', { segmentBytes: 2048 });
      expect(logs.read(log, 0).map(({ sequence }) => sequence)).toEqual([last]);
    }
    expect(remains).toBeGreaterThan(0);
  });

  test('recovery ignores other files in the folder', () => {
    const logs = new SimLogs();
    logs.disk.replace('notes.txt', Buffer.from('mine'));
    logs.append(logs.open(), 0, tasks('first'));
    const log = logs.reopen('kill');
    expect(logs.read(log, 0)).toHaveLength(1);
    expect(logs.disk.names()).toContain('notes.txt');
  });

  test('recovery finds the last owner record of each shard', () => {
    const logs = new SimLogs();
    const log = logs.open();
    logs.append(log, 0, owner('one'), tasks('x'), owner('two'), tasks('y'));
    logs.append(log, 1, tasks('z'));
    const again = logs.reopen('kill');
    expect(logs.append(again, 0, owner('stale', 1))).toEqual(['aborted']);
    expect(logs.append(again, 0, owner('next', 3))).toEqual([5]);
    expect(logs.append(again, 1, owner('first', 0))).toEqual([2]);
  });
});
