import { beforeEach, expect, test } from '@jest/globals';
import { Mailboxes } from '../../../../../src/core/shard/mailboxes.ts';
import { orderOf, TaskTable } from '../../../../../src/core/shard/task-table.ts';
import { MailboxTraffic } from '../../../../../src/broker/queries/mailboxes/traffic.ts';
import { SeededRandom } from '../../../../support/random.ts';

const HEARTBEAT_MS = 500;

let shard: {
  state: { tasks: TaskTable; mailboxes: Mailboxes; sequence: number; isDirect(slot: number): boolean };
  arrivals: number;
};
let traffic: MailboxTraffic;
let now: number;

beforeEach(() => {
  const [tasks, mailboxes] = [new TaskTable(), new Mailboxes()];
  const isDirect = (slot: number) => mailboxes.name(tasks.mailbox[slot]!).startsWith('reply:');
  shard = { state: { tasks, mailboxes, sequence: 0, isDirect }, arrivals: 0 };
  traffic = new MailboxTraffic();
  now = 0;
});

/** Adds one record with a task for each name, and returns their slots. */
function publish(names: readonly string[]): readonly number[] {
  const { tasks, mailboxes } = shard.state;
  const sequence = ++shard.state.sequence;
  shard.arrivals += names.length;
  return names.map((name, index) => {
    const slot = tasks.allocate(orderOf(sequence, index));
    tasks.mailbox[slot] = mailboxes.acquire(name);
    return slot;
  });
}

/** For so many seconds, publishes 200 tasks before each sample, and finishes them at once. */
function run(seconds: number, nextName: () => string): void {
  for (const end = now + seconds * 1000; now < end;) {
    for (const slot of publish(Array.from({ length: 200 }, nextName))) shard.state.tasks.free(slot);
    traffic.sample(shard, (now += HEARTBEAT_MS));
  }
}

test.each([1, 2, 3])('the busiest mailbox is the one with 40 %% of the arrivals (seed %i)', (seed) => {
  const random = new SeededRandom(seed);
  run(10, () => (random.chance(0.4) ? 'hot' : `agent-${random.below(5)}`));
  expect(traffic.busiest()).toBe('hot');
});

test('a large backlog without new tasks is not the busiest mailbox', () => {
  publish(Array<string>(5000).fill('backlog'));
  traffic.sample(shard, now);
  run(20, () => 'hot');
  expect(traffic.busiest()).toBe('hot');
});

test('no mailbox is the busiest if the arrivals are spread over many', () => {
  const random = new SeededRandom(1);
  run(10, () => `agent-${random.below(100)}`);
  expect(traffic.busiest()).toBeUndefined();
});

test('no mailbox is the busiest in a shard that is new, or has been idle for minutes', () => {
  traffic.sample(shard, now);
  expect(traffic.busiest()).toBeUndefined();
  run(10, () => 'hot');
  traffic.sample(shard, now + 300_000);
  expect(traffic.busiest()).toBeUndefined();
});

test('a sample skips ended tasks whose mailbox no longer exists', () => {
  const { tasks, mailboxes } = shard.state;
  const [slot] = publish(['gone', 'hot']);
  tasks.free(slot!);
  mailboxes.release(mailboxes.find('gone'));
  traffic.sample(shard, now);
  expect(traffic.busiest()).toBe('hot');
});

test('direct results count for the mailboxes of the tasks, also if a sample finds only results', () => {
  const random = new SeededRandom(1);
  for (let round = 0; round < 5; round++) {
    run(1, () => (random.chance(0.5) ? 'type:ocr~3' : 'reply:web#1'));
    run(1, () => 'reply:web#1');
  }
  expect(traffic.shares()).toEqual([{ mailbox: 'type:ocr~3', share: expect.closeTo(1) }]);
});

test.each([
  ['with its tasks', () => {}],
  ['after a sample', () => traffic.sample(shard, now)],
])('a new owner knows the shares although a burst of direct results arrives %s', (_, between) => {
  publish(Array<string>(400).fill('type:ocr~3'));
  shard.arrivals = 0;
  between();
  publish(Array<string>(400).fill('reply:web#1'));
  traffic.sample(shard, now + HEARTBEAT_MS);
  expect(traffic.shares()).toEqual([{ mailbox: 'type:ocr~3', share: expect.closeTo(1) }]);
});
