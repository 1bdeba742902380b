/** Interleavings that the seeded simulations of streams reach too rarely. */
import { create } from '@bufbuild/protobuf';
import { expect, jest, test } from '@jest/globals';
import type { EventsRead } from '../../src/broker/tasks/live-events.ts';
import { DEFAULT_POOL } from '../../src/core/placement/pools.ts';
import type { RecordStore } from '../../src/history/history.ts';
import { NO_HISTORY } from '../../src/history/history.ts';
import { HubError } from '../../src/std/errors.ts';
import { SendInputRequestSchema } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { eventText, textContent } from '../support/clients/event-text.ts';
import type { SimBroker } from '../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:chat';
const ID = 'a';

/** Attaches a new worker, which publishes the task unless it exists, and waits for the task's lease. */
function deliver(cluster: SimBrokers, broker: SimBroker) {
  const worker = broker.connect({ hello: {} });
  worker.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 1 }] });
  worker.send({ publish: [{ batch: 1n, tasks: [{ id: ID, to: MAILBOX }] }] });
  cluster.until(() => worker.deliveries.length > 0);
  return { worker, lease: worker.deliveries[0]!.lease };
}

function suspend(cluster: SimBrokers, broker: SimBroker): void {
  const { worker, lease } = deliver(cluster, broker);
  const verdict = { case: 'released', value: { suspension: { question: textContent('why?') } } } as const;
  worker.send({ settle: [{ batch: 2n, settlements: [{ lease, verdict }] }] });
  cluster.until(() => worker.settleAcks.length > 0);
  cluster.clock.advance(100);
}

test('an input is not refused because of a cancellation that a failover could still lose', () => {
  const cluster = new SimBrokers(1);
  const [only] = cluster.start('b1');
  suspend(cluster, only!);
  const { broker } = only!;
  const { state, tasks } = broker.servedHere(MAILBOX);
  const [slot] = state.tasks.slots();
  // The cancellation stays uncommitted until the log accepts appends again.
  const held: (() => void)[] = [];
  const append = cluster.log.append.bind(cluster.log);
  cluster.log.append = (...args) => void held.push(() => append(...args));
  tasks.transitions.cancel(slot!, '', cluster.clock.now());
  const refusals: unknown[] = [];
  const input = create(SendInputRequestSchema, { mailbox: MAILBOX, taskId: ID, content: textContent('so') });
  broker.inputs.send(input, (error) => refusals.push(error?.code));
  cluster.clock.advance(100);
  expect(refusals).toEqual([]);

  cluster.log.append = append;
  for (const release of held) release();
  cluster.clock.advance(100);
  expect(refusals).toEqual(['precondition']);
});

test('a broker that has not received the first placement rules finds the events of a migrated task', () => {
  const cluster = new SimBrokers(8);
  cluster.start('b1', 'b2');
  const owner = cluster.ownerOf(MAILBOX);
  const stale = cluster.otherThan(owner);
  suspend(cluster, owner);
  stale.store.connect(false);
  const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: 8 }];
  owner.broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
  const { state } = owner.broker.servedHere(MAILBOX);
  cluster.until(() => state.tasks.count === 0 && state.outbox.size === 0);
  expect(stale.broker.shardMap.neverHadRules).toBe(true);

  const reads: (EventsRead | undefined)[] = [];
  stale.broker.events.read({ mailbox: MAILBOX, id: ID }, { after: 1, wait: false }, (_, read) =>
    reads.push(read),
  );
  cluster.until(() => reads.length > 0);
  expect(reads[0]?.page.events.map(eventText)).toEqual(['question why?']);
});

