/** Replay version 2 at the broker, for a worker that writes its frames by hand. */
import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { leaseClaimOf } from '../../../../../src/api/sessions/lease-claim.ts';
import { ReadWaitEndsRequestSchema, WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState, WaitEndSchema, WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { decodeExtensions, encodeExtensions } from '../../../../../src/wire/records/task-snapshot.ts';
import { UNRESTRICTED_CALLER } from '../../../../support/brokers/api.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { Run, stepOf, TASK } from './journal-run.ts';

const HOUR = 3_600_000n;
const entry = (kind, value) => ({ entry: { case: kind, value } });
const HEADER = entry('header', { replayVersion: 2, keyNamespace: 'shop' });
const ask = (id, fields = {}) =>
  entry('openWait', { id, kind: WaitKind.ASK, question: textContent(id), ...fields });
const receive = (id, inputName) => ask(id, { kind: WaitKind.RECEIVE, inputName });
const sleep = (id, durationMs) => entry('openWait', { id, kind: WaitKind.SLEEP, durationMs });
const take = (id, inputName) => entry('openWait', { id, kind: WaitKind.TAKE, inputName });
const warning = (message) => entry('warning', { kind: 'late', message });

class WaitingRun extends Run {
  after = 0;

  constructor(entries, options = {}) {
    super({}, options);
    this.next();
    this.add(HEADER, ...entries);
  }

  add(...entries) {
    expect(this.write({ entries })).toBeUndefined();
  }

  idle(...waits) {
    this.suspend({ idle: { waits } });
  }

  say(text, fields = {}) {
    return this.answer({ content: textContent(text), ...fields });
  }

  /** The next ends that the worker reads. */
  ends() {
    const lease = { sessionId: this.worker.welcome.sessionId, lease: this.delivery.lease };
    const request = create(ReadWaitEndsRequestSchema, { mailbox: TASK.mailbox, lease, after: this.after });
    const { ends, lastNumber } = this.call((broker, done) =>
      broker.waitEnds.read(leaseClaimOf(broker, request, UNRESTRICTED_CALLER), request, done),
    );
    this.after = lastNumber;
    return ends.map(({ id, end }) => `${id} ${WaitEndSchema.value[end].localName}`);
  }

  get questions() {
    const events = this.events().filter(({ event }) => event.case === 'question');
    return events.map(({ event: { value } }) => value.step + (value.repeated ? ' again' : ''));
  }

  get stream() {
    const { state } = this.cluster.ownerOf(TASK.mailbox).broker.servedHere(TASK.mailbox);
    return state.streams.get([...state.tasks.slots()][0]);
  }
}

describe('a running handler', () => {
  test('gets answers, inputs and timers in the order in which they happen', () => {
    const run = new WaitingRun([sleep('late', 4000n), ask('q'), receive('r', 'm'), sleep('soon', 1000n)]);
    run.say('one', { name: 'm' });
    run.pass(2000);
    run.say('yes');
    expect(run.ends()).toEqual(['r INPUT', 'soon ELAPSED', 'q INPUT']);
    expect(run.ends()).toEqual(['late ELAPSED']);
    expect(run.ends()).toEqual([]);
    expect(run.kinds).not.toMatch(/\b(question|input|wait)\b/);
  });

  test('does not get an answer that follows the timeout, or that the schema refuses', () => {
    const run = new WaitingRun([ask('q', { durationMs: 1000n, schema: '{"type":"boolean"}' })]);
    expect(run.say('maybe')).toMatch("does not match the question's schema");
    run.pass(1000);
    expect(run.say('true')).toMatch('does not wait for input');
    expect(run.steps).toEqual(['ask q timedOut']);
  });

  test('takes all inputs with a name, and an input with a known id only once', () => {
    const run = new WaitingRun([]);
    for (const text of ['a', 'b', 'a']) run.say(text, { name: 'm', inputId: text });
    run.say('c', { name: 'other' });
    run.add(take('t1', 'm'), take('t2', 'm'));
    expect(run.ends()).toEqual(['t1 INPUT', 't2 INPUT']);
    expect(run.steps).toEqual(['receive t1 succeeded a', 'receive t1 succeeded b']);
  });

  test('loses no input when it withdraws a wait that has just ended', () => {
    const run = new WaitingRun([receive('r1', 'm')]);
    for (const text of ['a', 'b']) run.say(text, { name: 'm' });
    run.add(entry('withdrawWait', 'r1'), receive('r2', 'm'));
    expect(run.steps).toEqual(['receive r1 abandoned', 'receive r2 succeeded a']);
  });

  test('can give an input back until its hand-over, although another wait has the same name', () => {
    const run = new WaitingRun([receive('r1', 'm')]);
    run.say('a', { name: 'm' });
    expect([run.ends(), run.ends()]).toEqual([['r1 INPUT'], []]);
    run.add(ask('r2', { kind: WaitKind.RECEIVE, inputName: 'm', concurrent: true }));
    run.add(entry('handOver', { id: 'r1', cancelledAfterMs: 0 }), entry('withdrawWait', 'r1'));
    expect(run.ends()).toEqual(['r2 INPUT']);
    run.add(entry('handOver', { id: 'r2', position: 1 }));
    run.pass(10);
    expect(run.stream.journal.waits ?? []).toEqual([]);
  });

  test('can receive any number of inputs, without a growing summary', () => {
    const run = new WaitingRun([]);
    for (let turn = 0; turn < 120; turn++) {
      run.add(receive(`r${turn}`, 'm'));
      run.say('hello', { name: 'm' });
      expect(run.ends()).toEqual([`r${turn} INPUT`]);
    }
    expect(run.stream.journal.waits).toHaveLength(2);
  });
});

describe('a suspended task', () => {
  test.each([
    ['an answer', (run) => run.say('yes'), 'ask q succeeded yes'],
    ['an input', (run) => run.say('stop', { name: 'm' }), 'receive r succeeded stop'],
    ['a timer', (run) => run.pass(30_000), 'sleep s succeeded'],
    ['a wake', (run) => run.wake(), 'sleep s succeeded'],
  ])('continues its attempt at %s, also with a new owner', (_, act, ended) => {
    const run = new WaitingRun([receive('r', 'm'), sleep('s', 30_000n), ask('q')]);
    run.idle('r', 's', 'q');
    run.failOver();
    expect([run.wait.cause, run.questions]).toEqual([WaitCause.INPUT, ['q']]);
    act(run);
    expect(run.next().task.continuation.journal).toMatchObject({
      continuesAttempt: true,
      header: HEADER.entry.value,
    });
    expect(run.steps.filter((step) => !step.endsWith('waiting'))).toEqual([ended]);
  });

  test('is delivered with the end of its first sleep', () => {
    const run = new WaitingRun([sleep('long', HOUR), sleep('short', 2000n)]);
    run.idle('long', 'short');
    expect(run.wait.cause).toBe(WaitCause.SLEEP);
    run.pass(2000);
    expect(run.next().task.continuation.journal.eventCount).toBe(6);
    expect(run.kinds).toBe('attempt waitOpened waitOpened suspended wait waitEnded');
  });

  test('continues at once if an input has crossed the suspension', () => {
    const run = new WaitingRun([receive('r', 'm'), ask('q')]);
    run.say('a', { name: 'm' });
    run.idle('r', 'q');
    expect(run.next().attempt).toBe(1);
    expect(run.questions).toEqual([]);
  });

  test('shows concurrent questions one after the other', () => {
    const run = new WaitingRun([ask('a'), ask('b')]);
    expect(run.say('which?')).toMatch('has 2 open questions');
    run.idle('a', 'b');
    run.say('first', { questionNumber: 2 });
    run.next();
    run.idle('b');
    run.say('second', { questionNumber: 3 });
    expect(run.questions).toEqual(['a', 'b']);
    expect(run.steps).toEqual(['ask a succeeded first', 'ask b succeeded second']);
  });

  test('repeats an open question only after a step, and still accepts its first number', () => {
    const run = new WaitingRun([ask('q'), sleep('s1', HOUR), sleep('s2', HOUR)]);
    run.idle('q', 's1', 's2');
    const questionNumber = run.events().length;
    run.wake();
    run.next();
    run.idle('q', 's2');
    expect(run.questions).toEqual(['q']);
    run.wake();
    run.next();
    run.write({ steps: [stepOf('remind')] });
    run.idle('q');
    expect(run.questions).toEqual(['q', 'q again']);
    expect(run.say('yes', { questionNumber })).toMatchObject({ duplicate: false });
  });

  test('shows a later question instead, and refuses an answer that may be for either', () => {
    const run = new WaitingRun([ask('manager'), sleep('s', HOUR)]);
    run.idle('manager', 's');
    run.wake();
    run.next();
    run.add(ask('director'));
    run.idle('manager', 'director');
    expect(run.say('yes')).toMatch('give the number of the question to answer: 5, 9');
    run.say('yes', { questionNumber: 9 });
    expect(run.steps).toEqual(['ask manager waiting', 'sleep s succeeded', 'ask director succeeded yes']);
  });

  test('shows the question that has followed a timer, although it has never shown the earlier one', () => {
    const run = new WaitingRun([ask('manager'), sleep('s', 100n)]);
    expect(run.ends()).toEqual(['s ELAPSED']);
    run.add(ask('director'));
    run.idle('manager', 'director');
    expect(run.questions).toEqual(['director']);
  });

  test('shows a single question whose time has passed, and then its timeout', () => {
    const run = new WaitingRun([ask('q', { durationMs: 1n })]);
    run.pass(20);
    run.idle('q');
    run.next();
    expect(run.kinds).toBe('attempt waitOpened suspended question input waitEnded');
  });

  test('closes a question that the handler does not ask any more', () => {
    const run = new WaitingRun([ask('old'), sleep('s', HOUR)]);
    run.idle('old', 's');
    run.wake();
    run.next();
    run.suspend({ question: textContent('by hand') });
    expect(run.kinds).toMatch(/input waitEnded question$/);
    run.say('yes', { questionNumber: run.stream.count });
    expect(run.next().task.continuation.journal.continuesAttempt).toBe(true);
    expect(run.steps[0]).toBe('ask old abandoned');
  });

  test('gives an input to the awaited receive, not to one that a failed attempt has left open', () => {
    const run = new WaitingRun([receive('old', 'm')]);
    run.fail();
    run.next();
    run.add(receive('new', 'm'));
    run.idle('new');
    run.say('a', { name: 'm' });
    expect(run.steps).toEqual(['receive old abandoned', 'receive new succeeded a']);
  });

  test('has readers discard the output of a released run, although an answer has followed it', () => {
    const run = new WaitingRun([ask('q'), sleep('s', HOUR)]);
    run.idle('q', 's');
    run.wake();
    run.next();
    run.write({ chunks: [textContent('half a sent')] });
    run.say('yes');
    run.settle('released', {});
    expect(run.next().task.continuation.journal.continuesAttempt).toBe(false);
  });

  test('checks an answer against a question that is offloaded', () => {
    const run = new WaitingRun([ask('a'), ask('b', { schema: '{"type":"boolean"}' })], { cacheBytes: 4096 });
    run.idle('a', 'b');
    run.say('x'.repeat(8000), { questionNumber: 2 });
    run.next();
    run.fail();
    run.next();
    expect(run.stream.hasEvent(3)).toBe(false);
    expect(run.say('true')).toMatch('the open question has the number 3: "b"');
    expect(run.say('maybe', { questionNumber: 3 })).toMatch("does not match the question's schema");
    expect(run.say('true', { questionNumber: 3 })).toMatchObject({ duplicate: false });
  });
});

describe('a journal of replay version 2', () => {
  test('waits for a worker that supports it', () => {
    const run = new WaitingRun([]);
    run.worker.send({ detach: [{ attachment: 1 }] });
    run.settle('released', {});
    const old = run.attach(true, 0);
    run.pass(1000);
    expect([old.deliveries, run.wait.cause]).toEqual([[], WaitCause.OLD_WORKERS]);
    run.worker = run.attach();
    expect(run.next().attempt).toBe(1);
  });

  test("can't begin after a step", () => {
    const begun = new Run();
    begun.next();
    begun.write({ steps: [stepOf('a')] });
    expect(begun.write({ entries: [HEADER] })).toMatch("its header can't change");
    expect(begun.write({ entries: [ask('q')] })).toMatch('needs a header');
  });

  test.each([
    ['without steps', { entries: [] }, {}, 'only a journal of replay version 1'],
    ['of version 2', { entries: [HEADER] }, {}, 'only a journal of replay version 1'],
    ['with a namespace', { steps: [stepOf('a')] }, { keyNamespace: 'acme' }, 'has no key_namespace'],
    ['with a version of its handler', { steps: [stepOf('a')] }, { handlerVersion: 1 }, 'no handler_version'],
  ])("%s can't get version 3", (_what, first, fields, message) => {
    const run = new Run();
    run.next();
    run.write(first);
    expect(run.write({ entries: [entry('header', { replayVersion: 3, ...fields })] })).toMatch(message);
  });

  test('follows its plan at a replay, and asks its open questions anew', () => {
    const plan = { discard: ['charge'], warning: { kind: 'discarded', message: 'set retry' } };
    const run = new WaitingRun([ask('q'), entry('replayPlan', plan)]);
    run.fail(false);
    run.replay();
    expect(run.events().at(-1).event.value).toMatchObject({ id: 'charge', state: StepState.DISCARDED });
    expect(run.steps).toEqual(['ask q abandoned']);
    expect(run.stream.journal).toMatchObject({ warnings: [plan.warning], replayPlan: undefined });
  });

  test('drops the plan of an earlier attempt', () => {
    const run = new WaitingRun([entry('replayPlan', { discard: ['charge'] })]);
    run.fail();
    run.next();
    run.write({ steps: [stepOf('a')] });
    expect(run.stream.journal.replayPlan).toBeUndefined();
  });

  test('keeps each warning once, also one that follows the suspension', () => {
    const run = new WaitingRun([ask('q'), warning('one'), warning('one')]);
    run.idle('q');
    expect(run.write({ number: 0, entries: [warning('é'.repeat(300))] })).toBeUndefined();
    expect(run.write({ number: 0, entries: [ask('other')] })).toMatch('write.number');
    run.pass(10);
    expect(run.stream.journal.warnings.map(({ message }) => message)).toEqual(['one', 'é'.repeat(256)]);
  });

  test('has a summary that survives its encoding, under the tag 16', () => {
    const run = new WaitingRun([ask('q'), receive('r', 'm'), sleep('s', HOUR), warning('one')]);
    run.idle('q', 'r', 's');
    run.say('a', { name: 'm' });
    run.next();
    const bytes = encodeExtensions({ journal: run.stream.journal });
    expect([bytes[0], decodeExtensions(bytes).journal]).toEqual([16, run.stream.journal]);
  });

  test.each([
    ['replay_version', [entry('header', { replayVersion: 4 })]],
    ['wait.id', [ask('')]],
    ['wait.kind', [ask('q', { kind: 9 })]],
    ['question', [ask('q', { question: undefined })]],
    ['schema', [ask('q', { schema: '[]' })]],
    ['wait.input_name', [receive('r', '')]],
    ['wait.duration_ms', [sleep('s', undefined)]],
    ['wait.duration_ms', [sleep('s', HOUR * 100_000n)]],
    ['warning.kind', [entry('warning', { kind: '"}' })]],
    ['write.entries', [{}]],
    ['waits at once', Array.from({ length: 800 }, (_, index) => sleep(String(index).padEnd(500), HOUR))],
  ])('refuses a write, and names %s', (problem, entries) => {
    const run = new WaitingRun([]);
    expect(run.write({ entries: [sleep('valid', HOUR), ...entries] })).toMatch(problem);
    expect(run.kinds).toBe('attempt');
  });
});
