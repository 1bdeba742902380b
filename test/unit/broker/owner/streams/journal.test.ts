/** What the broker does with the steps and the waits of a task, for a worker that writes its frames by hand. */
import { fromBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { leaseClaimOf } from '../../../../../src/api/sessions/lease-claim.ts';
import { Flag } from '../../../../../src/core/shard/task-table.ts';
import { limitReached } from '../../../../../src/std/errors.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState, StreamEventSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { UNRESTRICTED_CALLER } from '../../../../support/brokers/api.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { GRACE_MS } from '../../../../support/sim/fakes/sim-brokers.ts';
import { encoded, json, Run, stepOf, TASK } from './journal-run.ts';

describe('steps', () => {
  test('the next delivery and ReadJournal have the results, and readers of events do not', () => {
    const run = new Run();
    run.next();
    const whole = encoded('in two parts');
    const parts = [{ step: 'b', offset: 0, result: whole.subarray(0, 5) }];
    run.write({ steps: [stepOf('a')] });
    run.write({ parts, steps: [{ ...stepOf('b', 'in two parts'), result: whole.subarray(5) }] });
    run.fail();
    const { journal } = run.next().task.continuation;
    expect(journal).toMatchObject({ eventCount: 4, continuesAttempt: false });
    expect(journal.events.map((bytes) => fromBinary(StreamEventSchema, bytes))).toEqual(run.events(true));
    expect(run.steps).toEqual(['step a succeeded a', 'step b succeeded in two parts']);
    expect(run.kinds).toBe('attempt step stepPart step');
    expect(run.events().map(({ event }) => event.value.result?.length ?? 0)).toEqual([0, 0, 0, 0]);
  });

  test('only the holder reads an offloaded journal with its lease', () => {
    const run = new Run({}, { cacheBytes: 4096 });
    const first = run.next();
    run.write({ steps: [stepOf('a', 'x'.repeat(8000))] });
    run.fail();
    const second = run.next();
    expect(second.task.continuation.journal).toMatchObject({ eventCount: 2, events: [] });
    const read = ({ lease }, mailbox = TASK.mailbox, sessionId = run.worker.welcome.sessionId) =>
      run.call((broker, done) =>
        broker.events.readHeld(
          leaseClaimOf(broker, { mailbox, lease: { sessionId, lease } }, UNRESTRICTED_CALLER),
          1,
          done,
        ),
      );
    expect(read(second).events[0].event.value.result).toHaveLength(8003);
    expect(read(first)).toMatch('the lease has ended');
    expect(read(second, TASK.mailbox, '0'.repeat(16))).toMatch('the lease has ended');
    expect(read(second, 'type:other')).toMatch('another mailbox');
  });

  test.each([
    [{ steps: [{ ...stepOf('a'), id: '' }] }, 'step.id'],
    [{ steps: [{ ...stepOf('a'), name: 'x'.repeat(257) }] }, 'step.name'],
    [{ steps: [{ ...stepOf('a'), state: 9 }] }, 'step.state'],
    [{ steps: [{ ...stepOf('a'), state: StepState.FAILED }] }, 'step.error'],
    [{ parts: [{ step: '' }] }, 'part.step'],
    [{ chunks: [{ ...textContent('a'), step: 'x'.repeat(513) }] }, 'chunk.step'],
  ])('an invalid write stores nothing: %#', (write, field) => {
    const run = new Run();
    run.next();
    expect(run.write({ chunks: [textContent('a')], ...write })).toMatch(field);
    expect(run.kinds).toBe('');
  });

  test('a task with steps waits for a worker that reads journals, and blocks no other task', () => {
    const run = new Run();
    run.next();
    run.write({ steps: [stepOf('a')] });
    run.worker.send({ goodbye: true });
    run.worker = run.attach(false);
    run.pass(1000);
    expect(run.wait.cause).toBe(WaitCause.OLD_WORKERS);
    run.publish({ id: 'plain' });
    expect(run.next().task.id).toBe('plain');
    run.worker = run.attach();
    expect(run.next().task.id).toBe(TASK.id);
  });
});

describe('attempts', () => {
  /** Fails the task until it is dead, and returns the number of its last attempt. */
  function attemptsWith(maxAttempts, finishesStep) {
    const run = new Run({ maxAttempts, backoffMs: 1 });
    do {
      const { attempt } = run.next();
      if (finishesStep(attempt)) run.write({ steps: [stepOf(`s${attempt}`)] });
      run.fail();
    } while (run.wait);
    return run.delivery.attempt;
  }

  test.each([
    ['no step', 3, () => false, 3],
    ['a step in the third attempt', 3, (attempt) => attempt === 3, 5],
    ['a step in every attempt', 2, () => true, 40],
    ['a single attempt', 1, () => true, 1],
  ])(
    'max_attempts counts the failures since the last finished step: %s',
    (_, max, finishesStep, expected) => {
      expect(attemptsWith(max, finishesStep)).toBe(expected);
    },
  );

  test('a finished step clears the suspicion of a task whose workers were lost', () => {
    const run = new Run({ maxAttempts: 10 });
    const isSuspect = (finishesStep) => {
      run.next();
      if (finishesStep) run.write({ steps: [stepOf('a')] });
      run.worker.disconnect();
      run.cluster.clock.advance(GRACE_MS + 2000);
      const { tasks } = run.cluster.ownerOf(TASK.mailbox).broker.servedHere(TASK.mailbox).state;
      run.worker = run.attach();
      return (tasks.flags[[...tasks.slots()][0]] & Flag.suspect) !== 0;
    };
    expect([false, false, true].map(isSuspect)).toEqual([false, true, false]);
  });

  test('a replay keeps the journal and the time from which keys derive, and counts attempts anew', () => {
    const run = new Run({ maxAttempts: 2 });
    const { acceptedAtMs } = run.next();
    run.fail();
    run.next();
    run.write({ steps: [stepOf('a')] });
    run.fail(false);
    run.replay();
    expect(run.next()).toMatchObject({
      attempt: 1,
      acceptedAtMs,
      task: { continuation: { journal: { eventCount: 3 } } },
    });
    run.fail();
    run.next();
    run.fail();
    expect(run.wait).toBeUndefined();
  });

  test('a task whose first step was cut off keeps its first time of acceptance in every replay', () => {
    const run = new Run();
    const { acceptedAtMs } = run.next();
    for (let replays = 0; replays < 2; replays++) {
      run.fail(false);
      run.replay();
      expect(run.next().acceptedAtMs).toBeGreaterThan(acceptedAtMs);
      expect(run.delivery.task.continuation.firstAcceptedAtMs).toBe(acceptedAtMs);
    }
  });
});

describe('questions', () => {
  const ASK = { step: 'q', question: textContent('Refund 40 euros?') };

  test('an answer must match the schema, and text that is such JSON is converted', () => {
    const run = new Run();
    run.next();
    run.suspend({ ...ASK, schema: '{"type":"boolean"}' });
    for (const content of [textContent('perhaps'), json(1), { value: { case: 'data', value: Buffer.of(1) } }])
      expect(run.answer({ content })).toMatch(/^content/);
    expect(run.answer({ content: textContent('true') })).toMatchObject({ number: 3 });
    expect(run.events()[2].event.value.content).toMatchObject(json(true));
    expect(run.next().task.continuation).toMatchObject({ inputs: [], journal: { continuesAttempt: true } });
  });

  test('a question times out, also at the next owner', () => {
    const run = new Run();
    run.next();
    run.suspend({ ...ASK, timeoutMs: 50_000n });
    run.failOver();
    expect(run.steps).toEqual(['ask q waiting']);
    run.pass(50_000);
    expect(run.next().attempt).toBe(1);
    expect(run.steps).toEqual(['ask q timedOut']);
    expect(run.answer({ content: json(true) })).toMatch('is running');
  });

  test('each early input is taken once, in order, and leaves an open question open', () => {
    const run = new Run();
    run.next();
    const paid = (inputId) => run.answer({ name: 'paid', inputId, content: textContent(inputId) });
    const receive = (step) => run.suspend({ ...ASK, step, inputName: 'paid' });
    paid('first');
    run.suspend(ASK);
    paid('second');
    expect(paid('first')).toMatchObject({ number: 1, duplicate: true });
    run.failOver();
    expect(run.answer({ questionNumber: 3, content: textContent('yes') })).toMatchObject({ number: 5 });
    for (const step of ['r1', 'r2', 'r3']) {
      run.next();
      receive(step);
    }
    paid('third');
    expect(run.kinds).toBe('earlyInput attempt question earlyInput input wait wait question input');
    expect(run.steps).toEqual([
      'ask q succeeded yes',
      'receive r1 succeeded first',
      'receive r2 succeeded second',
      'receive r3 succeeded third',
    ]);
  });

  test.each([
    [{ ...ASK, step: '', timeoutMs: 1n }, 'step'],
    [{ ...ASK, sleepMs: 1n }, 'sleep_ms'],
    [{ ...ASK, schema: '[]' }, 'schema'],
    [{ step: 's', sleepMs: 2n ** 63n }, 'sleep_ms'],
  ])('an invalid wait fails the task: %#', (suspension, field) => {
    const run = new Run();
    run.next();
    run.suspend(suspension);
    expect(run.events().at(-1).event.value.result.error).toMatch(`the task can't be suspended: ${field}`);
  });
});

describe('sleep', () => {
  function sleeping(fields) {
    const run = new Run(fields);
    run.next();
    run.write({ chunks: [textContent('before')] });
    run.suspend({ step: 's', sleepMs: 50_000n });
    return run;
  }

  test('a task sleeps across a failover, and then continues its attempt', () => {
    const run = sleeping();
    const { cause, untilMs } = run.wait;
    expect(cause).toBe(WaitCause.SLEEP);
    run.failOver();
    run.pass(Number(untilMs) - run.cluster.clock.now() - 100);
    expect(run.worker.deliveries).toHaveLength(1);
    expect(run.next().task.continuation.journal.continuesAttempt).toBe(true);
    run.write({ chunks: [textContent('after')] });
    expect(run.kinds).toBe('attempt output wait output');
  });

  test('an attempt that fails after a sleep has readers discard the output before the sleep', () => {
    const run = sleeping();
    expect(run.wake()).toBeUndefined();
    run.next();
    expect(run.wake()).toBe('the task does not sleep');
    run.fail();
    expect(run.wake()).toBe('the task does not sleep');
    expect(run.next().task.continuation.journal.continuesAttempt).toBe(false);
    run.write({ chunks: [textContent('before')] });
    expect(run.kinds).toBe('attempt output wait wait attempt output');
    expect(run.steps).toEqual(['sleep s succeeded']);
  });

  test('a replayed task that is woken does not take its serial key from a task that has started', () => {
    const run = sleeping({ ttlMs: 1000n, serialKey: 'k' });
    run.pass(2000);
    run.publish({ id: 'later', serialKey: 'k' });
    run.next();
    run.suspend({ question: textContent('Continue?') });
    run.replay();
    expect(run.wake()).toBeUndefined();
    run.failOver();
    run.pass(GRACE_MS);
    expect(run.worker.deliveries.map(({ task }) => task.id)).toEqual([TASK.id, 'later']);
    run.answer({ taskId: 'later', content: json(true) });
    run.next();
    run.settle('completed', {});
    expect(run.next().task.id).toBe(TASK.id);
  });

  test('a task that has expired in its sleep sleeps on after a replay', () => {
    const run = sleeping({ ttlMs: 1000n });
    run.pass(2000);
    run.replay();
    run.pass(1000);
    expect(run.wait.cause).toBe(WaitCause.SLEEP);
    run.wake();
    expect(run.next().task.continuation.journal.continuesAttempt).toBe(false);
  });
});

describe('sealing', () => {
  const LARGE = 'x'.repeat(1_600_000);

  /** A task with a step that is large enough to be sealed. Its owner gets this refusal for each blob, if there is one. */
  function withLargeStep(refusal) {
    const run = new Run();
    const reserveSealed = (_blob, done) => run.cluster.clock.soon(() => done(refusal, undefined));
    run.cluster.ownerOf(TASK.mailbox).broker.sealedStore.chargeTo({ reserveSealed, settleSealed() {} });
    run.next();
    run.write({ steps: [stepOf('a', LARGE)] });
    return run;
  }

  test('a part that reaches the log after its owner was replaced is ignored, and the next owner seals', () => {
    const run = withLargeStep(undefined);
    const { log } = run.cluster;
    const append = log.append.bind(log);
    const late = [];
    log.append = (shard, record, done) =>
      Buffer.from(record.bytes).includes('e1-')
        ? late.push([shard, record, done])
        : append(shard, record, done);
    run.write({ steps: [stepOf('b')] });
    run.cluster.until(() => late.length > 0);
    run.failOver();
    log.append = append;
    append(...late[0]);
    run.pass(1000);
    const { state } = run.gateway.broker.servedHere(TASK.mailbox);
    const stream = state.streams.get([...state.tasks.slots()][0]);
    expect([stream.count, stream.sealedTotals.count]).toEqual([3, 0]);
    expect(run.write({ steps: [stepOf('c')] })).toBeUndefined();
    run.pass(1000);
    expect([stream.count, stream.sealedTotals.count]).toEqual([4, 3]);
  });

  test('a write waits ten minutes for room in the blob store, and is then refused for good', () => {
    const run = withLargeStep(limitReached('limits.mailboxBytes', 'there is no room', 500));
    const isTemporary = () => {
      expect(run.write({ steps: [stepOf('b', LARGE)] })).toMatch('earlier events of the task');
      return run.worker.received.flatMap(({ writeAck }) => writeAck).at(-1).refused[0].retryAfterMs > 0;
    };
    const after = (ms) => (run.pass(ms), isTemporary());
    expect([0, 590_000, 2000, 10_000, 2000].map(after)).toEqual([true, true, true, true, false]);
  });
});
