// For inner loops, where expect() would take most of the time.
import { equal } from 'node:assert/strict';
import { describe, expect, test } from '@jest/globals';
import { Dedup, NOT_LIVE } from '../../../../src/core/shard/dedup.ts';
import { hash128 } from '../../../../src/std/hash/murmur3.ts';
import fc from '../../../support/fast-check.ts';

type Id = readonly [number, number, number, number];

/** These ids share their lowest bits, so that many of them collide in the hash table. */
const id = (number: number): Id => [0, 0, 0xffffffff, Math.imul(number, 32)];
const known = (dedup: Dedup, number: number): boolean => dedup.find(...id(number)) >= 0;

/** Admits a new id and makes it live, as `ShardState.enqueue` does. */
function accept(dedup: Dedup, words: Id, slot: number): number {
  const entry = dedup.admit(...words);
  dedup.move(entry, slot);
  return entry;
}

/** The size of all typed arrays. */
function bytesOf(dedup: Dedup): number {
  const arrays = Object.values(dedup).filter((field) => ArrayBuffer.isView(field));
  return arrays.reduce((sum, { byteLength }) => sum + byteLength, 0);
}

describe('Dedup', () => {
  test('the last `capacity` accepted ids are known', () => {
    const dedup = new Dedup(3);
    for (let number = 1; number <= 5; number++) dedup.finish(accept(dedup, id(number), number), number);
    expect([1, 2, 3, 4, 5].map((number) => known(dedup, number))).toEqual([false, false, true, true, true]);
    expect(dedup.size).toBe(3);
    expect(dedup.outcome(dedup.find(...id(4)))).toBe(4);
  });

  test('a live id is known, however old it is', () => {
    const dedup = new Dedup(2);
    const first = accept(dedup, id(1), 11);
    for (let number = 2; number <= 9; number++) dedup.finish(accept(dedup, id(number), number), 1);
    expect(dedup.find(...id(1))).toBe(first);
    expect(dedup.slot(first)).toBe(11);

    dedup.finish(first, 1);
    expect(known(dedup, 1)).toBe(false);
    expect(dedup.size).toBe(2);
  });

  test('a finished id has its outcome and no slot', () => {
    const dedup = new Dedup();
    const entry = accept(dedup, id(1), 7);
    expect([dedup.slot(entry), dedup.outcome(entry)]).toEqual([7, 0]);
    dedup.move(entry, 8);
    expect(dedup.slot(entry)).toBe(8);
    dedup.finish(entry, 255);
    expect([dedup.slot(entry), dedup.outcome(entry)]).toEqual([NOT_LIVE, 255]);
  });

  test('admitting a known id changes nothing', () => {
    const dedup = new Dedup(2);
    const first = dedup.admit(...id(1));
    dedup.move(first, 11);
    for (let number = 2; number <= 3; number++) dedup.finish(accept(dedup, id(number), number), 1);
    expect([1, 2].map((number) => dedup.admit(...id(number)))).toEqual([-1, -1]);
    expect(dedup.slot(first)).toBe(11);
    dedup.finish(first, 4);
    expect([1, 2, 3].map((number) => known(dedup, number))).toEqual([false, true, true]);
  });

  test('an adopted id is known while it is live, and does not enter the ring', () => {
    const dedup = new Dedup(1);
    dedup.finish(accept(dedup, id(1), 1), 9);
    const copied = dedup.adopt(...id(2), 2);
    expect(known(dedup, 1)).toBe(true);
    dedup.finish(copied, 9);
    expect(known(dedup, 2)).toBe(false);
  });

  test('adopting a known id gives it a slot and keeps its position in the ring', () => {
    const dedup = new Dedup(2);
    const entry = accept(dedup, id(1), 1);
    accept(dedup, id(2), 2);
    dedup.finish(entry, 5);
    expect(dedup.adopt(...id(1), 3)).toBe(entry);
    expect(dedup.slot(entry)).toBe(3);
    dedup.finish(entry, 6);
    expect([dedup.slot(entry), dedup.outcome(entry)]).toEqual([NOT_LIVE, 6]);
    expect(known(dedup, 1)).toBe(true);
    accept(dedup, id(3), 3);
    expect(known(dedup, 1)).toBe(false);
  });

  test('the mark of an erased task keeps its outcome, survives an export, and ends with the next outcome', () => {
    const [dedup, copy] = [new Dedup(10), new Dedup(10)];
    const [ended, live, moved] = [accept(dedup, id(1), 1), accept(dedup, id(2), 2), accept(dedup, id(3), 3)];
    dedup.finish(ended, 1);
    dedup.finish(moved, 255);
    for (const entry of [ended, ended, live, moved]) dedup.markErased(entry);
    copy.importRing(dedup.exportRing());
    const entries = [1, 2, 3].map((number) => copy.find(...id(number)));
    expect(entries.map((entry) => `${copy.outcome(entry)} ${copy.isErased(entry)}`)).toEqual([
      '1 true',
      '0 false',
      '255 false',
    ]);
    dedup.finish(ended, 2);
    expect(dedup.isErased(ended)).toBe(false);
  });

  test('detaching an id keeps its previous outcome', () => {
    const dedup = new Dedup(2);
    const entry = accept(dedup, id(1), 1);
    dedup.finish(entry, 5);
    dedup.adopt(...id(1), 2);
    dedup.detach(entry);
    expect([dedup.slot(entry), dedup.outcome(entry)]).toEqual([NOT_LIVE, 5]);

    dedup.detach(dedup.adopt(...id(2), 3));
    expect(known(dedup, 2)).toBe(false);
  });

  test('ids that differ in any one word are distinct', () => {
    const dedup = new Dedup();
    const ids: Id[] = [
      [1, 0, 0, 0],
      [0, 1, 0, 0],
      [0, 0, 1, 0],
      [0, 0, 0, 1],
      [0, 0, 0, 0],
    ];
    const entries = ids.map((words, slot) => accept(dedup, words, slot));
    expect(new Set(entries).size).toBe(5);
    expect(ids.map((words) => dedup.slot(dedup.find(...words)))).toEqual([0, 1, 2, 3, 4]);
  });

  test('a large ring keeps its eviction order across export and import', () => {
    const dedup = new Dedup(1000);
    const out = new Uint32Array(4);
    const name = (number: number): Id => {
      const bytes = new TextEncoder().encode(`task-${number}`);
      hash128(bytes, 0, bytes.length, 0, out);
      return [out[0]!, out[1]!, out[2]!, out[3]!];
    };
    for (let number = 0; number < 2500; number++) {
      dedup.finish(accept(dedup, name(number), number), number % 256);
    }
    const copy = new Dedup(1000);
    copy.importRing(dedup.exportRing());
    accept(copy, name(2500), 1);
    const numbers = Array.from({ length: 2501 }, (_, number) => number);
    const remembered = numbers.filter((number) => copy.find(...name(number)) >= 0);
    expect(remembered).toEqual(numbers.slice(1501));
    expect(copy.outcome(copy.find(...name(2000)))).toBe(2000 % 256);
  });

  test('an import keeps live ids, and evicts those that only the former ring held', () => {
    const source = new Dedup(4);
    source.finish(accept(source, id(1), 1), 3);
    source.finish(accept(source, id(2), 2), 4);

    const dedup = new Dedup(4);
    const live = accept(dedup, id(2), 22);
    dedup.finish(accept(dedup, id(8), 8), 1);
    const alsoLive = accept(dedup, id(9), 9);
    dedup.importRing(source.exportRing());

    expect([1, 2, 8, 9].map((number) => known(dedup, number))).toEqual([true, true, false, true]);
    expect(dedup.find(...id(2))).toBe(live);
    expect([dedup.slot(live), dedup.outcome(live)]).toEqual([22, 4]);
    expect([dedup.slot(alsoLive), dedup.outcome(dedup.find(...id(1)))]).toEqual([9, 3]);
    dedup.finish(alsoLive, 1);
    expect(known(dedup, 9)).toBe(false);
  });

  test('an import beyond the capacity keeps the newest ids', () => {
    const source = new Dedup(5);
    for (let number = 1; number <= 5; number++) accept(source, id(number), number);
    const dedup = new Dedup(2);
    dedup.importRing(source.exportRing());
    expect([3, 4, 5].map((number) => known(dedup, number))).toEqual([false, true, true]);
  });

  test('a malformed ring is refused and changes nothing', () => {
    const dedup = new Dedup();
    accept(dedup, id(1), 1);
    expect(() => dedup.importRing(new Uint8Array(18))).toThrow(expect.objectContaining({ code: 'corrupt' }));
    expect(known(dedup, 1)).toBe(true);
  });

  test('a ring can be imported from any offset in a buffer', () => {
    const source = new Dedup();
    source.finish(accept(source, id(7), 1), 2);
    const ring = source.exportRing();
    const buffer = new Uint8Array(ring.length + 5);
    buffer.set(ring, 3);
    const dedup = new Dedup();
    dedup.importRing(buffer.subarray(3, 3 + ring.length));
    expect(dedup.outcome(dedup.find(...id(7)))).toBe(2);
  });

  test('an id takes at most 60 bytes, and turnover leaks no memory', () => {
    const dedup = new Dedup(20_000);
    for (let number = 0; number < 20_000; number++) {
      dedup.finish(accept(dedup, id(number), number), 1);
      if (number > 1000 && bytesOf(dedup) > 60 * dedup.size) throw new Error(`too large at ${number}`);
    }
    const full = bytesOf(dedup);
    expect(full).toBeGreaterThan(16 * dedup.size);
    for (let number = 0; number < 100_000; number++) {
      dedup.finish(accept(dedup, id(number + 20_000), 1), 1);
    }
    expect(dedup.size).toBe(20_000);
    expect(bytesOf(dedup)).toBeLessThan(full * 1.3);
  });

  test('the entries of evicted ids are reused', () => {
    const dedup = new Dedup(1);
    const wave = () => Array.from({ length: 10_000 }, (_, number) => dedup.adopt(...id(number), number));
    wave().forEach((entry) => dedup.detach(entry));
    const full = bytesOf(dedup);
    wave().forEach((entry) => dedup.detach(entry));
    expect([dedup.size, bytesOf(dedup)]).toEqual([0, full]);
  });

  test.each([0, -1, 1.5, NaN])('a capacity of %d is refused', (capacity) => {
    expect(() => new Dedup(capacity)).toThrow(
      expect.objectContaining({ code: 'invalid', field: 'capacity' }),
    );
  });
});