test('a worker can not reclaim a task that another worker has written to, although neither lease is in the log', () => {
  const cluster = new SimBrokers(1);
  const [first] = ['b1', 'b2'].map((id) => {
    const broker = cluster.start(id).at(-1)!;
    const { worker, lease } = deliver(cluster, broker);
    worker.send({ write: [{ batch: 2n, writes: [{ lease, number: 1, chunks: [textContent(id)] }] }] });
    cluster.until(() => worker.received.some(({ writeAck }) => writeAck.length > 0));
    expect(broker.broker.servedHere(MAILBOX).state.sessions.find(worker.welcome!.sessionId)).toBeLessThan(0);
    broker.broker.stop();
    broker.broker.cluster.stop(() => {});
    return { sessionId: worker.welcome!.sessionId, lease };
  });
  const { sessionId, lease } = first!;
  const resumed = cluster
    .start('b3')
    .at(-1)!
    .connect({ hello: { sessionId, incarnation: 2, inFlight: [lease] } });
  cluster.clock.advance(100);
  expect(resumed.aborted).toHaveLength(1);
});

test('a reader finds the unstored events of an ended task whose kept result has migrated', () => {
  const cluster = new SimBrokers(8);
  const [only] = cluster.start('b1');
  const { broker } = only!;
  const task = { id: ID, to: MAILBOX, requester: 'asker', keepResult: true };
  only!.connect({ hello: {}, publish: [{ batch: 1n, tasks: [task] }] });
  cluster.clock.advance(100);
  const { worker, lease } = deliver(cluster, only!);
  worker.send({ write: [{ batch: 2n, writes: [{ lease, number: 1, chunks: [textContent('a')] }] }] });
  worker.send({
    settle: [{ batch: 3n, settlements: [{ lease, verdict: { case: 'completed', value: {} } }] }],
  });
  cluster.clock.advance(100);
  const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: 8 }];
  broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
  cluster.clock.advance(1000);

  const reads: (EventsRead | undefined)[] = [];
  broker.events.read({ mailbox: MAILBOX, id: ID }, { after: 0, wait: false }, (_, read) => reads.push(read));
  cluster.until(() => reads.length > 0);
  expect(reads[0]?.page.events.map(eventText)).toEqual(['attempt 1', 'output a', 'end SUCCEEDED']);
});

test('the unstored record of a migrating dead letter does not replace the record of its replay', () => {
  let stored: Uint8Array | undefined;
  let accepts = (_record: Buffer): boolean => false;
  const records: RecordStore = {
    scan: () => Promise.reject(new Error('this test takes no backup')),
    put(_mailbox, _id, record, done) {
      const isAccepted = accepts(Buffer.from(record));
      if (isAccepted) stored = record;
      cluster.clock.soon(() => done(isAccepted ? undefined : new HubError('unavailable', 'it is down')));
    },
    get: (_mailbox, _id, done) => cluster.clock.soon(() => done(undefined, stored)),
  };
  const cluster = new SimBrokers(8, { history: { ...NO_HISTORY, records } });
  const [only] = cluster.start('b1');
  const { broker } = only!;
  const { worker, lease } = deliver(cluster, only!);
  worker.send({ write: [{ batch: 2n, writes: [{ lease, number: 1, chunks: [textContent('a')] }] }] });
  worker.send({ settle: [{ batch: 3n, settlements: [{ lease, verdict: { case: 'failed', value: {} } }] }] });
  const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: 8 }];
  broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
  cluster.clock.advance(1000);
  for (const { state, tasks } of broker.owners)
    for (const slot of state.deadLetters.keys()) tasks.repairs.redrive(slot, cluster.clock.now());
  cluster.until(() => worker.deliveries.length === 2);
  const verdict = { case: 'completed', value: { payload: Buffer.from('done') } } as const;
  worker.send({ settle: [{ batch: 4n, settlements: [{ lease: worker.deliveries[1]!.lease, verdict }] }] });
  accepts = (record) => record.includes('done');
  cluster.until(() => stored !== undefined);
  accepts = () => true;
  cluster.until(() => broker.owners.every(({ state }) => state.records.bytes === 0));

  const reads: (EventsRead | undefined)[] = [];
  broker.events.read({ mailbox: MAILBOX, id: ID }, { after: 0, wait: false }, (_, read) => reads.push(read));
  cluster.until(() => reads.length > 0);
  expect(reads[0]?.page.events.map(eventText).at(-1)).toBe('end SUCCEEDED done');
});

