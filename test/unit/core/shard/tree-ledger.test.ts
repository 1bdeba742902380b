import { expect, test } from '@jest/globals';
import { finalCost, runningCostOf, withDelivery } from '../../../../src/core/cost/account.ts';
import { ROOT, TreeLedger } from '../../../../src/core/shard/tree-ledger.ts';
import { stepRefusal, treeRefusal } from '../../../../src/core/shard/tree-limits.ts';
import { decodeLedger, encodeLedger } from '../../../../src/wire/records/tree-ledger.ts';
import { SeededRandom } from '../../../support/random.ts';

function node(number: number, parent = ROOT, fields = {}) {
  const names = { mailbox: 'type:search', id: `t${number}`, type: 'search' };
  const times = { acceptedAt: 1_800_000_000_000, startedAt: 0, finishedAt: 0 };
  const state = { detached: false, shard: 3, cost: 0, costReported: false, outcome: 0 };
  return { number, parent, ...names, ...state, ...times, ...fields };
}

const ledgerOf = (...nodes: ReturnType<typeof node>[]) => new TreeLedger().apply({ nodes });

test('the end of a node orphans its unfinished attached children, and that of the root all such descendants', () => {
  const ledger = ledgerOf(
    node(1),
    node(2, 1),
    node(3, 1, { detached: true }),
    node(4, 1, { outcome: 1 }),
    node(5, 2),
    node(6),
  );
  const orphans = (number: number) => ledger.orphansOf(number).map(({ id }) => id);
  expect([orphans(1), orphans(5), orphans(ROOT)]).toEqual([['t2'], [], ['t1', 't2', 't5', 't6']]);
});

test('a node is found by its mailbox and id together', () => {
  const ledger = ledgerOf(node(1), node(2, ROOT, { mailbox: 'other', id: 't1' }));
  const found = [ledger.find('type:search', 't1'), ledger.find('other', 't1'), ledger.find('other', 't2')];
  expect(found.map((one) => one?.number)).toEqual([1, 2, undefined]);
});

test.each([
  ['skips a number', node(3)],
  ['has the number of the root', node(0)],
  ['is its own parent', node(2, 2)],
])('a ledger refuses a node that %s', (_, next) => {
  expect(() => ledgerOf(node(1), next)).toThrow(RangeError);
});

test.each([1, 2, 3, 4, 5])(
  'repeated changes and an encoded ledger give the same ledger (seed %i)',
  (seed) => {
    const random = new SeededRandom(seed);
    const below = (limit: number) => Math.floor(random.float() * limit);
    const ledger = new TreeLedger();
    for (let step = 0; step < 200; step++) {
      const { nodes } = ledger;
      const ended = {
        outcome: 2,
        cost: 2 ** 52 / 1000,
        costReported: true,
        startedAt: 2e12,
        finishedAt: 3e12,
      };
      const changed =
        nodes.length > 0 && below(3) === 0
          ? { ...nodes[below(nodes.length)]!, ...ended, cost: Math.floor(ended.cost) }
          : node(nodes.length + 1, below(nodes.length + 1), {
              cost: below(100),
              type: 'é'.repeat(below(128)),
            });
      const change = { reportedCost: below(2) === 0 ? step : undefined, nodes: [changed] };
      ledger.apply(change).apply(decodeLedger(encodeLedger(change)));
    }
    const encoded = encodeLedger(ledger);
    expect(new TreeLedger().apply(decodeLedger(encoded))).toEqual(ledger);
    expect(ledger.descendantCost).toBe(ledger.nodes.reduce((sum, { cost }) => sum + cost, 0));
    expect(encoded.length).toBeLessThanOrEqual(ledger.bytes);
  },
);

test.each([
  ['within all limits', {}, undefined],
  ['at the depth limit', { depth: 3 }, undefined],
  ['beyond the depth limit', { depth: 4 }, 'limits.treeDepth'],
  ['of a parent with too many children', { limits: { childrenPerTask: 1 } }, 'limits.childrenPerTask'],
  ['of another parent with room', { parent: 2, limits: { childrenPerTask: 1 } }, undefined],
  ['in a full tree', { limits: { treeTasks: 2 } }, 'limits.treeTasks'],
  ['whose root has used up its stream', { root: { roomBytes: 200 } }, 'limits.streamBytes'],
  ['that exactly fits the budget', { cost: 40, root: { budget: 100 } }, undefined],
  ['that exceeds the budget', { cost: 41, root: { budget: 100 } }, 'task.budget'],
  ['without an estimate, when nothing remains', { root: { budget: 60 } }, 'task.budget'],
  [
    'after attempts of the root that cost more',
    { cost: 40, reported: 11, root: { budget: 100 } },
    'task.budget',
  ],
  [
    'after attempts of the root that cost less',
    { cost: 41, reported: 1, root: { budget: 100 } },
    'task.budget',
  ],
  ['of any cost, without a budget', { cost: 2 ** 32 - 1 }, undefined],
])('a sub-task %s', (_, { parent = ROOT, cost = 0, depth = 1, reported, root, limits }, limit) => {
  const nodes = [node(1, ROOT, { cost: 20 }), node(2, 1, { cost: 30 })];
  const ledger = new TreeLedger().apply({ reportedCost: reported, nodes });
  const refusal = treeRefusal(
    { ledger, cost: 10, budget: 0, roomBytes: Infinity, ...root },
    node(3, parent, { cost }),
    depth,
    { treeDepth: 3, treeTasks: 10, childrenPerTask: 10, ...limits },
  );
  expect([refusal?.limit, refusal?.retryAfterMs]).toEqual([limit, undefined]);
});

