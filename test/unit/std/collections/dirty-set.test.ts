import { describe, expect, test } from '@jest/globals';
import { DirtySet } from '../../../../src/std/collections/dirty-set.ts';

function drained(set: DirtySet, visit: (id: number) => void = () => {}): number[] {
  const ids: number[] = [];
  set.drain((id) => {
    ids.push(id);
    visit(id);
  });
  return ids;
}

describe('DirtySet', () => {
  test('each id, however large, is visited once, in the order of its first addition', () => {
    const set = new DirtySet();
    for (const id of [7, 100_000, 7, 0, 100_000, 64]) set.add(id);
    expect(drained(set)).toEqual([7, 100_000, 0, 64]);
    expect(drained(set)).toEqual([]);
  });

  test('a drain includes ids that are added during it, even if they were visited already', () => {
    const set = new DirtySet();
    set.add(1);
    const added = [2, 1];
    expect(drained(set, () => added.splice(0).forEach((id) => set.add(id)))).toEqual([1, 2, 1]);
  });
});
