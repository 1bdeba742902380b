import { AgentCard } from '@a2a-js/sdk';
import { expect, test } from '@jest/globals';
import { checkCard } from '../../../src/api/registry/card-checks.ts';
import { cardOf } from '../../../src/client/queries/card.ts';
import { describeServer } from '../../../src/sidecar/card.ts';

const skills = (count: number, fields: object) =>
  Array.from({ length: count }, (_, index) => ({ id: `s${index}`, name: 'n', ...fields }));

test.each<[string, object, number]>([
  ['a huge description', { description: `a${'😀'.repeat(50_000)}`, skills: skills(2, {}) }, 2],
  [
    'long skills',
    { skills: skills(50, { description: 'd'.repeat(5_000), examples: ['e'.repeat(5_000)] }) },
    50,
  ],
  [
    'a huge extension',
    { capabilities: { extensions: [{ params: { a: 'p'.repeat(50_000) } }] }, skills: skills(2, {}) },
    2,
  ],
  ['thousands of skills', { skills: skills(5_000, {}) }, 500],
  ['tags that are no names', { skills: skills(1, { tags: ['', 'a\nb', 't'.repeat(300), '\ud800'] }) }, 1],
])('the registry accepts the card for a server with %s, and skills are kept', (_, fields, kept) => {
  const options = describeServer(AgentCard.fromJSON({ name: 'Agent', ...fields }));
  expect(() => checkCard(cardOf(options))).not.toThrow();
  expect((options.a2aCard!.skills as unknown[]).length).toBeGreaterThanOrEqual(kept);
});

test("a given description replaces the server's, and the name stands in for a missing one", () => {
  expect(describeServer(AgentCard.fromJSON({ description: 'Theirs' }), 'Ours').description).toBe('Ours');
  expect(describeServer(AgentCard.fromJSON({ name: 'Agent' })).description).toBe('Agent');
});
