import { expect, test } from '@jest/globals';
import type { Entry } from '../../../../src/client/steps/journal/hand-overs.ts';
import { Call } from '../../../../src/client/steps/order/call.ts';
import { Order } from '../../../../src/client/steps/order/order.ts';
import fc from '../../../support/fast-check.ts';
import { SeededRandom } from '../../../support/random.ts';

/** What survives a run. Sub-tasks, whose ids are even, have no records. */
interface Stored {
  readonly entries: Entry[];
  readonly records: Map<string, { readonly number: number; readonly isConcurrent: boolean }>;
}

const VALUE = { kind: 'value', value: undefined } as const;

const callOf = (id: string, method: Call['method'] = 'step') => new Call({ id, method, name: '', key: '' });
const entryOf = (id: string, position: number, calls: number, isOptional = false): Entry => ({
  id,
  position,
  calls,
  isOptional,
  number: position + 1,
});

/**
 * Runs a handler that makes `fanOuts[n]` calls after the outcome of its call number n, while calls end in a random order.
 * Returns the ids of its outcomes.
 */
function run(
  fanOuts: number[],
  { entries, records }: Stored,
  random: SeededRandom,
  maxOutcomes: number,
): string[] {
  const order = new Order([...entries]);
  const calls: Call[] = [];
  const seen: string[] = [];
  function makeCalls(count = 0): void {
    while (count-- > 0) {
      const call = callOf(String(calls.length), calls.length % 2 === 0 ? 'request' : 'step');
      const { number, isConcurrent = false } = records.get(call.id) ?? {};
      calls.push(Object.assign(call, { batch: seen.length, recordedAt: number, isConcurrent }));
      order.add(call);
    }
  }
  makeCalls(1);
  while (seen.length < Math.min(maxOutcomes, calls.length)) {
    const next = order.next();
    const running = calls.filter(
      (call) => !call.outcome && (call.kind === 'subtask' || call.recordedAt || order.mayStart(call)),
    );
    if (next?.outcome && (running.length === 0 || random.chance(0.5))) {
      const handOver = order.take(next);
      if (handOver)
        entries.push({ ...handOver, number: entries.length + records.size + 1, isOptional: false });
      seen.push(next.id);
      makeCalls(fanOuts[Number(next.id)]);
      continue;
    }
    expect(running).not.toEqual([]);
    const call = running[random.below(running.length)]!;
    if (call.kind === 'step' && !records.has(call.id))
      records.set(call.id, { number: entries.length + records.size + 1, isConcurrent: call.isConcurrent });
    order.enqueue(Object.assign(call, { outcome: VALUE }));
  }
  return seen;
}

test('each run repeats the outcomes of the interrupted runs, however long its calls take', () => {
  const fanOuts = fc.array(fc.nat(3), { minLength: 12, maxLength: 30 });
  fc.assert(
    fc.property(fanOuts, fc.array(fc.nat(20), { maxLength: 4 }), fc.nat(), (program, cuts, seed) => {
      const stored: Stored = { entries: [], records: new Map() };
      const random = new SeededRandom(seed);
      const runs = [...cuts, Infinity, Infinity].map((cut) => run(program, stored, random, cut));
      for (const seen of runs) expect(seen).toEqual(runs.at(-1)!.slice(0, seen.length));
      expect(new Set(stored.entries.map(({ id }) => id)).size).toBe(stored.entries.length);
    }),
    { numRuns: 300 },
  );
});

test('calls that never overlap need no entries', () => {
  const stored: Stored = { entries: [], records: new Map() };
  expect(run([1, 1, 1], stored, new SeededRandom(1), Infinity)).toHaveLength(4);
  expect(stored.entries).toEqual([]);
});

test('an outcome waits for the calls that have preceded it, and the loser of the race does not start before it', () => {
  const order = new Order([entryOf('winner', 0, 2)]);
  const [winner, loser] = [Object.assign(callOf('winner'), { outcome: VALUE }), callOf('loser')];
  order.add(winner);
  expect(order.next()).toBeUndefined();
  order.add(loser);
  expect([order.next()?.id, order.mayStart(loser)]).toEqual(['winner', false]);
  order.take(winner);
  expect(order.mayStart(loser)).toBe(true);
});

test.each([false, true])(
  'the other entries keep their order if one is never called (optional: %s)',
  (isOptional) => {
    const order = new Order(['gone', 'b', 'a'].map((id, position) => entryOf(id, position, 3, isOptional)));
    for (const id of ['a', 'b']) order.add(callOf(id));
    expect(order.next()).toBeUndefined();
    order.giveUp();
    expect(order.next()?.id).toBe('b');
  },
);

test('neither an unrecorded error nor the cancellation after it takes a position', () => {
  const order = new Order([]);
  const calls = ['unrecorded', 'cancelled', 'value'].map((kind) =>
    Object.assign(callOf(kind), { outcome: { kind } }),
  );
  for (const call of calls) order.add(call);
  expect(calls.map((call) => order.take(call))).toEqual([
    undefined,
    undefined,
    { id: 'value', position: 0, calls: 3 },
  ]);
});
