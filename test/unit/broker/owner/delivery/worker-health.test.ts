import { expect, test } from '@jest/globals';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { waitOf } from '../../../../../src/broker/tasks/wait-reason.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
const FAILED = { case: 'failed', value: { error: 'no GPU', retryable: true } };
const COMPLETED = { case: 'completed', value: {} };
const RETRIES_STEP = { case: 'released', value: { afterMs: 6000 } };
const FAILED_TRY = {
  entries: [{ entry: { case: 'header', value: { replayVersion: 2 } } }],
  steps: [{ id: '0'.repeat(16), name: 'infer', state: StepState.FAILED, error: {}, retryAfterMs: 6000 }],
};

function setUp(delivery = {}) {
  const settings = { backoffInitialMs: 1000, backoffMaxMs: 8000, maxOutageMs: 60_000, ...delivery };
  const cluster = new SimBrokers(1, { delivery: settings });
  const { clock } = cluster;
  const [member] = cluster.start('a');
  const owner = member.broker.servedHere(MAILBOX);
  const publisher = member.connect({ hello: { incarnation: 1 } });
  let batch = 0;
  let ids = 0;

  /** A worker that settles each task with its `verdict`, or keeps the task if it has none. */
  function addWorker(agent, verdict, window = 100) {
    const client = member.connect({
      hello: { incarnation: 1, readsJournals: true, replayVersion: 2 },
      attach: [{ attachment: 1, mailbox: MAILBOX, agent, window }],
    });
    const worker = { verdict, client, got: [], workMs: 10 };
    client.onFrame = ({ delivery }) => {
      for (const { lease, task } of delivery) {
        worker.got.push(task.id);
        if (worker.verdict === RETRIES_STEP) {
          const writes = [{ lease, number: 1, ...FAILED_TRY }];
          clock.after(1, () => client.send({ write: [{ batch: ++batch, writes }] }));
        }
        const settle = [{ batch: ++batch, settlements: [{ lease, verdict: worker.verdict }] }];
        if (worker.verdict) clock.after(worker.workMs, () => client.send({ settle }));
      }
    };
    clock.advance(10);
    return worker;
  }

  function publish(count, fields = {}) {
    const tasks = Array.from({ length: count }, () => ({
      id: `t${ids++}`,
      to: MAILBOX,
      noReply: true,
      ...fields,
    }));
    publisher.send({ publish: [{ batch: ++batch, tasks }] });
    clock.advance(100);
  }

  /** A worker that has completed the tasks that `broken` has failed, and is then busy with a long task. */
  function addBusyBeside(window = 100) {
    const busy = addWorker('busy', COMPLETED, 1);
    const broken = addWorker('broken', FAILED, window);
    publish(5);
    clock.run(() => owner.state.tasks.count === 0);
    busy.verdict = undefined;
    publish(1, { maxAttempts: 1 });
    broken.got.length = 0;
    return { busy, broken };
  }

  const { state } = owner;
  const slotOf = (id) => [...state.tasks.slots()].find((slot) => fieldsOf(state, slot).id === id);
  return {
    clock,
    state,
    addWorker,
    addBusyBeside,
    publish,
    setAside: () =>
      owner.delivery.health.setAside(state.mailboxes.find(MAILBOX)).map(({ spec }) => spec.agent),
    why: (id) => waitOf(owner, slotOf(id), clock.now()),
  };
}

