import { expect, test } from '@jest/globals';
import { changedVariable } from '../../../src/client/ai-sdk/closures.ts';

let cart = [];
const redis = new Map();

test.each([
  ['an assignment', () => (cart = []), 'cart'],
  ['an appended item', (item) => `${cart.push(item)} items`, 'cart'],
  ['a changed field', (index) => cart[index].count++, 'cart'],
  ['a parameter', (_input, { cart }) => cart.push(1), undefined],
  [
    'local variables',
    async function* (items) {
      const { found = [] } = await items;
      for (let index = 0; index < 3; index++) yield found.push(index);
    },
    undefined,
  ],
  ['a comparison', () => cart.length === 1 || cart.length >= 3, undefined],
  ['a text', () => 'cart = 1', undefined],
  ['a client of a database', () => redis.set('a', 1), undefined],
])('state in a closure is told apart from other code: %s', (_what, tool, name) => {
  expect(changedVariable(tool)).toBe(name);
});
