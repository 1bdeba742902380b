import { expect, test } from '@jest/globals';
import { Gate } from '../../../../../src/broker/owner/queues/gate.ts';
import { SharedCredit } from '../../../../../src/broker/owner/queues/shared-credit.ts';
import { parseLimit } from '../../../../../src/config/throttle.ts';
import { MAX_REPORT_MS, SharedLimit } from '../../../../../src/core/shared-limit.ts';
import { sharedName } from '../../../../../src/core/throttles.ts';
import { VirtualClock } from '../../../../support/clock.ts';

/** Returns a clock, and a function that creates a mailbox with these limits and one task. */
function sharing() {
  const clock = new VirtualClock();
  const dividers = new Map<string, SharedLimit>();
  const mailbox = (member: string, ...limits: string[]) => {
    const counts = { started: 0, reports: 0 };
    const poll = (): void => {
      if (counts.started === 0 && gate.allowsStart(0, 1)) gate.start(0, counts.started++);
    };
    const gate: Gate = new Gate({
      clock,
      poll,
      report(limit, amounts, done) {
        const divider = dividers.get(sharedName(limit)) ?? new SharedLimit();
        dividers.set(sharedName(limit), divider);
        const report = { member, epoch: 1, number: ++counts.reports, ...limit, ...amounts };
        const grant = divider.report(report, clock.elapsed(), true);
        clock.soon(() => done(undefined, grant));
      },
    });
    gate.configure({ paused: false, limits: limits.map((text) => parseLimit(text)!) });
    poll();
    clock.advance(100);
    return { gate, counts };
  };
  return { clock, mailbox };
}

test('a mailbox that waits for a shared rate limit takes no slot of a shared concurrency limit', () => {
  const { mailbox } = sharing();
  mailbox('first', '1/1h shared model');
  const both = mailbox('both', '1 shared model', '1/1h shared model');
  const other = mailbox('other', '1 shared model');
  expect([both.counts.started, other.counts.started]).toEqual([0, 1]);
});

test('a waiting mailbox reports less and less often, and keeps its place in the line', () => {
  const { clock, mailbox } = sharing();
  const limits = ['1 shared model', '9/1h shared model'];
  const [running, next, last] = [mailbox('a', ...limits), mailbox('b', ...limits), mailbox('c', ...limits)];
  clock.advance(30_000);
  const before = next.counts.reports;
  clock.advance(10_000);
  expect(next.counts.reports - before).toBe((limits.length * 10_000) / MAX_REPORT_MS);
  running.gate.ended(0);
  clock.advance(MAX_REPORT_MS);
  expect([next.counts.started, last.counts.started]).toEqual([1, 0]);
});

test.each([
  ['1 shared model', 1],
  ['1/1h shared model', 0],
])('after a mailbox has left the limit %s, another one starts %i tasks at once', (limit, started) => {
  const { clock, mailbox } = sharing();
  const [leaving, waiting] = [mailbox('a', limit), mailbox('b', limit)];
  leaving.gate.configure({ paused: false, limits: [] });
  clock.advance(100);
  expect(waiting.counts.started).toBe(started);
});

test('a report without a response is followed by another, and its late grant is void', () => {
  const clock = new VirtualClock();
  const responders: (() => void)[] = [];
  const credit = new SharedCredit({
    clock,
    used: () => 0,
    yielded: () => 0,
    expiresIn: () => Infinity,
    send: (_amounts, done) => responders.push(() => done(undefined, { credit: 1, retryMs: 0 })),
    poll: () => credit.request(1, 1),
  });
  credit.request(1, 1);
  clock.advance(1500);
  expect(responders.map((respond) => (respond(), credit.request(1, 1)))).toEqual([false, true]);
});

test('a closed gate returns its credit, and its running tasks still count', () => {
  const { clock, mailbox } = sharing();
  const running = mailbox('running', '1 shared model');
  const credited = mailbox('credited', '1 shared model', '1/1h shared model');
  const [rate, slot] = [mailbox('rate', '1/1h shared model'), mailbox('slot', '1 shared model')];
  expect(rate.counts.started).toBe(0);
  running.gate.close();
  credited.gate.close();
  clock.advance(100);
  expect([rate.counts.started, slot.counts.started]).toEqual([1, 0]);
});

test('a mailbox that waits for a shared slot returns its credit for cost to the step that holds the slot', () => {
  const { clock, mailbox } = sharing();
  const limits = ['1 shared model', '100 cost/1h shared model'];
  const [running, waiting] = [mailbox('running', ...limits), mailbox('waiting', ...limits)];
  const answers: boolean[] = [];
  running.gate.reserve(0, 'a', 100, (isReserved) => answers.push(isReserved));
  running.gate.serveLine();
  clock.advance(2 * MAX_REPORT_MS);
  expect([answers, waiting.counts.started]).toEqual([[true], 0]);
});