test.each([
  ['retryable errors', FAILED, {}, {}, ['broken']],
  ['permanent errors', { case: 'failed', value: { error: 'invalid' } }, {}, {}, []],
  ['outages', { case: 'failed', value: { ...FAILED.value, outage: true } }, {}, {}, []],
  ['holds', { case: 'released', value: { held: 'changed', afterMs: 1000 } }, {}, {}, []],
  ['releases', { case: 'released', value: { afterMs: 1000 } }, {}, {}, []],
  ['errors of tasks with one attempt', FAILED, { maxAttempts: 1 }, {}, []],
  ['failed tries', RETRIES_STEP, {}, {}, ['broken']],
  ['failed tries of tasks with one attempt', RETRIES_STEP, { maxAttempts: 1 }, {}, []],
  ['errors at a broker with setAsideAfter 0', FAILED, {}, { setAsideAfter: 0 }, []],
])('after %s, these workers are set aside', (_what, verdict, fields, delivery, expected) => {
  const { clock, addWorker, publish, setAside } = setUp(delivery);
  addWorker('healthy', COMPLETED);
  addWorker('broken', verdict);
  publish(10, fields);
  expect(setAside()).toEqual([]);
  clock.advance(7000);
  expect(setAside()).toEqual(expected);
});

test('bad tasks set no worker aside, and their last attempts delay no good task', () => {
  const { clock, state, addWorker, publish, setAside } = setUp({ backoffInitialMs: 100 });
  addWorker('busy', undefined, 1);
  publish(1);
  const free = addWorker('free', FAILED, 1);
  publish(20);
  clock.advance(3000);
  expect([free.got.length, setAside()]).toEqual([80, []]);
  free.verdict = COMPLETED;
  publish(1);
  expect(state.tasks.count).toBe(21);
  clock.advance(10_000);
  expect(state.tasks.count).toBe(1);
});

test.each([
  ['an attempt', FAILED, 1000],
  ['a try of a step', RETRIES_STEP, 6000],
])('one passing error of %s delays the retry only by its back-off', (_what, verdict, backoffMs) => {
  const { clock, addWorker, publish } = setUp();
  addWorker('busy', undefined, 1);
  publish(1);
  const free = addWorker('free', verdict);
  publish(1, { maxAttempts: 2 });
  free.verdict = COMPLETED;
  clock.advance(backoffMs);
  expect(free.got).toEqual(['t1', 't1']);
});

test('one task that fails again and again sets no worker aside, and its last attempt waits for the busy worker', () => {
  const { clock, addWorker, publish, setAside, why } = setUp({ backoffInitialMs: 100 });
  addWorker('busy', undefined, 1);
  publish(1);
  const free = addWorker('free', FAILED);
  publish(1);
  clock.advance(2000);
  expect([free.got.length, setAside()]).toEqual([4, []]);
  expect(why('t1')).toMatchObject({ cause: WaitCause.CREDIT, avoided: 1, setAside: [] });
  expect(Number(why('t1').avoidedUntilMs) - clock.now()).toBeGreaterThan(6000);

  free.verdict = COMPLETED;
  publish(1);
  // The worker may be one that fails only this kind of task.
  expect(free.got.slice(4)).toEqual(['t2']);
  clock.advance(Number(why('t1').avoidedUntilMs) - clock.now() + 1000);
  expect(free.got.slice(4)).toEqual(['t2', 't1']);
});

test('the delay between trials doubles, and one success ends the trials', () => {
  const { clock, addBusyBeside, publish, setAside, why } = setUp({ backoffMaxMs: 60_000 });
  const { broken } = addBusyBeside(3);
  clock.advance(1000);
  publish(20);
  const trialsAfter = (ms) => (clock.advance(ms), broken.got.length);
  // The mailbox is polled once a second.
  expect([trialsAfter(1500), trialsAfter(2000), trialsAfter(2000), trialsAfter(3000)]).toEqual([1, 2, 2, 3]);
  expect(why('t20')).toMatchObject({ cause: WaitCause.CREDIT, setAside: ['broken'] });

  broken.verdict = COMPLETED;
  expect(trialsAfter(9000)).toBeGreaterThanOrEqual(23);
  expect(setAside()).toEqual([]);
});

test('if all workers fail, none is set aside, and the first success counts for all', () => {
  const { clock, addWorker, publish, setAside } = setUp();
  const [first] = [addWorker('first', FAILED), addWorker('second', FAILED)];
  publish(10);
  expect(setAside()).toEqual([]);
  first.verdict = COMPLETED;
  publish(2);
  clock.advance(3000);
  expect(first.got.length).toBeGreaterThan(15);
  expect(setAside()).toEqual([]);
});

