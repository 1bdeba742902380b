import { expect, test } from '@jest/globals';
import { sharedVariable } from '../../../src/client/ai-sdk/closures.ts';

let cart = [];
const redis = new Map();

test.each([
  ['an assignment', () => (cart = []), () => [...cart], 'cart'],
  ['an appended item', (item) => cart.push(item), () => `ordered ${cart.join()}`, 'cart'],
  ['a changed field', (index) => cart[index].count++, () => ({ cart }), 'cart'],
  ['a parameter', (_input, { cart }) => cart.push(1), () => cart, undefined],
  ['a parameter of the reader', () => cart.pop(), ({ cart }) => cart, undefined],
  ['a comparison', () => cart.length === 1 || cart.length >= 3, () => cart, undefined],
  ['a log that nobody reads', () => cart.push(1), () => cart.push(2), undefined],
  [
    'a text or a field with that name',
    () => cart.pop(),
    (user) => ({ cart: user.cart ?? 'no cart' }),
    undefined,
  ],
  ['a client of a database', () => redis.set('a', 1), () => redis.get('a'), undefined],
])('state in a closure is told apart from other code: %s', (_what, writer, reader, name) => {
  expect(sharedVariable(writer, [undefined, writer, reader])).toBe(name);
});
