import { describe, expect, test } from '@jest/globals';
import type { Repeat } from '../../../src/core/cron.ts';
import { checkRepeat, CronSchedule } from '../../../src/core/cron.ts';

const berlin = (cron: string): Repeat => ({ cron, timeZone: 'Europe/Berlin' });
const iso = (time: number): string => new Date(time).toISOString().slice(0, 16);

/** The next occurrences after `from`. Also checks that `last` agrees with `next`. */
function times(repeat: Repeat, from: string, count: number): string[] {
  const table = new CronSchedule(repeat);
  const found: number[] = [];
  for (let time = Date.parse(from); found.length < count;) {
    const next = table.next(time);
    expect(table.last(next)).toBe(next);
    if (found.length > 0) expect(table.last(next - 1)).toBe(time);
    found.push((time = next));
  }
  return found.map(iso);
}

describe('CronSchedule', () => {
  test('occurrences follow the time zone of the schedule', () => {
    expect(times(berlin('0 7 * * *'), '2027-03-27T00:00Z', 2)).toEqual([
      '2027-03-27T06:00',
      '2027-03-28T05:00',
    ]);
    expect(times({ cron: '0 7 * * *', timeZone: '' }, '2027-03-27T12:00Z', 1)).toEqual(['2027-03-28T07:00']);
  });

  test('daylight saving time neither skips nor repeats an occurrence', () => {
    expect(times(berlin('30 2 * * *'), '2027-03-27T12:00Z', 2)).toEqual([
      '2027-03-28T01:00',
      '2027-03-29T00:30',
    ]);
    expect(times(berlin('30 2 * * *'), '2027-10-30T12:00Z', 2)).toEqual([
      '2027-10-31T00:30',
      '2027-11-01T01:30',
    ]);
  });

  test('a schedule for 29 February occurs in leap years', () => {
    expect(times(berlin('0 12 29 2 *'), '2026-12-24T00:00Z', 2)).toEqual([
      '2028-02-29T11:00',
      '2032-02-29T11:00',
    ]);
  });
});

test('the first occurrence is found around New Year in any time zone', () => {
  const first = (cron: string, timeZone: string, now: string): string =>
    iso(checkRepeat({ cron, timeZone }, Date.parse(now), 'task.repeat'));
  expect(first('0 23 * * *', 'America/New_York', '2027-01-01T02:00Z')).toBe('2027-01-01T04:00');
  expect(first('0 8 * * *', 'Asia/Tokyo', '2026-12-31T22:00Z')).toBe('2026-12-31T23:00');
  expect(first('@hourly', '', '2026-12-31T22:30Z')).toBe('2026-12-31T23:00');
  expect(first('30 0 12 29 2 *', '', '2026-12-31T22:30Z')).toBe('2028-02-29T12:00');
});

test.each([
  ['', 'UTC', 'cron', 'five fields'],
  ['hello', 'UTC', 'cron', 'five fields'],
  ['61 * * * *', 'UTC', 'cron', 'Invalid value for minute: 61'],
  ['? ? * * *', 'UTC', 'cron', 'five fields'],
  ['2027-01-01T00:00:00', 'UTC', 'cron', 'five fields'],
  ['0 0 30 2 *', 'UTC', 'cron', 'has no occurrence in the next ten years'],
  [`${'1,'.repeat(200)}1 * * * *`, 'UTC', 'cron', 'five fields'],
  ['0 7 * * *', 'Europe/Entenhausen', 'time_zone', 'Europe/Berlin'],
  ['0 7 * * *', 'BST', 'time_zone', 'Europe/London'],
  ['0 7 * * *', 'ist', 'time_zone', 'ist is ambiguous'],
  ['0 7 * * *', 'EST', 'time_zone', 'America/New_York'],
])('the cron expression %j in %s is refused with a reason', (cron, timeZone, part, reason) => {
  const refused = expect.objectContaining({
    code: 'invalid',
    field: `task.repeat.${part}`,
    message: expect.stringContaining(reason),
  });
  expect(() => checkRepeat({ cron, timeZone }, Date.parse('2026-12-24T00:00Z'), 'task.repeat')).toThrow(
    refused,
  );
});

test.each(['', 'UTC', 'gmt', 'Europe/London', 'Etc/GMT+5', 'Japan'])(
  'the time zone "%s" is accepted',
  (timeZone) => {
    expect(checkRepeat({ cron: '0 7 * * *', timeZone }, 0, 'task.repeat')).toBeGreaterThan(0);
  },
);
