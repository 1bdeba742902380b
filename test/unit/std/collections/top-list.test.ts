import { expect, test } from '@jest/globals';
import { TopList } from '../../../../src/std/collections/top-list.ts';
import fc from '../../../support/fast-check.ts';

test('a top list has the first items of the sorted input', () => {
  const ascending = (a: number, b: number): number => a - b;
  fc.assert(
    fc.property(fc.array(fc.nat(50), { size: 'medium' }), fc.integer({ min: 1, max: 20 }), (items, size) => {
      const list = new TopList(size, ascending);
      for (const item of items) list.offer(item);
      expect(list.finish()).toEqual(items.toSorted(ascending).slice(0, size));
    }),
  );
});
