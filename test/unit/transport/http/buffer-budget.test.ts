import { expect, test } from '@jest/globals';
import { BufferBudget } from '../../../../src/transport/http/api/buffer-budget.ts';

function reservations() {
  const budget = new BufferBudget(100_000);
  const closing = new AbortController();
  return {
    closing,
    first: budget.reserve(closing.signal),
    second: budget.reserve(new AbortController().signal),
  };
}

test('buffers share the budget, and a refused one is not charged', () => {
  const { first, second } = reservations();
  first.resize(60_000);
  expect(() => second.resize(40_001)).toThrow('http.apiMaxBufferBytes');
  expect(() => first.resize(100_000)).not.toThrow();
});

test('a single buffer may exceed the budget, and small buffers are never refused', () => {
  const { first, second } = reservations();
  expect(() => first.resize(500_000)).not.toThrow();
  expect(() => second.resize(16_384)).not.toThrow();
  expect(() => second.resize(16_385)).toThrow('http.apiMaxBufferBytes');
});

test('an exchange that has closed holds nothing, even if its handler resizes its buffer later', () => {
  const { closing, first, second } = reservations();
  first.resize(100_000);
  closing.abort();
  expect(() => second.resize(50_000)).not.toThrow();
  first.resize(50_000);
  expect(() => second.resize(100_000)).not.toThrow();
});