test('an owner that stops leaves no reader of progress at its broker', () => {
  const cluster = new SimBrokers(1);
  const owner = cluster.start('b1')[0]!;
  deliver(cluster, owner);
  const unwatch = jest.fn();
  const watch = jest.spyOn(owner.broker.progress, 'watch').mockReturnValue(unwatch);
  owner.broker.events.read({ mailbox: MAILBOX, id: ID }, { after: 0, progressAtMs: 0, wait: true }, () => {});
  cluster.until(() => watch.mock.calls.length > 0);
  expect(unwatch).not.toHaveBeenCalled();
  owner.broker.servedHere(MAILBOX).stop();
  expect(unwatch).toHaveBeenCalledTimes(1);
});

test('a worker can not reclaim an unlogged lease of a task with steps that has been replayed since', () => {
  const cluster = new SimBrokers(1);
  const [first] = cluster.start('b1');
  const worker = first!.connect({ hello: { readsJournals: true } });
  worker.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 1 }] });
  worker.send({ publish: [{ batch: 1n, tasks: [{ id: ID, to: MAILBOX }] }] });
  cluster.until(() => worker.deliveries.length === 1);
  const verdict = { case: 'released', value: { suspension: { step: 'nap', sleepMs: 0n } } } as const;
  worker.send({ settle: [{ batch: 2n, settlements: [{ lease: worker.deliveries[0]!.lease, verdict }] }] });
  cluster.until(() => worker.deliveries.length === 2);
  first!.broker.stop();
  first!.broker.cluster.stop(() => {});

  const second = cluster.start('b2').at(-1)!;
  const { state, tasks } = second.broker.servedHere(MAILBOX);
  const [slot] = state.tasks.slots();
  tasks.expiry.expire(slot!, 'retention', 'too old', cluster.clock.now());
  cluster.clock.advance(100);
  expect(tasks.repairs.redrive(slot!, cluster.clock.now())).toBe(true);
  cluster.clock.advance(100);
  // Its delivery says that readers keep their output, which the replay has made them discard.
  const hello = {
    sessionId: worker.welcome!.sessionId,
    incarnation: 2,
    inFlight: [worker.deliveries[1]!.lease],
  };
  const resumed = second.connect({ hello });
  cluster.clock.advance(100);
  expect(resumed.aborted).toHaveLength(1);
});

test.each([
  { wait: 'has been woken', suspension: { step: 'nap', sleepMs: 3_600_000n } },
  {
    wait: 'has taken an early input',
    suspension: { step: 'get', inputName: 'go', question: textContent('go?') },
  },
])('a task that $wait does not sleep after the clock was set back', ({ suspension }) => {
  const cluster = new SimBrokers(1);
  const [only] = cluster.start('b1');
  const { broker } = only!;
  const { worker, lease } = deliver(cluster, only!);
  const before = cluster.clock.now() - 1000;
  const input = { mailbox: MAILBOX, taskId: ID, name: 'go', content: textContent('now') };
  broker.inputs.send(create(SendInputRequestSchema, input), () => {});
  cluster.clock.advance(100);
  const verdict = { case: 'released', value: { suspension } } as const;
  worker.send({ settle: [{ batch: 2n, settlements: [{ lease, verdict }] }] });
  cluster.clock.advance(100);
  broker.waker.wake({ mailbox: MAILBOX, id: ID }, () => {});
  cluster.clock.advance(100);

  const { state, tasks } = broker.servedHere(MAILBOX);
  const [slot] = state.tasks.slots();
  expect(() => tasks.waits.wake(slot!, before)).toThrow('the task does not sleep');
});
