import { expect, test } from '@jest/globals';
import type { TaskInput } from '../../../src/client/index.ts';
import type { KeysFixture } from './fixture.ts';
import { backlog } from './test-mailbox.ts';

/** Tests the order in which fairness keys get deliveries. */
export function testFairTurns(fixture: KeysFixture): void {
  /** Queues the tasks, and returns their ids in the order in which a worker with one slot gets them. */
  async function deliveryOrder(tasks: readonly TaskInput[]): Promise<string[]> {
    const box = await fixture.mailbox();
    await box.publish(...tasks);
    await box.work('worker', { window: 1 });
    return box.finishNext(tasks.length);
  }

  test('keys take turns, and the tasks of each key keep their order', async () => {
    const order = await deliveryOrder([...backlog('a', 4), ...backlog('b', 3), ...backlog('c', 1)]);
    expect(order.join(' ')).toBe('a1 b1 c1 a2 b2 a3 b3 a4');
  });

  test('the tasks without a key take turns as one more key', async () => {
    const order = await deliveryOrder([...backlog('a', 3), ...backlog('n', 3, { fairnessKey: undefined })]);
    expect(['a1 n1 a2 n2 a3 n3', 'n1 a1 n2 a2 n3 a3']).toContain(order.join(' '));
  });

  test('a key gets as many deliveries per turn as its weight', async () => {
    const order = await deliveryOrder([...backlog('a', 7, { fairnessWeight: 3 }), ...backlog('b', 4)]);
    expect(order.join(' ')).toBe('a1 a2 a3 b1 a4 a5 a6 b2 a7 b3 b4');
  });

  test('a higher priority goes first, and keys take turns within it', async () => {
    const high = { priority: 'high' } as const;
    const order = await deliveryOrder([
      ...backlog('a', 2),
      ...backlog('b', 2, high),
      ...backlog('c', 2, high),
    ]);
    expect(order.join(' ')).toBe('b1 c1 b2 c2 a1 a2');
  });

  test('a key gets no extra turns by using several types', async () => {
    const typed = backlog('a', 4).map((task, index) => ({ ...task, type: `type-${index}` }));
    const order = await deliveryOrder([...typed, ...backlog('b', 4)]);
    expect(order.map((id) => id[0]).join('')).toBe('abababab');
  });

  test('the only task of a new key does not wait for the backlog of another', async () => {
    const box = await fixture.mailbox();
    await box.requester.publishBatch(backlog('a', 200, { to: box.name }));
    await box.work('worker', { window: 1 });
    const first = await box.started('a1');
    await box.publish(...backlog('b', 1));
    first.finish();
    expect(await box.finishNext(2)).toContain('b1');
  });

  test('a fairness key whose tasks wait for their serial key leaves its turns to the others', async () => {
    const box = await fixture.mailbox();
    await box.publish(...backlog('a', 3, { serialKey: 'ada' }), ...backlog('b', 3));
    await box.work('worker', { window: 2 });
    const first = await box.started('a1');
    expect(await box.finishNext(3)).toEqual(['b1', 'b2', 'b3']);
    first.finish();
    await box.expectSerial('a2', 'a3');
  });
}
