import { describe, expect, test } from '@jest/globals';
import { TextCache } from '../../../../src/wire/codec/text-cache.ts';
import { text } from '../arbitrary.ts';
import fc from '../../../support/fast-check.ts';

describe('TextCache', () => {
  test('get returns the decoded bytes, whether they are cached or not', () => {
    const cache = new TextCache(8);
    fc.assert(
      fc.property(
        fc.array(fc.oneof(text, fc.constantFrom('planner', 'type:ocr', 'ü')), { maxLength: 8 }),
        (texts) => {
          for (const one of texts) {
            const bytes = Buffer.from(`<${one}>`);
            expect(cache.get(bytes, 1, bytes.length - 1)).toBe(one);
          }
        },
      ),
      { numRuns: 500 },
    );
  });

  test('the cache grows to hold its strings', () => {
    const cache = new TextCache(16_384);
    const names = Array.from({ length: 5000 }, (_, index) => Buffer.from(`agent-${index}`));
    const known = (): number => names.filter((name) => cache.find(name, 0, name.length) !== undefined).length;
    for (let times = 0; times < 3; times++) for (const name of names) cache.get(name, 0, name.length);
    expect(known()).toBeGreaterThan(4950);
  });

  test('interned strings stay the same after the cache has grown', () => {
    const cache = new TextCache(16_384);
    const names = Array.from({ length: 5000 }, (_, index) => Buffer.from(`agent-${index}`));
    const first = names.map((name) => cache.get(name, 0, name.length));
    const found = names.filter((name, index) => cache.find(name, 0, name.length) === first[index]);
    expect(found.length).toBeGreaterThan(4000);
    expect(cache.intern('agent-17')).toBe('agent-17');
  });

  test('each string keeps its own marks while it is cached', () => {
    const cache = new TextCache(16_384);
    const [valid, other] = [cache.newMark(), cache.newMark()];
    const names = Array.from({ length: 5000 }, (_, index) => Buffer.from(`agent-${index}`));
    for (const [index, name] of names.entries()) {
      cache.get(name, 0, name.length);
      expect(cache.isMarked(valid)).toBe(false);
      if (index % 2 === 0) cache.mark(valid);
    }
    for (const [index, name] of names.entries()) {
      if (cache.find(name, 0, name.length) === undefined) continue;
      expect(cache.isMarked(valid)).toBe(index % 2 === 0);
      expect(cache.isMarked(other)).toBe(false);
    }
  });

  test('a repeated string keeps its slot and its marks, even if it is not ASCII', () => {
    const cache = new TextCache(2);
    const [ascii, other] = [Buffer.from('planner'), Buffer.from('prüfer')];
    const valid = cache.newMark();
    cache.get(ascii, 0, ascii.length);
    for (let time = 0; time < 3; time++) {
      expect(cache.get(other, 0, other.length)).toBe('prüfer');
      expect(cache.isMarked(valid)).toBe(time > 0);
      cache.mark(valid);
    }
    expect(cache.find(ascii, 0, ascii.length)).toBe('planner');
  });

  test('a string is not found by its Latin-1 bytes', () => {
    const cache = new TextCache(2);
    const latin1 = Buffer.from('ü', 'latin1');
    cache.get(Buffer.from('ü'), 0, 2);
    expect(cache.find(latin1, 0, 1)).toBeUndefined();
  });
});
