import { describe, expect, test } from '@jest/globals';
import { CreditWindow } from '../../../src/core/credit.ts';
import type { Backlog } from '../../../src/core/lending/backlog.ts';
import {
  isOutdated,
  LOCAL_LEAD_MS,
  mostUrgent,
  patienceOf,
  UNKNOWN_PRIORITY,
} from '../../../src/core/lending/backlog.ts';
import { SharedWindow } from '../../../src/core/lending/shared-window.ts';
import { VirtualClock } from '../../support/clock.ts';
import fc from '../../support/fast-check.ts';

const MINUTE = 60_000;

describe('CreditWindow', () => {
  test('the window is 10 before the first observation', () => {
    expect(new CreditWindow({ acknowledged: true }).window).toBe(10);
    expect(new CreditWindow({ acknowledged: false }).window).toBe(10);
  });

  test.each([
    [true, 500, 510],
    [true, 0.3, 11],
    [true, 1_000_000, 4096],
    [true, 0, 10],
    [false, 10, 20],
    [false, 500, 100],
    [false, 0, 10],
  ])(
    'the window is the tasks in flight plus 10, within bounds (acknowledged %j, %d → %d)',
    (acknowledged, inFlight, window) => {
      const credit = new CreditWindow({ acknowledged });
      credit.observe(inFlight, 0);
      expect(credit.window).toBe(window);
    },
  );

  test('the window respects its bound, but is never below 5', () => {
    const small = new CreditWindow({ acknowledged: true, bound: 7 });
    const tiny = new CreditWindow({ acknowledged: true, bound: 1 });
    for (const credit of [small, tiny]) credit.observe(1000, 0);
    expect([small.window, tiny.window]).toEqual([7, 5]);
  });

  test('the window follows a change with exponential smoothing over time', () => {
    const credit = new CreditWindow({ acknowledged: true, smoothingMs: 1000 });
    credit.observe(100, 0);
    credit.observe(200, 1000);
    expect(credit.window).toBe(Math.ceil(200 - 100 / Math.E) + 10);
    credit.observe(200, MINUTE);
    expect(credit.window).toBe(210);
  });

  test('the window does not depend on how often it is sampled', () => {
    const once = new CreditWindow({ acknowledged: true });
    const often = new CreditWindow({ acknowledged: true });
    for (const credit of [once, often]) credit.observe(0, 0);
    once.observe(1000, 2000);
    for (let now = 100; now <= 2000; now += 100) often.observe(1000, now);
    expect(Math.abs(often.window - once.window)).toBeLessThanOrEqual(1);
  });

  test('the window ignores a clock that goes backwards', () => {
    const credit = new CreditWindow({ acknowledged: true });
    credit.observe(100, MINUTE);
    credit.observe(1000, 0);
    expect(credit.window).toBe(110);
  });

  test('the window grows until the receiver is the bottleneck', () => {
    const credit = new CreditWindow({ acknowledged: true });
    for (let second = 1; second <= 600; second++) credit.observe(Math.min(credit.window, 200), second * 1000);
    expect(credit.window).toBeGreaterThanOrEqual(200);
    expect(credit.window).toBeLessThanOrEqual(211);
  });

  test('the window is always an integer within its bounds', () => {
    const amount = fc.double({ min: 0, max: 1e6, noNaN: true });
    const observation = fc.tuple(amount, fc.nat(10 * MINUTE));
    fc.assert(
      fc.property(fc.boolean(), fc.array(observation), (acknowledged, observations) => {
        const credit = new CreditWindow({ acknowledged });
        for (const [inFlight, now] of observations) {
          credit.observe(inFlight, now);
          expect(Number.isInteger(credit.window)).toBe(true);
          expect(credit.window).toBeGreaterThanOrEqual(5);
          expect(credit.window).toBeLessThanOrEqual(acknowledged ? 4096 : 100);
        }
      }),
    );
  });
});

const BACKLOG: Backlog = { priority: 1, since: 1000, patienceMs: LOCAL_LEAD_MS, takesTurns: false };

describe('the urgency of partitions', () => {
  test.each<[string, Partial<Backlog>, Partial<Backlog>, string]>([
    ['a remote task that is a little older', {}, { since: 600 }, 'local'],
    ['a remote task that is older by more than the lead', {}, { since: 400 }, 'remote'],
    ['a remote task with a close deadline', {}, { since: 900, patienceMs: patienceOf(200) }, 'remote'],
    ['a later remote task of a higher priority', {}, { since: 9000, priority: 2 }, 'remote'],
    ['an old remote task of a lower priority', {}, { since: 0, priority: 0 }, 'local'],
    ['a later remote task whose turn it is', { takesTurns: true }, { since: 9000 }, 'remote'],
    ['turns at a lower priority', {}, { priority: 0, takesTurns: true }, 'local'],
    ['an unknown priority whose turn it is', { priority: 4 }, { priority: UNKNOWN_PRIORITY }, 'remote'],
    ['an unknown priority that has had its turn', { priority: UNKNOWN_PRIORITY }, { priority: 0 }, 'remote'],
  ])('%s', (_, local, remote, winner) => {
    const contenders = {
      remote: { isLocal: false, backlog: { ...BACKLOG, ...remote } },
      local: { isLocal: true, backlog: { ...BACKLOG, ...local } },
      empty: { isLocal: true, backlog: undefined },
    };
    expect(mostUrgent(['empty', 'remote', 'local'] as const, (name) => contenders[name])).toBe(winner);
  });

  test.each<[Partial<Backlog> | undefined, boolean]>([
    [{}, false],
    [{ since: 1100 }, false],
    [{ since: 1200 }, true],
    [{ since: 999 }, true],
    [{ priority: 0 }, true],
    [{ patienceMs: 10 }, true],
    [{ takesTurns: true }, true],
    [undefined, true],
  ])('after the change %j, an announcement is outdated: %s', (change, expected) => {
    expect(isOutdated(BACKLOG, change && { ...BACKLOG, ...change })).toBe(expected);
  });
});

