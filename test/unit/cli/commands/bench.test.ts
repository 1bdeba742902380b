import { describe, expect, test } from '@jest/globals';
import { Ledger } from '../../../../src/cli/bench/ledger.ts';
import { due, dueAt, meshOf, recipientOf, SCENARIOS } from '../../../../src/cli/bench/plan.ts';
import { describeFaults } from '../../../../src/cli/bench/report.ts';
import { readStamp, STAMP_BYTES, writeStamp } from '../../../../src/cli/bench/stamp.ts';
import { drawAll } from '../../../../src/cli/bench/svg.ts';
import { Timeline } from '../../../../src/cli/bench/timeline.ts';
import { Timings } from '../../../../src/cli/bench/timings.ts';
import { VirtualClock } from '../../../support/clock.ts';
import fc from '../../../support/fast-check.ts';

const plans = fc.record({
  rate: fc.integer({ min: 1, max: 1_000_000 }),
  publishers: fc.integer({ min: 1, max: 1000 }),
  fanOut: fc.integer({ min: 1, max: 50 }),
});

describe('open-loop load', () => {
  test('the number of due tasks matches the rate, for any number of publishers', () => {
    fc.assert(
      fc.property(plans, fc.integer({ min: 0, max: 100_000 }), (plan, ms) => {
        let sum = 0;
        for (let publisher = 0; publisher < plan.publishers; publisher++) sum += due(plan, publisher, ms);
        // The first ones are due at once.
        const { fanOut } = plan;
        expect(sum % fanOut).toBe(0);
        expect(Math.abs(sum - (plan.rate * ms) / 1000 - fanOut)).toBeLessThanOrEqual(1.01 * fanOut);
      }),
    );
  });

  test('dueAt is the inverse of due', () => {
    fc.assert(
      fc.property(plans, fc.nat(10_000), (plan, task) => {
        const publisher = plan.publishers - 1;
        const at = dueAt(plan, publisher, task);
        expect(due(plan, publisher, at + 1e-3)).toBeGreaterThan(task);
        expect(due(plan, publisher, at - 1e-3)).toBeLessThanOrEqual(task);
      }),
    );
  });

  test('the seed scenario is the load test of the Go AgentHub', () => {
    expect(SCENARIOS['seed']).toMatchObject({ publishers: 10, rate: 1000, durationMs: 60_000 });
  });
});

describe('recipients in a mesh', () => {
  test('an agent sends to all other agents about equally often, in no fixed order', () => {
    const recipients = Array.from({ length: 8000 }, (_, task) => recipientOf(meshOf(9), 4, task));
    const byAgent = Map.groupBy(recipients, (agent) => agent);
    expect([...byAgent.keys()].toSorted((a, b) => a - b)).toEqual([0, 1, 2, 3, 5, 6, 7, 8]);
    for (const tasks of byAgent.values()) expect(Math.abs(tasks.length - 1000)).toBeLessThan(150);
    const successions = recipients.slice(1).map((agent, task) => `${recipients[task]} ${agent}`);
    expect(new Set(successions).size).toBe(64);
  });

  test('the tasks of a fan-out reach different mailboxes', () => {
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 20 }), fc.nat(5), fc.nat(1000), (fanOut, spare, moment) => {
        const plan = { ...meshOf(fanOut + spare), fanOut };
        const recipients = Array.from({ length: fanOut }, (_, index) =>
          recipientOf(plan, 0, moment * fanOut + index),
        );
        expect(new Set(recipients).size).toBe(fanOut);
        expect(Math.max(...recipients)).toBeLessThan(plan.mailboxes);
      }),
    );
  });
});

test('a stamp is read as it was written', () => {
  const uint32 = fc.integer({ min: 0, max: 0xffff_ffff });
  fc.assert(
    fc.property(uint32, uint32, fc.double({ noNaN: true }), (publisher, number, dueMs) => {
      const bytes = Buffer.alloc(STAMP_BYTES + 3);
      writeStamp(bytes.subarray(3), publisher, number, dueMs);
      expect(readStamp(bytes, 3)).toEqual({ publisher, number, dueMs });
    }),
  );
});

