import { expect, test } from '@jest/globals';
import type { RelayedProgress } from '../../../../src/broker/rpc/progress-relay.ts';
import { ProgressRelay } from '../../../../src/broker/rpc/progress-relay.ts';
import { Router } from '../../../../src/broker/rpc/router.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { FakeCluster } from '../../../support/fixtures/peers.ts';

class FakeRecipient {
  readonly received: string[] = [];
  listening = true;
  readonly id: string;

  constructor(id: string) {
    this.id = id;
  }

  receive({ audience, origin, progress }: RelayedProgress): void {
    this.received.push(`${audience} ${origin} ${progress.taskId} ${progress.percent}`);
  }
}

function threeBrokers() {
  const clock = new VirtualClock();
  const network = new FakeCluster(clock);
  const recipients = ['a', 'b', 'c'].map((id) => new FakeRecipient(id));
  const relays = recipients.map((recipient) => {
    const peers = network.add(recipient.id);
    const shards = { count: 1, owner: () => undefined };
    return new ProgressRelay(new Router({ cluster: peers.cluster, peers, clock, shards }), recipient);
  });
  const [, b, c] = recipients as [FakeRecipient, FakeRecipient, FakeRecipient];
  const post = (taskId: string, percent: number, everywhere = false): void =>
    relays[0]!.publish(
      { origin: '', audience: 'requester', progress: { to: 'm', taskId, percent } },
      { everywhere, broker: undefined },
    );
  return { clock, hood: network, posts: relays, b, c, post };
}

test('while a batch is in flight, the next one collects only the latest progress of each task', () => {
  const { clock, hood: network, b, post } = threeBrokers();
  network.neighbours.get('c')!.live = false;
  post('x', 1);
  clock.tick();
  for (let percent = 2; percent < 50; percent++) {
    post('x', percent);
    post('y', percent);
  }
  clock.run();
  expect(b.received).toEqual(['requester  x 1', 'requester  x 49', 'requester  y 49']);
  expect(network.neighbours.get('b')!.calls).toHaveLength(2);
});

test('a broker without listeners is skipped for a second, or until it announces one', () => {
  const { clock, posts: relays, b, c, post } = threeBrokers();
  b.listening = false;
  c.listening = false;
  post('x', 1);
  clock.advance(10);
  post('x', 2);
  clock.advance(10);
  expect([b.received.length, c.received.length]).toEqual([1, 1]);
  post('x', 3, true);
  clock.advance(10);
  expect([b.received.length, c.received.length]).toEqual([2, 2]);
  c.listening = true;
  relays[2]!.announce();
  clock.advance(10);
  post('x', 4);
  clock.advance(10);
  expect([b.received.length, c.received.length]).toEqual([2, 3]);
  clock.advance(1000);
  post('x', 5);
  clock.advance(10);
  expect([b.received.length, c.received.length]).toEqual([3, 4]);
});
