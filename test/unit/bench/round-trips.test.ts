import { describe, expect, test } from '@jest/globals';
import { reportOf } from '../../bench/round-trips/page.ts';
import { lossesOf, resultsOf } from '../../bench/round-trips/ratios.ts';
import { medianRows, rangeTable } from '../../bench/round-trips/rounds.ts';
import type { Entry, Figures, Row } from '../../bench/round-trips/rows.ts';
import { leastDisturbed } from '../../bench/round-trips/steal.ts';
import { answerOf, promptOf } from '../../bench/round-trips/templates.ts';

const FLUSHED = 'one disk, flushed';
const HUB: Entry = { language: 'Python', name: 'AgentHub', kind: 'ours', level: FLUSHED };
const UNFLUSHED_HUB: Entry = { ...HUB, variant: 'flush every second', level: 'one disk' };
const CELERY: Entry = { language: 'Python', name: 'Celery', kind: 'peer', level: 'one disk' };
const TASKIQ: Entry = { ...CELERY, name: 'taskiq' };
const QUORUM: Entry = { ...CELERY, name: 'RabbitMQ', variant: 'quorum queue', level: FLUSHED };
const RELAY: Entry = { language: 'Python', name: 'bare relay', kind: 'ceiling', level: 'no storage' };

describe('the rounds of the round-trip benchmark', () => {
  const rounds = [
    [rate(HUB, 900), rate(CELERY, 100)],
    [rate(HUB, 500), failed(CELERY)],
    [rate(HUB, 600), rate(CELERY, 200)],
  ];

  test('give the median, and keep a failure of any round', () => {
    expect(medianRows(rounds)).toEqual([rate(HUB, 600), failed(CELERY)]);
  });

  test('give the range of each load that was measured', () => {
    expect(rangeTable(rounds).rows[0]).toEqual(['Python: AgentHub', '–', '500 – 900', '–', '–']);
  });
});

describe('the results of the round-trip benchmark', () => {
  test('compare the throughput of default AgentHub with the fastest peer of any level in its language', () => {
    const rows = [
      rate({ ...HUB, name: 'AgentHub with threads' }, 100),
      rate(UNFLUSHED_HUB, 9000),
      rate(HUB, 6000),
      rate(CELERY, 500),
      rate(QUORUM, 4000),
      rate(TASKIQ, 1500),
      rate(RELAY, 20_000),
      rate({ ...QUORUM, language: 'Go' }, 8000),
    ];
    expect(resultsOf(rows)).toEqual([
      { name: 'Python, round trips of 8 KB relative to Celery', value: '12.00 × (Celery); goal ≥ 8: met' },
      {
        name: 'Python, round trips of 8 KB relative to the fastest peer',
        value: '1.50 × (RabbitMQ, quorum queue); goal ≥ 2: missed',
      },
    ]);
  });

  test('compare Go with the relay and RabbitMQ in Go, and with BullMQ in TypeScript', () => {
    const rows = [
      rate({ ...HUB, language: 'Go' }, 6000),
      rate({ ...RELAY, language: 'Go' }, 8000),
      rate({ ...RELAY, language: 'TypeScript' }, 20_000),
      rate({ ...QUORUM, language: 'Go' }, 4000),
      rate({ ...QUORUM, language: 'TypeScript' }, 5000),
      rate({ ...CELERY, name: 'BullMQ', language: 'TypeScript' }, 2000),
    ];
    expect(resultsOf(rows).map(({ value }) => value)).toEqual([
      '0.75 × (bare relay); goal ≥ 0.6: met',
      '3.00 × (TypeScript: BullMQ); goal ≥ 2: met',
      '1.50 × (RabbitMQ, quorum queue); goal ≥ 1: met',
    ]);
  });

  test('compare latency with the fastest peer of the same durability level', () => {
    const rows = [
      delay(HUB, 2),
      delay(UNFLUSHED_HUB, 2),
      delay(CELERY, 3),
      delay(TASKIQ, 1),
      delay(QUORUM, 4),
      delay(RELAY, 0.1),
    ];
    expect(resultsOf(rows)).toEqual([
      {
        name: 'Python, p50 one at a time relative to the fastest peer: one disk, flushed',
        value: '0.50 × (RabbitMQ, quorum queue); goal ≤ 1.6: met',
      },
      {
        name: 'Python, p50 one at a time relative to the fastest peer: one disk',
        value: '2.00 × (taskiq); goal ≤ 1.6: missed',
      },
    ]);
  });

  test.each([0, 1])('leave a goal undecided if row %i of its ratio had too much CPU steal', (disturbed) => {
    const rows = [rate(HUB, 6000), rate(TASKIQ, 1000)].map((row, index) => ({
      ...row,
      figures: { '8 KB': { ...row.figures['8 KB']!, steal: index === disturbed ? 0.06 : 0 } },
    }));
    expect(resultsOf(rows).map(({ value }) => value)).toEqual([
      '6.00 × (taskiq); goal ≥ 2: undecided because of CPU steal',
    ]);
  });

  test('name no fastest peer if a peer failed before it was measured', () => {
    const rows = [rate(HUB, 6000), { ...rate(CELERY, 500), failure: 'at 100 KB' }, failed(QUORUM)];
    const unknown = 'unknown: Python: RabbitMQ, quorum queue failed';
    expect(
      resultsOf(rows)
        .map(({ value }) => value)
        .slice(0, 2),
    ).toEqual(['12.00 × (Celery); goal ≥ 8: met', unknown]);
  });
});

