import { describe, expect, test } from '@jest/globals';
import { MemoryInUse } from '../../../src/obs/memory-in-use.ts';
import fc from '../../support/fast-check.ts';

/** The memory of a process with no JavaScript heap. */
function memory(rss: number, external: number) {
  return { rss, heapUsed: 0, heapTotal: 0, external };
}

describe('memory in use', () => {
  test('equals the RSS while the process grows', () => {
    const inUse = new MemoryInUse();
    for (const external of [0, 50, 200])
      expect(inUse.update(memory(100 + external, external))).toBe(100 + external);
  });

  test('falls when tasks complete, although the allocator keeps their memory', () => {
    const inUse = new MemoryInUse();
    inUse.update(memory(100, 0));
    inUse.update(memory(400, 300));
    expect(inUse.update(memory(400, 10))).toBe(110);
    expect(inUse.update(memory(400, 290))).toBe(390);
  });

  test('includes growth outside V8', () => {
    const inUse = new MemoryInUse();
    inUse.update(memory(100, 0));
    inUse.update(memory(400, 300));
    inUse.update(memory(400, 0));
    expect(inUse.update(memory(550, 0))).toBe(250);
    expect(inUse.update(memory(550, 300))).toBe(550);
  });

  test('is at most the RSS, and at least the resident memory that V8 accounts for', () => {
    const steps = fc.array(fc.tuple(fc.nat(1000), fc.nat(1000)), { minLength: 1 });
    fc.assert(
      fc.property(steps, (samples) => {
        const inUse = new MemoryInUse();
        for (const [beside, external] of samples) {
          const rss = beside + external;
          const used = inUse.update(memory(rss, external));
          expect(used).toBeLessThanOrEqual(rss);
          expect(used).toBeGreaterThanOrEqual(external);
        }
      }),
    );
  });
});
