import { expect, test } from '@jest/globals';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { ShardLoad } from '../../../../../src/broker/scans/shard-load.ts';
import { waitOf } from '../../../../../src/broker/tasks/wait-reason.ts';
import { Throttles } from '../../../../../src/core/throttles.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
const FAILED = { case: 'failed', value: { error: '503', retryable: true, outage: true } };
const RELEASED = { case: 'released', value: { outage: '503', afterMs: 1000 } };
const COMPLETED = { case: 'completed', value: {} };

/** A broker, and a worker that settles each task with `worker.verdict`, unless `worker.keepsFailing` its id. */
function setUp({ maxOutageMs = 60_000, window = 10 } = {}) {
  const cluster = new SimBrokers(1, { delivery: { maxOutageMs } });
  const { clock } = cluster;
  const [member] = cluster.start('a');
  const { broker } = member;
  const client = member.connect({
    hello: { incarnation: 1, readsJournals: true },
    attach: [{ attachment: 1, mailbox: MAILBOX, window }],
  });
  const worker = { verdict: FAILED, finishesSteps: false, keepsFailing: (_id: string) => false };
  let batch = 0;
  client.onFrame = ({ delivery }) =>
    clock.after(10, () => {
      client.send({});
      for (const { lease, task } of delivery) {
        const fails = worker.keepsFailing(task.id);
        const steps = [{ id: String(batch).padStart(16, '0'), name: 'step', state: StepState.SUCCEEDED }];
        if (worker.finishesSteps && !fails)
          client.send({ write: [{ batch: ++batch, writes: [{ lease, number: 1, steps }] }] });
        const settle = [
          { batch: ++batch, settlements: [{ lease, verdict: fails ? FAILED : worker.verdict }] },
        ];
        clock.after(10, () => client.send({ settle }));
      }
    });
  const owner = broker.servedHere(MAILBOX);
  const { state } = owner;
  const publish = (count: number, fields = {}): void => {
    const tasks = Array.from({ length: count }, (_, n) => ({
      id: `t${n}`,
      to: MAILBOX,
      noReply: true,
      ...fields,
    }));
    client.send({ publish: [{ batch: ++batch, tasks }] });
  };
  const why = (id: string) =>
    waitOf(
      owner,
      [...state.tasks.slots()].find((slot) => fieldsOf(state, slot).id === id),
      clock.now(),
    );
  return { clock, broker, owner, state, client, worker, publish, why };
}

test('a task uses attempts only after the longest outage', () => {
  const { clock, state, client, publish } = setUp();
  publish(1);
  clock.advance(60_000);
  expect(client.deliveries.at(-1)?.attempt).toBe(1);
  clock.advance(20_000);
  expect(client.deliveries.at(-1)?.attempt).toBe(5);
  expect(state.deadLetters.size).toBe(1);
});

test('the longest outage begins again with each finished step', () => {
  const { clock, client, worker, publish } = setUp({ maxOutageMs: 2000 });
  worker.finishesSteps = true;
  publish(1);
  clock.advance(20_000);
  expect(client.deliveries.length).toBeGreaterThan(10);
  expect(client.deliveries.at(-1)?.attempt).toBe(1);
});

test.each([
  ['has one attempt', {}, { maxAttempts: 1 }, [1]],
  ['is at a broker with maxOutageMs 0', { maxOutageMs: 0 }, {}, [1, 2, 3, 4, 5]],
])('a task that %s is not postponed', (_, options, fields, attempts) => {
  const { clock, client, publish } = setUp(options);
  publish(1, fields);
  clock.advance(5000);
  expect(client.deliveries.map(({ attempt }) => attempt)).toEqual(attempts);
});

test.each([FAILED, RELEASED])('$case tasks, and those behind them, name the outage', (verdict) => {
  const { clock, owner, state, worker, publish, why } = setUp();
  worker.verdict = verdict;
  publish(100);
  clock.advance(500);
  expect(why('t3')).toMatchObject({ cause: WaitCause.OUTAGE, error: '503' });
  expect(why('t50')).toMatchObject({ cause: WaitCause.OUTAGE, error: '' });
  expect(new ShardLoad(owner).forDemand(state.mailboxes.find(MAILBOX), Throttles.none).ready).toBe(1);
});

test('postponed tasks expire at their deadline', () => {
  const { clock, state, publish } = setUp({ window: 100 });
  publish(100, { deadlineMs: BigInt(Math.round(clock.now()) + 5000) });
  clock.advance(5200);
  expect(state.deadLetters.size).toBe(100);
});

test('first deliveries keep the order of acceptance', () => {
  const { clock, client, worker, publish } = setUp();
  publish(100);
  clock.advance(20_000);
  worker.verdict = COMPLETED;
  clock.advance(5000);
  const ids = new Set(client.deliveries.map(({ task }) => task.id));
  expect([...ids]).toEqual(Array.from({ length: 100 }, (_, n) => `t${n}`));
});

test('steps without a cost let the postponed tasks continue, although some keep failing', () => {
  const { clock, state, worker, publish } = setUp({ window: 100 });
  worker.verdict = RELEASED;
  publish(100);
  clock.advance(5000);
  Object.assign(worker, { verdict: COMPLETED, finishesSteps: true, keepsFailing: (id) => id.endsWith('0') });
  clock.advance(5000);
  expect(state.tasks.count).toBe(10);
});

test('the fairness keys of postponed tasks take turns', () => {
  const { clock, state, worker, publish } = setUp({ window: 200 });
  publish(100, { fairnessKey: 'limited' });
  clock.advance(2000);
  publish(1, { id: 'other', fairnessKey: 'other' });
  clock.advance(3000);
  Object.assign(worker, { verdict: COMPLETED, keepsFailing: (id) => id !== 'other' });
  clock.advance(6000);
  expect(state.tasks.count).toBe(100);
});

test('a postponed task keeps its serial key', () => {
  const { clock, client, worker, publish } = setUp();
  publish(3, { serialKey: 'chat' });
  clock.advance(20_000);
  worker.verdict = COMPLETED;
  clock.advance(5000);
  expect(client.deliveries.map(({ task }) => task.id).join('')).toMatch(/^(t0){5,}t1t2$/);
});

test('nothing is left of an outage whose tasks were cancelled or have succeeded', () => {
  const { clock, broker, owner, state, worker, publish } = setUp({ window: 100 });
  publish(100);
  clock.advance(5000);
  for (let n = 0; n < 100; n += 2) broker.cancel(MAILBOX, `t${n}`, '', () => {});
  worker.verdict = COMPLETED;
  clock.advance(90_000);
  expect(state.tasks.count).toBe(0);
  expect(owner.queues.outages.isEmpty).toBe(true);
  expect(owner.queues.throttling.existingGate(MAILBOX)).toBeUndefined();
});
