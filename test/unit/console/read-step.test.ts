/** support-agents.test.ts checks the steps of today's adapters. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { readStep } from '../../../console/src/screens/task/adapters/read-step.ts';
import { ORDER_READING, PLAN_READING } from '../../support/frameworks/support-services.ts';

/** The first two results that each release's agents in examples/support have stored. */
const RELEASED = readFileSync(join(import.meta.dirname, 'released-steps.jsonl'), 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line));

test.each(RELEASED)('reads the steps of $example in release $release', ({ model, tool }) => {
  expect(readStep('model:support', model)).toMatchObject(PLAN_READING);
  expect(readStep('tool:look_up_order', tool)).toEqual(ORDER_READING);
  expect(readStep('modelling', model)).toBeUndefined();
});

test.each([
  { kind: 'model_retry', message: 'No such order.' },
  { output: 'No such order.', is_error: true, $agenthub: {} },
  { invalid: 'No such order.' },
  { $: 'message', value: { type: 'tool', status: 'error', content: 'No such order.' } },
])('%j is an error for the model', (json) => {
  expect(readStep('tool:find', { json })!.blocks).toEqual([
    { kind: 'error', content: { text: 'No such order.' } },
  ]);
});

test.each([
  [null],
  [[1]],
  [{}],
  [{ output: 'built', exitCode: 1 }],
  [{ invalid: false }],
  [{ kind: 'tool_return' }],
  [{ parts: [null] }],
])('the unknown format %j stays JSON', (json) => {
  expect(readStep('model', { json })).toBeUndefined();
  expect(readStep('tool:find', { json })!.blocks).toEqual([{ kind: 'output', content: { json } }]);
});

test('a response keeps unknown parts, invalid arguments and long numbers', () => {
  const calls = ['{"id":', '{"id":12345678901234567890}'].map((args) => ({
    part_kind: 'tool-call',
    tool_name: 'pay',
    args,
  }));
  const { blocks } = readStep('model', {
    json: { kind: 'response', parts: [{ part_kind: 'file' }, ...calls] },
  })!;
  expect(blocks.map(({ content }) => content.text ?? JSON.stringify(content.json))).toEqual([
    '{"part_kind":"file"}',
    ...calls.map(({ args }) => args),
  ]);
});
