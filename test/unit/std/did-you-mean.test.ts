import { describe, expect, test } from '@jest/globals';
import { closest } from '../../../src/std/did-you-mean.ts';

describe('closest', () => {
  const words = ['grpc.port', 'grpc.host', 'data.dir', 'data.sync'];

  test.each([
    ['grpc.prot', 'grpc.port'],
    ['grpcport', 'grpc.port'],
    ['DATA_DIR', 'data.dir'],
    ['data.syn', 'data.sync'],
    ['ghost', undefined],
    ['', undefined],
    ['x'.repeat(10_000), undefined],
  ])('the suggestion for %j is %j', (word, expected) => {
    expect(closest(word, words)).toBe(expected);
  });
});
