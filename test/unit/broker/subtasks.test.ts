import { describe, expect, jest, test } from '@jest/globals';
import { replay } from '../../../src/broker/tasks/bulk.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import { FEATURE_LEVEL, JOURNAL_LEVEL } from '../../../src/wire/feature-level.ts';
import { SlotChange } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Outcome, Priority } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

/** Longer than all timers and messages of a request together. */
const COMMIT_MS = 200;
const ROOT = { mailbox: 'lead', id: 'root' };

/** A session that holds the root at its owner, and one that works on `tool`. Each append takes {@link COMMIT_MS} from then on. */
function setUp(brokers: readonly string[]) {
  const world = new SimBrokers(6, { level: JOURNAL_LEVEL });
  const { clock, log } = world;
  world.start(...brokers);
  const owner = world.ownerOf(ROOT.mailbox);
  const parent = owner.connect({
    hello: { incarnation: 1 },
    attach: [
      { attachment: 1, mailbox: ROOT.mailbox, window: 1 },
      { attachment: 2, mailbox: 'reply:lead', window: 10 },
    ],
  });
  const worker = (world.otherThan(owner) ?? owner).connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'tool', window: 1 }],
  });
  parent.send({ publish: [{ batch: 1n, tasks: [{ id: ROOT.id, to: ROOT.mailbox }] }] });
  clock.advance(100);
  const append = log.append.bind(log);
  jest
    .spyOn(log, 'append')
    .mockImplementation((...args) => void clock.after(COMMIT_MS, () => append(...args)));

  /** Returns how many commits follow each other until the result arrives. */
  function commitsOf(kind: 'request' | 'sub-task'): number {
    const task = { id: 'call', to: 'tool', requester: 'lead' };
    const { lease } = parent.deliveries[0];
    const start = clock.now();
    worker.onFrame = ({ delivery }) => {
      const settlements = delivery.map(({ lease }) => ({ lease }));
      if (delivery.length > 0) clock.soon(() => worker.send({ settle: [{ batch: 1n, settlements }] }));
    };
    if (kind === 'request') parent.send({ publish: [{ batch: 2n, tasks: [task] }] });
    else {
      // In the order of the Python SDK.
      parent.send({ write: [{ batch: 2n, writes: [{ lease, number: 1, slot: SlotChange.RELEASE }] }] });
      parent.send({ publish: [{ batch: 3n, tasks: [{ ...task, keepResult: true, parent: ROOT }] }] });
    }
    world.until(() => parent.deliveries.length === 2);
    return Math.floor((clock.now() - start) / COMMIT_MS);
  }
  return { owner, commitsOf };
}

describe.each([[['a']], [['a', 'b', 'c']]])('on the brokers %j', (brokers) => {
  test('a request waits for two commits', () => {
    expect(setUp(brokers).commitsOf('request')).toBe(2);
  });

  test('a sub-task waits for four commits, the last of which counts its end at the root', () => {
    const { owner, commitsOf } = setUp(brokers);
    expect(commitsOf('sub-task')).toBe(4);
    const { state } = owner.broker.servedHere(ROOT.mailbox);
    const nodes = [...state.tasks.slots()].flatMap((slot) => state.streams.get(slot)?.ledger?.nodes ?? []);
    expect(nodes).toMatchObject([{ id: 'call', outcome: Outcome.SUCCEEDED }]);
  });
});

test.each([3, 4])('at feature level %i, a sub-task inherits from a parent on another broker', (level) => {
  const world = new SimBrokers(6, { level });
  world.start('a', 'b');
  const client = world.otherThan(world.ownerOf(ROOT.mailbox)).connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'tool', window: 1 }],
  });
  const inherited = {
    contextId: 'chat',
    priority: Priority.HIGH,
    deadlineMs: BigInt(Math.floor(world.clock.now()) + 60_000),
    headers: { tracestate: 'a=b' },
  };
  client.send({
    publish: [{ batch: 1n, tasks: [{ id: ROOT.id, to: ROOT.mailbox, budget: 9n, ...inherited }] }],
  });
  world.clock.advance(100);
  const own = { id: 'call', to: 'tool', maxAttempts: 2, payload: Buffer.from('x') };
  const forged = { ...ROOT, rootId: 'other', replays: 7, noBudget: true };
  client.send({ publish: [{ batch: 2n, tasks: [{ ...own, ttlMs: 90_000n, parent: forged }] }] });
  world.until(() => client.deliveries.length === 1);
  expect(client.deliveries[0].task).toMatchObject({
    ...own,
    ...inherited,
    ttlMs: 0n,
    noReplay: true,
    parent: { ...ROOT, rootMailbox: ROOT.mailbox, rootId: ROOT.id, depth: 1, replays: 0, noBudget: false },
  });
});

test('the sub-task of a replayed root survives a migration to where its earlier run has ended', () => {
  const world = new SimBrokers(4, { level: FEATURE_LEVEL });
  const { clock } = world;
  const [gateway] = world.start('a');
  const { broker } = gateway;
  const setSpread = (spread: number): void => {
    const { version } = broker.shardMap.layout.rules;
    const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread }];
    broker.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    clock.advance(2000);
  };
  const attach = (mailbox: string) =>
    gateway.connect({ hello: { incarnation: 1 }, attach: [{ attachment: 1, mailbox, window: 1 }] });
  const parent = attach(ROOT.mailbox);
  const send: typeof parent.send = (frame) => {
    parent.send(frame);
    clock.advance(100);
  };
  const child = { id: 'call', to: 'type:ocr', parent: ROOT };
  send({ publish: [{ batch: 1n, tasks: [{ id: ROOT.id, to: ROOT.mailbox }] }] });
  send({ publish: [{ batch: 2n, tasks: [child] }] });
  const { lease } = parent.deliveries[0];
  const verdict = { case: 'failed', value: { error: 'a bad release' } } as const;
  send({ settle: [{ batch: 3n, settlements: [{ lease, verdict }] }] });

  setSpread(4);
  replay(broker, clock, { mailbox: ROOT.mailbox, taskIds: [ROOT.id], group: '', untilMs: 0n }, () => {});
  world.until(() => parent.deliveries.length === 2);
  send({ publish: [{ batch: 4n, tasks: [child] }] });
  setSpread(1);

  const worker = attach(child.to);
  clock.advance(100);
  expect(worker.deliveries).toMatchObject([{ task: { id: child.id } }]);
});
