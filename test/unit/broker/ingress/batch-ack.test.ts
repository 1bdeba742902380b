import { describe, expect, test } from '@jest/globals';
import { type Refused, BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { HubError } from '../../../../src/std/errors.ts';

function ticketOf(count: number): { ticket: BatchAck; settled: (readonly Refused[])[] } {
  const settled: (readonly Refused[])[] = [];
  return { ticket: new BatchAck(count, ({ refused }) => settled.push(refused)), settled };
}

describe('BatchAck', () => {
  test('a batch is settled once, when all outcomes have arrived', () => {
    const { ticket, settled } = ticketOf(4);
    const error = new HubError('exhausted', 'full');
    ticket.done(2);
    ticket.refuse(3, error);
    expect(settled).toEqual([]);
    ticket.done(1);
    expect(settled).toEqual([[{ index: 3, error }]]);
  });

  test('an empty batch is settled at once', () => {
    expect(ticketOf(0).settled).toEqual([[]]);
  });
});
