import { describe, expect, jest, test } from '@jest/globals';
import { replay } from '../../../src/broker/repair/bulk.ts';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import type { RecordStore } from '../../../src/history/history.ts';
import { NO_HISTORY } from '../../../src/history/history.ts';
import { HubError } from '../../../src/std/errors.ts';
import { SlotChange } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome, Priority } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { textContent } from '../../support/clients/event-text.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

/** Longer than all timers and messages of a request together. */
const COMMIT_MS = 200;
const ROOT = { mailbox: 'lead', id: 'root' };

/** A session that holds the root at its owner, and one that works on `tool`. Each append takes {@link COMMIT_MS} from then on. */
function setUp(brokers: readonly string[]) {
  const world = new SimBrokers(6);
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

test('a sub-task inherits from a parent on another broker', () => {
  const world = new SimBrokers(6);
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
  const world = new SimBrokers(4);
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

describe('the unstored record of a sub-task whose root is replayed', () => {
  const child = { id: 'call', to: 'type:ocr', parent: ROOT };

  /** Cuts off a sub-task with output while the history is down, and replays its root. */
  function replayRoot() {
    let isDown = true;
    const stored: string[] = [];
    const records: RecordStore = {
      put: (_mailbox, id, _record, done) => {
        if (!isDown) stored.push(id);
        clock.soon(() => done(isDown ? new HubError('unavailable', 'the history is down') : undefined));
      },
      get: (_mailbox, _id, done) => done(undefined, undefined),
      scan: () => Promise.reject(new Error('not used')),
    };
    const world = new SimBrokers(4, { history: { ...NO_HISTORY, records } });
    const { clock } = world;
    const [gateway] = world.start('a');
    const { broker } = gateway;
    const attach = (mailbox: string) =>
      gateway.connect({ hello: { incarnation: 1 }, attach: [{ attachment: 1, mailbox, window: 1 }] });
    const [parent, worker] = [attach(ROOT.mailbox), attach(child.to)];
    const send = (client: typeof parent, frame: Parameters<typeof parent.send>[0]): void => {
      client.send(frame);
      clock.advance(100);
    };
    send(parent, { publish: [{ batch: 1n, tasks: [{ id: ROOT.id, to: ROOT.mailbox, budget: 5n }] }] });
    const { lease } = parent.deliveries[0];
    const steps = [{ id: 'plan', name: 'plan', state: StepState.SUCCEEDED }];
    send(parent, { write: [{ batch: 2n, writes: [{ lease, number: 1, steps }] }] });
    send(parent, { publish: [{ batch: 3n, tasks: [child] }] });
    const output = { lease: worker.deliveries[0].lease, number: 1, chunks: [textContent('page 1')] };
    send(worker, { write: [{ batch: 1n, writes: [output] }] });
    const verdict = { case: 'failed', value: { error: 'a bad release' } } as const;
    send(parent, { settle: [{ batch: 4n, settlements: [{ lease, verdict }] }] });
    send(worker, { detach: [{ attachment: 1 }] });
    const operation = { mailbox: ROOT.mailbox, taskIds: [ROOT.id], group: '', untilMs: 0n, confirm: true };
    replay(broker, clock, operation, () => {});
    world.until(() =>
      broker.owners.every(({ state }) =>
        state.deadLetters.values().every(({ reason }) => reason === 'cancelled'),
      ),
    );
    clock.advance(100);

    return {
      world,
      broker,
      /** Publishes the sub-task again, and returns the refusals. */
      publish: (cost: number) => {
        send(parent, { publish: [{ batch: 5n, tasks: [{ ...child, cost }] }] });
        return parent.received.flatMap(({ publishAck }) => publishAck).find(({ batch }) => batch === 5n)!
          .refused;
      },
      /** Lets the history recover, and returns the ids of the records that it gets. */
      recoverHistory: (): string[] => {
        isDown = false;
        clock.advance(5000);
        return stored;
      },
    };
  }

  test('is stored if the root refuses the next run', () => {
    const { publish, recoverHistory } = replayRoot();
    expect(publish(6)).toHaveLength(1);
    expect(recoverHistory()).toEqual([child.id]);
  });

  test('is dropped if the next run migrates, because it could replace the record of that run', () => {
    const { world, broker, publish, recoverHistory } = replayRoot();
    expect(publish(1)).toEqual([]);
    const { version } = broker.shardMap.layout.rules;
    const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread: 4 }];
    broker.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    world.clock.advance(2000);
    expect(recoverHistory()).toEqual([]);
  });
});
