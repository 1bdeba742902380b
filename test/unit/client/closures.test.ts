import { expect, test } from '@jest/globals';
import { variablesAround } from '../../../src/client/ai-sdk/closure-variables.ts';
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

function append(list, item) {
  list.push(item);
}

function toolsOfHandler() {
  const [seen, order, lines] = [new Set(), { prices: new Map() }, []];
  const client = { sent: 0, set: () => client.sent++ };
  let total = 0;
  const count = () => total++;
  const countTwice = () => count() + count();
  const next = (number) => (number += 1) * number;
  return [
    ['a set', () => seen.add(1), 'seen'],
    ['a map in a field', () => order.prices.set('tea', 1), 'order'],
    ['the helper of a helper', () => countTwice(), 'total'],
    ['an argument of a helper', () => append(lines, 1), 'lines'],
    ['a local argument', (lines) => append(lines, total), undefined],
    ['an assigned parameter', () => next(total), undefined],
    [
      'a local variable in a joined declaration',
      (items) => {
        let size = items.length,
          last;
        while (size > 0) last = items[--size];
        return last;
      },
      undefined,
    ],
    ['a client', () => client.set('a', 1), undefined],
    ['a cache of the module', () => redis.set('a', 1), undefined],
    ['a bound function', next.bind(null), undefined],
  ];
}

test.each(toolsOfHandler())('the values in a closure show indirect changes: %s', (_what, tool, name) => {
  expect(changedVariable(tool, new Set(), variablesAround(tool))).toBe(name);
  expect(changedVariable(tool, new Set([name]), variablesAround(tool))).toBeUndefined();
});
