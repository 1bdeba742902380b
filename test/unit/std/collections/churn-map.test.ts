import { execFileSync } from 'node:child_process';
import { expect, test } from '@jest/globals';
import { ChurnMap } from '../../../../src/std/collections/churn-map.ts';
import fc from '../../../support/fast-check.ts';

type Either = Map<number, number> | ChurnMap<number, number>;

/** Adds and deletes enough entries to make the others move to a new Map. */
function churn(map: Either): void {
  for (let count = 0; count < 200; count++) {
    map.set(-1, count);
    map.delete(-1);
  }
}

test('a ChurnMap behaves like a Map, even if it changes during iteration', () => {
  const key = fc.nat(9);
  const change = fc.oneof(
    key.map((one) => (map: Either) => void map.set(one, map.size)),
    key.map((one) => (map: Either) => map.delete(one)),
    key.map((one) => (map: Either) => [map.has(one), map.get(one)]),
    fc.constantFrom(churn, (map: Either) => map.clear()),
  );
  const iteration = fc.array(fc.array(change, { maxLength: 3 })).map((turns) => (map: Either) => {
    const seen: unknown[] = [];
    let turn = 0;
    for (const entry of map) {
      const changes = turns[turn++];
      if (!changes) break;
      seen.push(entry, ...changes.map((each) => each(map)));
    }
    return seen;
  });
  fc.assert(
    fc.property(fc.array(fc.oneof(change, change, iteration), { size: 'medium' }), (steps) => {
      const run = (map: Either): unknown[] =>
        steps.map((step) => [step(map), [...map.keys()], [...map.values()]]);
      expect(run(new ChurnMap())).toEqual(run(new Map()));
    }),
    { numRuns: 500 },
  );
});

/**
 * How many of 100 MB that have passed through an old map, `size` entries at a time, survive the collections of the young
 * generation. `entry` is the arguments of `set`, given `number` and `large`.
 */
function survivingMegabytes(size: number, entry: string): number {
  const script = `
    import { ChurnMap } from '${new URL('../../../../src/std/collections/churn-map.ts', import.meta.url).href}';
    const map = new ChurnMap();
    map.set(-1, undefined);
    const [first] = map.keys();
    gc();
    const before = process.memoryUsage().heapUsed;
    const keys = [];
    for (let number = 0; number < 10_000; number++) {
      const large = new Array(1250).fill(0.5);
      const [key, value] = [${entry}];
      map.set(key, value);
      if (keys.push(key) > ${size}) map.delete(keys.shift());
    }
    gc({ type: 'minor' });
    gc({ type: 'minor' });
    console.log((process.memoryUsage().heapUsed - before) / 1e6, map.has(first));`;
  const flags = ['--expose-gc', '--initial-old-space-size=512', '--no-allocation-site-pretenuring'];
  return parseFloat(
    execFileSync(process.execPath, [...flags, '--input-type=module', '-e', script]).toString(),
  );
}

test.each([
  ['keys', 10, 'large, number'],
  ['values', 200, 'number, large'],
])('large %s that pass through a ChurnMap of %i entries are not promoted', (_what, size, entry) => {
  expect(survivingMegabytes(size, entry)).toBeLessThan(10);
});