/** A naive reference implementation. */
class Model {
  readonly live = new Map<number, number>();
  readonly outcomes = new Map<number, number>();
  ring: number[] = [];
  readonly capacity: number;

  constructor(capacity: number) {
    this.capacity = capacity;
  }

  known(number: number): boolean {
    return this.live.has(number) || this.ring.includes(number);
  }

  accept(number: number, slot: number): void {
    this.live.set(number, slot);
    this.ring.push(number);
    this.ring = this.ring.slice(-this.capacity);
  }

  /** Ends a live id, with or without an outcome. */
  end(number: number, outcome?: number): void {
    this.live.delete(number);
    if (outcome !== undefined) this.outcomes.set(number, outcome);
  }

  forgetOutcomes(): void {
    for (const number of this.outcomes.keys()) if (!this.known(number)) this.outcomes.delete(number);
  }
}

describe('Dedup under random operations', () => {
  const operation = fc.record({
    act: fc.constantFrom(
      'accept',
      'accept',
      'accept',
      'finish',
      'finish',
      'detach',
      'adopt',
      'move',
      'reload',
    ),
    number: fc.nat(60),
    // The other outcomes are those with the mark of an erased task.
    value: fc.oneof(fc.nat(63), fc.integer({ min: 128, max: 255 })),
  });

  test('the known ids match a reference model, and their entries never change', () => {
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 40 }),
        fc.array(operation, { maxLength: 300, size: 'max' }),
        (capacity, operations) => {
          const dedup = new Dedup(capacity);
          const model = new Model(capacity);
          const entries = new Map<number, number>();
          for (const { act, number, value } of operations) {
            const live = model.live.has(number);
            if (act === 'accept' && model.known(number)) {
              equal(dedup.admit(...id(number)), -1);
            } else if (act === 'accept') {
              entries.set(number, accept(dedup, id(number), value));
              model.accept(number, value);
            } else if (act === 'adopt') {
              entries.set(number, dedup.adopt(...id(number), value));
              model.live.set(number, value);
            } else if (act === 'finish' && live) {
              dedup.finish(entries.get(number)!, value);
              model.end(number, value);
            } else if (act === 'detach' && live) {
              dedup.detach(entries.get(number)!);
              model.end(number);
            } else if (act === 'move' && live) {
              dedup.move(entries.get(number)!, value);
              model.live.set(number, value);
            } else if (act === 'reload') {
              const ring = dedup.exportRing();
              dedup.importRing(ring);
              expect(dedup.exportRing()).toEqual(ring);
            }
            model.forgetOutcomes();
            for (let other = 0; other <= 60; other++) {
              const entry = dedup.find(...id(other));
              equal(entry >= 0, model.known(other));
              if (entry < 0) continue;
              const slot = model.live.get(other);
              if (slot !== undefined) equal(entry, entries.get(other));
              equal(dedup.slot(entry), slot ?? NOT_LIVE);
              equal(dedup.outcome(entry), model.outcomes.get(other) ?? 0);
            }
          }
          equal(dedup.size, new Set([...model.live.keys(), ...model.ring]).size);
        },
      ),
      { numRuns: 150 },
    );
  });

  test('ids and entries stay correct over thousands of evictions', () => {
    const dedup = new Dedup(2000);
    const entries: number[] = [];
    const check = (accepted: number) => {
      for (let number = 0; number < accepted; number++) {
        const expected = number % 3 === 0 || number >= accepted - 2000;
        const entry = dedup.find(...id(number));
        if (expected !== entry >= 0) throw new Error(`${number} is known wrongly`);
        if (expected && entry !== entries[number]) throw new Error(`${number} has moved`);
      }
    };
    for (let number = 0; number < 5000; number++) {
      entries[number] = accept(dedup, id(number), number);
      if (number % 3 !== 0) dedup.finish(entries[number]!, 1);
      if (number % 100 === 0) check(number + 1);
    }
    expect(dedup.size).toBe(2000 + 1000);
  });
});
