import { describe, expect, test } from '@jest/globals';
import { fingerprint } from '../../../../operator/plan/resources/hash.ts';

describe('a fingerprint', () => {
  test('depends on the values, but not on the order of properties', () => {
    expect(fingerprint({ a: 1, b: { c: 2, d: 3 } })).toBe(fingerprint({ b: { d: 3, c: 2 }, a: 1 }));
    expect(fingerprint({ a: [1, 2] })).not.toBe(fingerprint({ a: [2, 1] }));
    expect(fingerprint({ a: undefined })).toBe(fingerprint({}));
    expect(fingerprint({})).toMatch(/^[a-z0-9]{10}$/);
  });
});
