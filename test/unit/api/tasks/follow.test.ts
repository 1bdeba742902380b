import { expect, test } from '@jest/globals';
import { resuming } from '../../../../src/api/tasks/follow.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { HubError, limitReached, toHubError } from '../../../../src/std/errors.ts';
import { EventPage } from '../../../../src/wire/native/streams/event-page.ts';

const failure = (code: HubError['code']) => new HubError(code, code);
const FULL = limitReached('limits.readers', 'full', 1000);
const DOWN = failure('unavailable');

/** Each step is a page with that many events, or the error that ends a read. Returns what has happened, in order. */
async function follow(steps: (number | HubError)[], { waitsForRoom = false, abortsInPause = false } = {}) {
  const log: string[] = [];
  const stop = new AbortController();
  const after = (ms: number, run: () => void) => {
    log.push(`pause ${ms}`);
    queueMicrotask(abortsInPause ? () => stop.abort() : run);
    return { cancel() {} };
  };
  async function* read(cursor: number) {
    log.push(`read ${cursor}`);
    for (let step = steps.shift(); step !== undefined; step = steps.shift()) {
      if (step instanceof HubError) throw step;
      yield await Promise.resolve(new EventPage(cursor + 1, step, false, Buffer.alloc(0)));
      cursor += step;
    }
  }
  const pages = resuming(read, { after } as Clock, { signal: stop.signal, after: 1, waitsForRoom });
  await Array.fromAsync(pages).catch((error) => log.push(toHubError(error).code));
  return log.join(', ');
}

test.each([
  ['resumes after the last event', [2, 0, DOWN, 1], 'read 1, pause 100, read 3'],
  ['resumes after a timeout', [failure('deadline')], 'read 1, pause 100, read 1'],
  ['resumes after a conflict of owners', [failure('aborted')], 'read 1, pause 100, read 1'],
  [
    'backs off until a page comes',
    [DOWN, DOWN, 0, DOWN],
    'read 1, pause 100, read 1, pause 200, read 1, pause 100, read 1',
  ],
  ['does not wait for an unknown task', [failure('not_found')], 'read 1, not_found'],
  ['ends when a permission is withdrawn', [1, failure('permission')], 'read 1, permission'],
  ['is refused if it is new beyond the limit', [FULL], 'read 1, exhausted'],
  ['waits for room when it resumes', [1, DOWN, FULL], 'read 1, pause 100, read 2, pause 200, read 2'],
])('a follower %s', async (_name, steps, expected) => {
  expect(await follow(steps)).toBe(expected);
});

test('a new follower with a time limit waits for room', async () => {
  expect(await follow([FULL], { waitsForRoom: true })).toBe('read 1, pause 100, read 1');
});

test('the signal ends a pause, without an error', async () => {
  expect(await follow([DOWN], { abortsInPause: true })).toBe('read 1, pause 100');
});
