import { create } from '@bufbuild/protobuf';
import { beforeEach, expect, test } from '@jest/globals';
import type { WatchBuffer } from '../../../../../src/broker/owner/streams/watch-buffer.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import type { WatchTasksResponse } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState, WatchTasksRequestSchema } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { PoolsFixture } from '../../../../support/fixtures/pools-fixture.ts';

let pools: PoolsFixture;
const watchBuffer = (): WatchBuffer => pools.owners[pools.gatewayMap.shardOf('planner')]!.streams.watchBuffer;
const read = (after = '', types: string[] = [], mailbox = 'planner'): WatchTasksResponse =>
  watchBuffer().read(create(WatchTasksRequestSchema, { mailbox, types, after }));
const ids = ({ events }: WatchTasksResponse): string[] => events.map(({ id }) => id);

beforeEach(() => {
  pools = new PoolsFixture();
});

test('a read returns the events since its cursor, and nothing from before the first read', () => {
  pools.publish({ id: 'before' });
  const first = read();
  expect(first).toMatchObject({ events: [], incomplete: false });
  pools.publish({ id: 'a', type: 'x' }, { id: 'b' }, { id: 'other', to: 'worker' });
  const second = read(first.next);
  expect(ids(second)).toEqual(['a', 'b']);
  pools.complete('a');
  expect(read(second.next).events).toMatchObject([{ id: 'a', state: TaskState.SUCCEEDED, executor: 'ann' }]);
  expect(ids(read(first.next, ['x']))).toEqual(['a', 'a']);
  expect(read(read(second.next).next)).toMatchObject({ events: [], incomplete: false });
});

test('recording stops ten seconds after the last read, and a later read is marked incomplete', () => {
  const first = read();
  pools.clock.advance(9_000);
  watchBuffer().prune();
  pools.publish({ id: 'a' });
  const second = read(first.next);
  expect(ids(second)).toEqual(['a']);
  pools.clock.advance(11_000);
  // Another mailbox is still watched.
  read('', [], 'worker');
  watchBuffer().prune();
  pools.publish({ id: 'b' });
  expect(read(second.next)).toMatchObject({ events: [], incomplete: true });
});

test('a read is marked incomplete after a takeover', () => {
  const { next } = read();
  pools.start(pools.gatewayMap.shardOf('planner'));
  const answer = read(next);
  expect(answer).toMatchObject({ events: [], incomplete: true });
  pools.publish({ id: 'a' });
  expect(read(answer.next)).toMatchObject({ events: [{ id: 'a' }], incomplete: false });
});

test('at most 2000 events are recorded per second', () => {
  const { next } = read();
  const publish = (name: string): void => {
    for (let batch = 0; batch < 3; batch++)
      pools.publish(...Array.from({ length: 1000 }, (_, index) => ({ id: `${name}-${batch}-${index}` })));
  };
  publish('first');
  const first = read(next);
  expect(first.incomplete).toBe(true);
  expect(ids(first)).toHaveLength(2000);
  pools.clock.advance(1000);
  pools.publish({ id: 'later' });
  expect(read(first.next)).toMatchObject({ events: [{ id: 'later' }], incomplete: false });
});

test("a flood in one namespace neither displaces the events of another, nor shows in that one's cursor", () => {
  const quiet = qualified('acme', 'planner');
  const { next } = read('', [], quiet);
  const flooded = read();
  for (let batch = 0; batch < 3; batch++)
    pools.publish(...Array.from({ length: 1000 }, (_, index) => ({ id: `${batch}-${index}` })));
  expect(read(flooded.next).incomplete).toBe(true);
  expect(read(next, [], quiet)).toMatchObject({ next, incomplete: false });
});

test('the buffer keeps the latest events of large tasks within its size limit', () => {
  const { next } = read();
  const payload = 'x'.repeat(900);
  for (let batch = 0; batch < 4; batch++)
    pools.publish(...Array.from({ length: 1000 }, (_, index) => ({ id: `${batch}-${index}`, payload })));
  const { events, incomplete } = read(next);
  expect(incomplete).toBe(true);
  expect(events.length).toBeGreaterThan(1000);
  expect(events.at(-1)!.id).toBe('3-999');
});
