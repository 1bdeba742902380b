import { describe, expect, test } from '@jest/globals';
import type { WaitingTask } from '../../../../../src/broker/queries/trees/wait-chain.ts';
import { findWaitChain } from '../../../../../src/broker/queries/trees/wait-chain.ts';
import { WaitCause } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';

const { WORK, NO_WORKER, SUBTASKS, SERIAL_KEY } = WaitCause;

/** For each unfinished task: its children, the task that has its key, or its cause. The first letter is its mailbox. */
type Waits = Readonly<Record<string, readonly string[] | string | WaitCause>>;

async function search(waits: Waits, start: string, maxLookups?: number) {
  const taskOf = (id: string): WaitingTask | undefined => {
    const wait = waits[id];
    if (wait === undefined) return undefined;
    const cause = typeof wait === 'number' ? wait : typeof wait === 'string' ? SERIAL_KEY : SUBTASKS;
    return { mailbox: id[0]!, id, cause, blockedBy: typeof wait === 'string' ? wait : '' };
  };
  let lookups = 0;
  const graph = {
    children: ({ id }: WaitingTask) =>
      Promise.resolve((waits[id] as string[]).map((child) => ({ mailbox: child[0]!, id: child }))),
    find: ({ id }: { id: string }) => {
      lookups++;
      return Promise.resolve(taskOf(id));
    },
  };
  const { chain, cycle } = await findWaitChain(taskOf(start)!, graph, maxLookups);
  return { chain: chain.map(({ id }) => id).join(' '), cycle, lookups };
}

describe('findWaitChain', () => {
  test.each<[string, Waits, string, boolean]>([
    ['a task that is running', { a: WORK }, '', false],
    ['a key whose holder is running', { a: 'a2', a2: WORK }, '', false],
    ['a key that an aborted handler has', { a: '' }, '', false],
    ['children that have ended', { a: ['b'] }, '', false],
    ['a grandchild', { a: ['b'], b: ['c'], c: NO_WORKER }, 'b c', false],
    ['running children', { a: ['b', 'c'], b: WORK, c: WORK }, 'b', false],
    ['a running and a queued child', { a: ['b', 'c'], b: WORK, c: NO_WORKER }, 'c', false],
    ['a child that is about to continue', { a: ['b', 'c'], b: [], c: WORK }, 'c', false],
    ['a key whose holder waits for a child', { a: 'a2', a2: ['b'], b: WORK }, 'a2 b', false],
    ['a child that waits for a key', { a: ['b'], b: 'b2', b2: WORK }, 'b b2', false],
    ['two children that wait for one holder', { a: ['b', 'b2'], b: 'b3', b2: 'b3', b3: WORK }, 'b b3', false],
    ["a child that needs the task's key", { a: ['b', 'a2'], b: NO_WORKER, a2: 'a' }, 'a2 a', true],
    ["a task that needs its parent's key", { a: 'a0', a0: ['b', 'a'], b: NO_WORKER }, 'a0 a', true],
    ['a cycle further down', { a: ['c', 'b'], c: NO_WORKER, b: ['b2'], b2: 'b' }, 'b b2 b', true],
    ["two trees that need each other's keys", { a: ['b2'], b2: 'b', b: ['a2'], a2: 'a' }, 'b2 b a2 a', true],
  ])('explains %s', async (_title, waits, chain, cycle) => {
    expect(await search(waits, 'a')).toMatchObject({ chain, cycle });
  });

  const many = Array.from({ length: 1000 }, (_, n) => `b${n}`);
  const running = Object.fromEntries(many.map((id) => [id, WORK]));

  test('stops after the given number of lookups', async () => {
    expect(await search({ ...running, a: many }, 'a', 5)).toEqual({ chain: 'b0', cycle: false, lookups: 5 });
  });

  test.each(['a', 'a2'])('finds a cycle from %s behind more children than it may look up', async (start) => {
    expect(await search({ ...running, a: [...many, 'a2'], a2: 'a' }, start, 5)).toMatchObject({
      cycle: true,
      lookups: 1,
    });
  });
});
