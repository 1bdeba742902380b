/** The schemas and the limits of inputs that arrive before their wait. */
import { expect, test } from '@jest/globals';
import { WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { Run, TASK } from './journal-run.ts';

const RECEIVE = { question: textContent('?'), inputName: 'ok', schema: '{"type":"boolean"}' };
const HEADER = { entry: { case: 'header', value: { replayVersion: 2 } } };
const open = (id, fields = {}) => ({
  entry: { case: 'openWait', value: { ...RECEIVE, id, kind: WaitKind.RECEIVE, ...fields } },
});
const send = (run, text, name = 'ok') => run.answer({ name, content: textContent(text) });
const last = (run, kind) => run.events().findLast(({ event }) => event.case === kind).event.value;
const ownerOf = (run) => run.cluster.ownerOf(TASK.mailbox).broker.servedHere(TASK.mailbox);
const streamOf = (run) => ownerOf(run).state.streams.get([...ownerOf(run).state.tasks.slots()][0]);

function started(options = {}, limits = {}) {
  const run = new Run({}, options);
  run.next();
  Object.assign(ownerOf(run).streams.quota.limits, limits);
  return run;
}

test('replay version 1 gets an early text as JSON', () => {
  const run = started();
  send(run, 'do not pay');
  const refusal = { name: 'ok', inputId: 'i', content: textContent('false') };
  run.answer(refusal);
  run.suspend({ ...RECEIVE, step: 'r' });
  const { content } = run.events()[last(run, 'wait').inputNumber - 1].event.value;
  expect(content.value).toEqual({ case: 'json', value: 'false' });
  expect(run.answer(refusal)).toMatchObject({ number: 2, duplicate: true });
  expect(streamOf(run).journal.earlyInputs).toEqual([]);
  expect(streamOf(run).journal.warnings?.[0].kind).toBe('input');
});

test('offloaded inputs are read for the check', () => {
  const run = started({ cacheBytes: 4096 });
  for (const text of ['false', 'x'.repeat(8000), 'true']) send(run, text);
  run.fail();
  run.next();
  expect(streamOf(run).hasEvent(1)).toBe(false);
  const entries = [HEADER, open('t', { kind: WaitKind.TAKE })];
  for (let tries = 0; tries < 5 && run.write({ entries }); tries++) run.pass(10);
  expect(last(run, 'waitEnded')).toMatchObject({ inputNumbers: [1, 3], jsonInputNumbers: [1, 3] });
  expect(streamOf(run).journal.warnings[0].message).toMatch('"ok" (event 2) was dropped');
  expect(last(run, 'waitOpened').droppedInputNumbers).toEqual([2]);
});

test('the input of a withdrawn wait is checked for the next wait', () => {
  const run = started();
  send(run, 'false');
  run.write({ entries: [HEADER, open('a', { schema: '' }), open('b', { concurrent: true })] });
  expect(last(run, 'waitEnded')).toMatchObject({ id: 'a', jsonInputNumbers: [] });
  run.write({ entries: [{ entry: { case: 'withdrawWait', value: 'a' } }] });
  expect(last(run, 'waitEnded')).toMatchObject({ id: 'b', jsonInputNumbers: [1] });
});

test("a schema is refused if it is wrong or can't be enforced", () => {
  const run = started();
  expect(run.write({ entries: [HEADER, open('a', { schema: '{"type":"bool"}' })] })).toMatch('#/type');
  expect(run.write({ entries: [HEADER, open('a', { schema: '{"pattern":"a++"}' })] })).toMatch('#/pattern');
  run.write({ entries: [HEADER, open('a', { schema: '{"format":"iban"}' })] });
  expect(streamOf(run).journal).toMatchObject({ waits: [{ id: 'a' }] });
  expect(streamOf(run).journal.warnings).toBeUndefined();
});

test.each(['{"ok":false,"ok":true}', '1e999'])('the input %s is refused without a schema too', (value) => {
  expect(started().answer({ name: 'ok', content: { value: { case: 'json', value } } })).toMatch(
    /twice|too large/,
  );
});

test.each([
  { inputsPerTask: 3 },
  { journalBytes: 4000 },
  { outputBytes: 4000, streamBytes: 4000 },
  { shardStreamBytes: 8000 },
])('early inputs leave room for a question and its answer, with %j', (limits) => {
  const run = started({}, limits);
  const outcomes = Array.from({ length: 20 }, () => send(run, 'x'.repeat(500), 'tracking'));
  expect([outcomes[0].number, outcomes.at(-1)]).toEqual([1, expect.stringContaining('early inputs')]);
  run.suspend({ step: 'q', question: textContent('?'.repeat(3500)) });
  expect(send(run, 'yes', '')).toMatchObject({ duplicate: false });
});

test.each([
  [{ pattern: '^yes$' }, 'YES'],
  [{ maxLength: 2 }, ' de '],
  [{ pattern: '^\\w+$' }, 'José'],
  [{ format: 'date-time' }, '2027-01-02'],
])('replay version 1 leaves %j to the type of the worker, with a warning', (rules, text) => {
  for (const isEarly of [true, false]) {
    const run = started();
    if (isEarly) send(run, text);
    run.suspend({ ...RECEIVE, step: 'r', schema: JSON.stringify({ type: 'string', ...rules }) });
    const number = isEarly ? last(run, 'wait').inputNumber : send(run, text).number;
    expect(run.events()[number - 1].event.value.content.value.value).toBe(text);
    expect(streamOf(run).journal.warnings[0].message).toMatch('left to the handler');
  }
});

test('replay version 1 logs a wrong schema, and enforces the rest', () => {
  const run = started();
  run.suspend({
    ...RECEIVE,
    step: 'r',
    schema: '{"type":"number","exclusiveMinimum":0,"maximun":9,"$ref":"#"}',
  });
  expect(run.cluster.brokers.flatMap(({ logged }) => logged)).toMatchObject([
    { keyword: expect.stringContaining('did you mean maximum?') },
  ]);
  expect(send(run, '-500')).toMatch('greater than 0');
  expect(send(run, '5')).toMatchObject({ duplicate: false });
});

test('an input whose check does not finish is kept', () => {
  const run = started();
  send(run, `${'a'.repeat(60)}!`);
  run.write({ entries: [HEADER, open('a', { schema: '{"pattern":"^(?=a)(a+)+$|!"}' })] });
  expect(streamOf(run).journal.earlyInputs).toMatchObject([{ number: 1 }]);
  expect(streamOf(run).journal.warnings[0].message).toMatch('is kept');
});
