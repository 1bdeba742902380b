import { describe, expect, test } from '@jest/globals';
import { BoundedCache } from '../../../../src/std/collections/bounded-cache.ts';
import fc from '../../../support/fast-check.ts';

describe('BoundedCache', () => {
  test('the cache keeps the most recent keys, and at most twice its capacity', () => {
    const keys = fc.array(fc.integer({ min: 0, max: 30 }), { maxLength: 100 });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 10 }), keys, (capacity, inserted) => {
        const recent = new BoundedCache<number>(capacity);
        inserted.forEach((key, index) => recent.set(key, index));
        const distinct = [...new Set(inserted.toReversed())];
        for (const key of distinct.slice(0, capacity))
          expect(recent.get(key)).toBe(inserted.lastIndexOf(key));
        const held = distinct.filter((key) => recent.get(key) !== undefined);
        expect(held.length).toBeLessThanOrEqual(2 * capacity);
      }),
    );
  });

  test('the cache keeps fewer heavy values, each counted with its latest weight', () => {
    const recent = new BoundedCache<number>(10, (weight) => weight);
    recent.set('a', 9);
    recent.set('a', 1);
    for (const key of ['b', 'c']) recent.set(key, 4);
    expect(recent.get('a')).toBe(1);
    for (const key of ['d', 'e', 'f']) recent.set(key, 4);
    expect([...'abcdef'].map((key) => recent.get(key))).toEqual([1, 4, 4, 4, 4, 4]);
    recent.set('g', 10);
    expect([...'abcdefg'].map((key) => recent.get(key))).toEqual([...Array<undefined>(4), 4, 4, 10]);
  });

  test('a deleted key is removed from both generations', () => {
    const recent = new BoundedCache<string>(2);
    for (const key of ['a', 'b', 'c']) recent.set(key, key);
    recent.delete('a');
    recent.delete('c');
    expect(['a', 'b', 'c'].map((key) => recent.get(key))).toEqual([undefined, 'b', undefined]);
  });
});