describe('the page of the round-trip benchmark', () => {
  test('lists the figures in which a peer is more than 5 % ahead of AgentHub', () => {
    expect(lossesOf([rate(HUB, 1000), rate(TASKIQ, 1050), rate(RELAY, 9000)])).toEqual([]);
    expect(lossesOf([rate(HUB, 1000), rate(TASKIQ, 2000), rate(CELERY, 1500)])).toEqual([
      'Python, round trips of 8 KB: taskiq 2,000/s, AgentHub 1,000/s (2.0 ×)',
    ]);
    expect(lossesOf([delay(HUB, 300), delay(QUORUM, 200), delay(TASKIQ, 100)])).toEqual([
      'Python, p50 one at a time (one disk, flushed): RabbitMQ, quorum queue 200 ms, AgentHub 300 ms (1.5 ×)',
    ]);
  });

  test("shows a contender that failed, without the program's output, and marks the run as incomplete", () => {
    const report = reportOf([rate(HUB, 1000), failed(CELERY)], [], false);
    expect(report.incomplete).toBe(true);
    expect(report.text).toContain('- Python: Celery: the worker ended');
    expect(report.tables[0]!.rows.map(([name]) => name)).toEqual(['**AgentHub**', 'Celery (failed)']);
    expect(JSON.stringify(report)).not.toContain('Traceback');
    expect(reportOf([rate(HUB, 1000)], [], false).incomplete).toBe(false);
  });
});

describe('CPU steal in the round-trip benchmark', () => {
  test.each([
    { steals: [0.05, 0], tries: 3, kept: 0, made: 1 },
    { steals: [0.3, 0.02, 0], tries: 3, kept: 1, made: 2 },
    { steals: [0.3, 0.1, 0.2, 0], tries: 3, kept: 1, made: 3 },
    { steals: [0.3, 0], tries: 1, kept: 0, made: 1 },
  ])(
    'of $steals with $tries tries keeps try $kept of the $made that are made',
    async ({ steals, tries, kept, made }) => {
      let count = 0;
      const { index } = await leastDisturbed(tries, async () => ({ index: count, steal: steals[count++]! }));
      expect([index, count]).toEqual([kept, made]);
    },
  );

  test('above 5 % is named on the page with its load', () => {
    const row = { ...HUB, figures: { '1 KB': figures({ steal: 0.05 }), '8 KB': figures({ steal: 0.2 }) } };
    expect(reportOf([row], [], false).text).toMatch(/CPU steal:\*\*\n\n- Python: AgentHub: 8 KB \(20 %\)$/);
  });
});

describe('the templates of the round-trip benchmark', () => {
  test.each([
    [1, promptOf(1)],
    [8, promptOf(8)],
    [100, promptOf(100)],
    [2, answerOf()],
  ])('have exactly %i KB of JSON', (kb, json) => {
    expect(Buffer.byteLength(json)).toBe(kb * 1024);
    expect(JSON.parse(json)).toMatchObject({ id: 0 });
  });
});

function figures(some: Partial<Figures>): Figures {
  return {
    perSecond: 1,
    p50Ms: 1,
    p99Ms: 1,
    cpuUs: { servers: 1, requester: 1, worker: 1 },
    steal: 0,
    ...some,
  };
}

function rate(entry: Entry, perSecond: number): Row {
  return { ...entry, figures: { '8 KB': figures({ perSecond }) } };
}

function delay(entry: Entry, p50Ms: number): Row {
  return { ...entry, figures: { 'one at a time': figures({ p50Ms }) } };
}

function failed(entry: Entry): Row {
  return { ...entry, figures: {}, failure: 'the worker ended (exit code 1)\nTraceback' };
}