test('a tree with long names is refused before its cancellation could exceed a log record', () => {
  const long = { mailbox: 'm'.repeat(256), type: 't'.repeat(256) };
  const ledger = ledgerOf(...Array.from({ length: 3200 }, (_, at) => node(at + 1, ROOT, long)));
  const limits = { treeDepth: 3, treeTasks: 10_000, childrenPerTask: 10_000 };
  const refusal = treeRefusal({ ledger, cost: 0, budget: 0, roomBytes: Infinity }, node(3201), 1, limits);
  expect(refusal?.message).toMatch(/shorter ids.*limits\.treeTasks/);
});

test.each([
  ['no other task is unfinished', { parent: ROOT, cost: 41, outcome: 1 }, true],
  ['an unfinished task may cost less than its estimate', { parent: ROOT, cost: 90 }, false],
  ['it would not fit even if the unfinished tasks cost nothing', { parent: ROOT, cost: 91 }, true],
  ['only its ancestors are unfinished', { parent: 2, cost: 41 }, true],
  ['its sibling is unfinished', { parent: 1, cost: 70 }, false],
])('a refusal for the budget says whether it is final if %s', (_, { parent, cost, outcome = 0 }, isFinal) => {
  const ledger = ledgerOf(node(1, ROOT, { cost: 20, outcome }), node(2, 1, { cost: 30, outcome }));
  const limits = { treeDepth: 3, treeTasks: 10, childrenPerTask: 10 };
  const refusal = treeRefusal(
    { ledger, cost: 10, budget: 100, roomBytes: Infinity },
    node(3, parent, { cost }),
    1,
    limits,
  );
  expect([refusal?.limit, refusal?.field]).toEqual(['task.budget', isFinal ? 'task.parent' : undefined]);
});

const running = (reported: number, reserved: number) => ({ reported, reserved, version: 1 });

test.each([
  ['that exactly fits', { number: 1, after: running(10, 50), needed: 50 }, 'fits'],
  [
    'that the estimate of a sibling may leave room for',
    { number: 1, after: running(10, 51), needed: 51 },
    'later',
  ],
  [
    'that the report of a sibling leaves no room for',
    { number: 1, after: running(10, 76), needed: 76 },
    'never',
  ],
  [
    'that another step of its task may leave room for',
    { number: 1, after: running(10, 90), needed: 20 },
    'later',
  ],
  ['of the root that exactly fits', { number: ROOT, after: running(0, 50), needed: 50 }, 'fits'],
  ['of the root that exceeds the budget', { number: ROOT, after: running(0, 96), needed: 96 }, 'never'],
  ['that the step around it covers', { number: 1, after: running(10, 500), needed: 0 }, 'fits'],
  [
    'that its estimate covers in a spent budget',
    { number: 1, after: running(0, 20), needed: 20, budget: 1 },
    'fits',
  ],
])('a step %s', (_, { number, after, needed, budget = 100 }, expected) => {
  const ledger = ledgerOf(node(1, ROOT, { cost: 20 }), node(2, ROOT, { cost: 1, running: running(5, 25) }));
  const refusal = stepRefusal({ ledger, cost: 10, budget }, ledger.nodes[number - 1], after, needed);
  expect(refusal ? (refusal.field ? 'never' : 'later') : 'fits').toBe(expected);
});

test('each delivery counts once in a stored ledger, however often it reports', () => {
  let ledger = new TreeLedger();
  const report = (delivery: number, reported: number, isSettled = false): void => {
    const steps = new Map(isSettled ? [] : [['a', 7]]);
    ledger.apply({
      ...withDelivery(ledger, { tag: 9, delivery, epoch: 1, reported, steps, isSettled }),
      nodes: [],
    });
    ledger = new TreeLedger().apply(decodeLedger(encodeLedger(ledger)));
  };
  report(1, 10);
  report(2, 0);
  report(1, 30);
  expect([runningCostOf(ledger), finalCost(ledger, 50).cost, finalCost(ledger, 20).cost]).toEqual([
    { reported: 30, reserved: 14, version: 3 },
    50,
    30,
  ]);
  report(2, 5, true);
  expect(finalCost(ledger, 50)).toEqual({ cost: 35, costReported: true });
});

test('keys have a bounded room beside the limits of a tree, and leave a large ledger with the end of its root', () => {
  const [keyed, plain] = [new TreeLedger(), new TreeLedger()];
  const key = 'k'.repeat(256);
  for (let number = 1; number <= 10_000; number++) {
    keyed.apply({ nodes: [node(number, ROOT, keyed.hasRoomFor(key) && { key })] });
    plain.apply({ nodes: [node(number)] });
  }
  expect(keyed.bytes).toBe(plain.bytes);
  expect(keyed.keyBytes).toBeLessThanOrEqual(256 * 1024);
  expect(encodeLedger(keyed).length).toBeLessThanOrEqual(keyed.bytes + keyed.keyBytes);
  expect(decodeLedger(encodeLedger(keyed)).nodes[0]!.key).toBe(key);
  expect(keyed.afterEnd({ cost: 0, budget: 0, keepsResult: true }).nodes[0]!.key).toBe('');
});