/** The owner of a partition, whose messages to and from the window are delayed until the test passes them on. */
class ModelOwner {
  readonly isLocal = false;
  waiting = 0;
  held = 0;
  isAsking = false;
  messages: { toWindow: (() => void)[]; toOwner: (() => void)[] } = { toWindow: [], toOwner: [] };
  private readonly share;
  private readonly delivered;

  constructor(window: SharedWindow, delivered: () => void) {
    this.share = window.addShare();
    this.delivered = delivered;
    this.replace();
  }

  get backlog() {
    return this.waiting > 0 ? BACKLOG : undefined;
  }

  lend(count: number, isQueued: boolean) {
    this.messages.toOwner.push(() => {
      const used = Math.min(count, this.waiting);
      this.waiting -= used;
      this.held += used;
      this.delivered();
      this.isAsking &&= isQueued && this.waiting > 0;
      this.report(count, NaN);
      this.publish(0);
    });
  }

  publish(count: number) {
    this.waiting += count;
    if (this.isAsking || this.waiting === 0) return;
    this.isAsking = true;
    const wanted = this.waiting;
    this.messages.toWindow.push(() => this.share.ask(wanted, Infinity));
  }

  finish() {
    if (this.held === 0) return;
    this.held--;
    this.report(0, 1);
  }

  /** A new owner takes over, and the messages in flight are lost. */
  replace() {
    this.messages = { toWindow: [], toOwner: [] };
    this.isAsking = false;
    this.share.disconnect(this.held);
    this.share.connect(this);
    this.publish(0);
  }

  private report(repaid: number, tookMs: number) {
    const usage = { held: this.held, repaid, wanted: this.isAsking ? this.waiting : 0, tookMs };
    this.messages.toWindow.push(() => this.share.report(usage));
  }
}

describe('SharedWindow', () => {
  const action = fc.constantFrom('publish', 'finish', 'replace', 'toWindow', 'toOwner', 'tick');
  const steps = fc.array(fc.tuple(action, fc.nat(2), fc.integer({ min: 1, max: 4 })), { size: 'large' });

  test('in any order of messages, leases stay within the window, and fill it once the messages have arrived', () => {
    const property = fc.property(fc.integer({ min: 1, max: 8 }), steps, (size, steps) => {
      const clock = new VirtualClock();
      const window = new SharedWindow({ window: size, maxWindow: 100, clock });
      const sum = (of: 'held' | 'waiting') => owners.reduce((total, owner) => total + owner[of], 0);
      let most = 0;
      const owners = [0, 1, 2].map(() => new ModelOwner(window, () => (most = Math.max(most, sum('held')))));
      for (const [action, index, count] of steps) {
        const owner = owners[index];
        if (action === 'tick') clock.advance(1);
        else if (action === 'toWindow' || action === 'toOwner')
          for (const message of owner.messages[action].splice(0, count)) message();
        else owner[action](count);
      }
      for (let round = 0; round < 30; round++) {
        clock.advance(1);
        for (const { messages } of owners)
          for (const message of [...messages.toWindow.splice(0), ...messages.toOwner.splice(0)]) message();
      }
      expect(most).toBeLessThanOrEqual(size);
      expect(sum('held')).toBe(Math.min(size, sum('held') + sum('waiting')));
      expect(window.free).toBe(size - sum('held'));
      expect(owners.flatMap(({ messages }) => [...messages.toWindow, ...messages.toOwner])).toEqual([]);
    });
    fc.assert(property, { numRuns: 200 });
  });

  test('a window has no credit until the leases of all partitions are counted', () => {
    const window = new SharedWindow({ window: 5, maxWindow: 100, clock: new VirtualClock() });
    const shares = [window.addShare(), window.addShare()];
    shares[0].disconnect(1);
    expect(window.free).toBe(0);
    shares[1].disconnect(2);
    expect(window.free).toBe(2);
  });

  test('a worker keeps up only while it has recently ended as many tasks as it holds', () => {
    const clock = new VirtualClock();
    const window = new SharedWindow({ window: 50, maxWindow: 100, clock });
    const share = window.addShare();
    share.connect({ isLocal: true, backlog: undefined, lend() {} });
    for (let left = 20; left > 0; left--) share.report({ held: 10, repaid: 0, wanted: 0, tookMs: 5 });
    expect([0, 1000, 2000].map((ms) => window.keepsUp(clock.now() + ms))).toEqual([true, true, false]);
  });
});
