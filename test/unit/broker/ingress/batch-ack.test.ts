import { describe, expect, test } from '@jest/globals';
import { type Refused, BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { HubError } from '../../../../src/std/errors.ts';

function createAck(count: number): { ack: BatchAck; settled: (readonly Refused[])[] } {
  const settled: (readonly Refused[])[] = [];
  return { ack: new BatchAck(count, ({ refused }) => settled.push(refused)), settled };
}

describe('BatchAck', () => {
  test('a batch is settled once, when all outcomes have arrived', () => {
    const { ack, settled } = createAck(4);
    const error = new HubError('exhausted', 'full');
    ack.done(2);
    ack.refuse(3, error);
    expect(settled).toEqual([]);
    ack.done(1);
    expect(settled).toEqual([[{ index: 3, error }]]);
  });

  test('an empty batch is settled at once', () => {
    expect(createAck(0).settled).toEqual([[]]);
  });
});
