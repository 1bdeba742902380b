import { expect, test } from '@jest/globals';
import { Content } from '../../../../../src/client/values/content.ts';
import { isApproval } from '../../../../../src/frontend/mcp/approvals/approval.ts';
import { answerOf, hasForm } from '../../../../../src/frontend/mcp/approvals/form.ts';
import { APPROVAL_SCHEMA } from '../../../../support/fixtures/approval.ts';

const [BOOLEAN, STRING] = [{ type: 'boolean' }, { type: 'string' }];
const object = (properties, required = Object.keys(properties)) => ({ type: 'object', properties, required });
const question = (value, schema?) => ({
  number: 1,
  atMs: 0,
  schema,
  content: new Content({ value: { case: 'json', value: JSON.stringify(value) }, contentType: '' }),
});

test.each([
  [BOOLEAN, true],
  [APPROVAL_SCHEMA, true],
  [{ anyOf: [BOOLEAN, { type: 'null' }] }, true],
  [{ enum: [true, false] }, true],
  [{ const: true }, true],
  [{ $ref: '#/$defs/yes', $defs: { yes: BOOLEAN } }, true],
  [object({ approved: BOOLEAN, note: STRING }, ['approved']), { approved: true }],
  [{ $ref: '#/$defs/one', $defs: { one: object({ approved: BOOLEAN }) } }, { approved: true }],
  [object({ approved: BOOLEAN, euros: { type: 'number' } }), undefined],
  [object({ ok: BOOLEAN, note: STRING }, ['ok']), undefined],
  [object({ ok: BOOLEAN }, []), undefined],
  [{ type: 'array', items: object({ approved: BOOLEAN }) }, undefined],
  [{ type: 'object', additionalProperties: BOOLEAN }, undefined],
])('a question with the schema %j is an approval, whose form answers %j', (schema, answer) => {
  const asked = question('Which day?', schema);
  expect(isApproval(asked)).toBe(true);
  expect(hasForm(asked) ? answerOf({ approved: true }, asked) : undefined).toEqual(answer);
});

test.each([
  undefined,
  {},
  STRING,
  { enum: ['Monday', 'Friday'] },
  { type: 'object', additionalProperties: true },
  object({ day: STRING, windowSeat: BOOLEAN }),
  object({ approved: STRING }),
  object({ next: { $ref: '#' } }),
])('a question with the schema %j is no approval, whatever its words', (schema) => {
  expect(isApproval(question('Do you approve? true or false', schema))).toBe(false);
});

test.each([
  { type: 'tool-approval', tool: 'pay', toolCallId: 'c' },
  { type: 'tool-approval', tool: 'pay' },
  { action_requests: [{ name: 'pay' }], review_configs: [{ allowed_decisions: ['approve', 'edit'] }] },
])('%j is an approval without a schema', (value) => {
  expect(isApproval(question(value))).toBe(true);
});