test('a task with one attempt is the trial of a worker that has had no other, and frees the last attempts', () => {
  const { clock, state, addBusyBeside, publish, setAside, why } = setUp();
  const { broken } = addBusyBeside();
  clock.advance(1000);
  publish(1, { maxAttempts: 2 });
  broken.verdict = COMPLETED;
  clock.advance(20_000);
  expect(why('t6')).toMatchObject({ cause: WaitCause.CREDIT, awaitsTrial: true, setAside: ['broken'] });
  publish(1, { maxAttempts: 1 });
  clock.advance(1100);
  expect([broken.got, setAside(), state.tasks.count]).toEqual([['t6', 't7', 't6'], [], 1]);
});

test('a task with one attempt does not keep the tasks behind it from a trial', () => {
  const { clock, addBusyBeside, publish } = setUp();
  const { broken } = addBusyBeside();
  broken.verdict = COMPLETED;
  publish(1, { maxAttempts: 1 });
  publish(1);
  clock.advance(2200);
  expect(broken.got).toEqual(['t7', 't6']);
});

test('a worker that is set aside gets the tasks again when the last other worker leaves', () => {
  const { clock, addBusyBeside, publish } = setUp();
  const { busy, broken } = addBusyBeside();
  publish(5, { maxAttempts: 1 });
  clock.advance(3000);
  expect(broken.got).toHaveLength(0);
  busy.client.send({ detach: [{ attachment: 1 }] });
  clock.advance(1100);
  expect(broken.got).toHaveLength(5);
});

test('the first success after a common fault does not send last attempts to a worker that is still broken', () => {
  const { clock, addWorker, publish } = setUp();
  const healthy = addWorker('healthy', FAILED);
  const broken = addWorker('broken', FAILED);
  publish(10, { maxAttempts: 2 });
  healthy.verdict = COMPLETED;
  broken.verdict = { case: 'failed', value: { error: 'invalid' } };
  publish(2);
  const before = broken.got.length;
  clock.advance(1500);
  expect(broken.got).toHaveLength(before);
});

test('after a common fault, the other workers share a backlog of last attempts when the wait has ended', () => {
  const { clock, addWorker, publish } = setUp();
  const [first, second] = [addWorker('first', FAILED, 1), addWorker('second', FAILED, 1)];
  publish(30, { maxAttempts: 2 });
  clock.advance(100);
  for (const worker of [first, second]) Object.assign(worker, { verdict: COMPLETED, got: [] });
  publish(1);
  for (const worker of [first, second]) worker.workMs = 2000;
  clock.advance(20_000);
  expect(Math.min(first.got.length, second.got.length)).toBeGreaterThan(3);
});

test('a last attempt waits for a busy worker at most half of the time until its deadline', () => {
  const { clock, addWorker, publish } = setUp({ backoffInitialMs: 100 });
  addWorker('busy', undefined, 1);
  publish(1);
  const free = addWorker('free', FAILED);
  publish(1, { maxAttempts: 4, ttlMs: 6000 });
  clock.advance(2500);
  expect(free.got).toHaveLength(3);
  clock.advance(2000);
  expect(free.got).toHaveLength(4);
});

test('a repaired worker gets a trial, although all keys are at another worker', () => {
  const { clock, addWorker, publish, setAside } = setUp();
  addWorker('healthy', COMPLETED);
  const broken = addWorker('broken', FAILED);
  const publishKeys = () => [...'abcdefgh'].forEach((serialKey) => publish(1, { serialKey }));
  publishKeys();
  clock.advance(3000);
  expect(setAside()).toEqual(['broken']);
  broken.verdict = COMPLETED;
  publishKeys();
  expect(setAside()).toEqual([]);
});