describe('a timeline', () => {
  const timeline = new Timeline();
  // Nothing ends in the first second, nor in the third.
  timeline.begin(0);
  for (const [now, due] of [
    [1000, 990],
    [1500, 1480],
    [3100, 3000],
    [4000, 3000],
  ])
    timeline.record(now!, due!);

  test('the timeline records the throughput and latency of each complete second', () => {
    expect(timeline.seconds.map(({ at, ended, max }) => [at, ended, Math.round(max)])).toEqual([
      [1, 0, 0],
      [2, 2, 20],
      [3, 0, 0],
      [4, 1, 100],
    ]);
  });

  test('the timeline includes an incomplete second only if it has no complete one', () => {
    timeline.end();
    expect(timeline.seconds).toHaveLength(4);
    const short = new Timeline();
    short.end();
    expect(short.seconds).toEqual([]);
    short.begin(900);
    short.record(1000, 990);
    short.end();
    expect(short.seconds).toMatchObject([{ at: 1, ended: 1 }]);
  });

  test('the timeline is drawn as one SVG with two charts', () => {
    const svg = drawAll(timeline.charts());
    expect(svg.match(/<svg /g)).toHaveLength(3);
    expect(svg.match(/<polyline/g)).toHaveLength(4);
    for (const part of ['Throughput (tasks/s)', 'Latency from the due time (ms)', 'p99'])
      expect(svg).toContain(part);
  });

  test('a timeline of several days can be drawn', () => {
    const long = new Timeline();
    long.begin(0);
    long.record(2 * 86_400_000, 2 * 86_400_000 - 1);
    expect(drawAll(long.charts())).toContain('<polyline');
  });
});

describe('the ledger', () => {
  test('the ledger checks the order within each priority', () => {
    const ledger = new Ledger(1, 1, false, 5);
    // By priority: 4 9, 0 5, 3 8.
    for (const task of [4, 9, 0, 5, 3, 8]) ledger.deliver(0, task, 0);
    expect(ledger.totals().disordered).toBe(0);
    ledger.deliver(0, 17, 0);
    ledger.deliver(0, 12, 0);
    expect(ledger.totals().disordered).toBe(1);
  });

  test('the ledger reports no faults for a correct run', () => {
    const ledger = new Ledger(2, 1, true);
    ledger.send(2);
    for (const publisher of [0, 1]) {
      ledger.deliver(publisher, 0, 0);
      ledger.complete(publisher, 0);
      // The ack may come last.
      ledger.accept(publisher, 0);
    }
    expect(ledger.inFlight).toBe(0);
    expect(ledger.totals()).toEqual({
      ...{ accepted: 2, ended: 2, lost: 0 },
      ...{ refused: 0, undecided: 0, redelivered: 0, doubled: 0, wrong: 0, disordered: 0 },
    });
    expect(describeFaults(ledger.totals())).toBe('');
  });

  test('the ledger counts lost, duplicated and reordered tasks', () => {
    const ledger = new Ledger(1, 2, true);
    ledger.send(5000);
    for (let task = 0; task < 5000; task++) ledger.accept(0, task);
    ledger.deliver(0, 4000, 0);
    ledger.deliver(0, 3999, 0);
    // Order is checked separately for each agent.
    ledger.deliver(0, 3998, 1);
    ledger.deliver(0, 3998, 1);
    ledger.complete(0, 4000);
    ledger.complete(0, 4000);
    expect(ledger.inFlight).toBe(4999);
    expect(ledger.totals()).toMatchObject({
      ...{ accepted: 5000, ended: 1, lost: 4999 },
      ...{ redelivered: 1, doubled: 1, disordered: 1 },
    });
    expect(describeFaults(ledger.totals())).toBe(
      '4,999 accepted tasks lost, 1 results duplicated, 1 tasks out of order',
    );
  });

  test('refused and unacknowledged tasks count as neither lost nor in flight', () => {
    const ledger = new Ledger(1, 1, true);
    ledger.send(3);
    ledger.refuse(0, 0);
    ledger.markUndecided(0, 1);
    ledger.markUndecided(0, 2);
    ledger.complete(0, 2);
    expect(ledger.inFlight).toBe(0);
    expect(ledger.totals()).toMatchObject({ accepted: 0, refused: 1, undecided: 2, ended: 1, lost: 0 });
  });

  test('without results, a task ends with its delivery', () => {
    const ledger = new Ledger(1, 1, false);
    ledger.send(1);
    ledger.accept(0, 0);
    expect(ledger.totals().lost).toBe(1);
    ledger.deliver(0, 0, 0);
    expect(ledger.inFlight).toBe(0);
    expect(ledger.totals()).toMatchObject({ ended: 1, lost: 0 });
  });
});

describe('timings', () => {
  test('latencies count from the due time, and exclude tasks of the warm-up', () => {
    const clock = new VirtualClock({ start: 1000 });
    const timings = new Timings(clock);
    timings.record('ack', 1010, 1000);
    timings.begin();
    timings.record('ack', 1500, 999);
    timings.record('ack', 1500, 1000);
    timings.record('ack', 1002, 1001.5);
    const { ack, delivered } = timings.percentiles();
    expect(ack.count).toBe(2);
    // Three digits are exact.
    expect(ack.max).toBeCloseTo(500, -1);
    expect(ack.p50).toBeCloseTo(0.5, 2);
    expect(delivered.count).toBe(0);
  });

  test('no percentile exceeds the maximum latency', () => {
    const clock = new VirtualClock({ start: 1000 });
    const timings = new Timings(clock);
    timings.begin();
    timings.record('ack', 1099.217, 1000);
    expect(timings.percentiles().ack).toMatchObject({ p50: 99.217, p999: 99.217, max: 99.217 });
  });
});
