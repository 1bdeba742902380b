import { expect, test } from '@jest/globals';
import type { Liveness } from '../../../../src/client/connection/silence-watch.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

/** Only the addresses in `answers` answer questions. */
class Cluster extends FakeBroker {
  answers: Record<string, Liveness> = {};
  readonly asked: string[] = [];

  askAbout(_broker: string, address: string, done: (liveness: Liveness) => void) {
    const liveness = this.answers[address];
    this.asked.push(address);
    return this.clock.after(liveness ? 1 : 2000, () => done(liveness ?? 'no answer'));
  }

  serves(address: string, done: (isServing: boolean) => void) {
    return this.askAbout('', address, (liveness) => done(liveness === 'not dead'));
  }

  get dialed(): string[] {
    return this.links.map(({ address }) => address);
  }
}

async function connected(answers: Cluster['answers'], heartbeat: boolean): Promise<Cluster> {
  const cluster = new Cluster();
  await cluster.connected({ address: 'a:1,b:1,c:1' });
  cluster.answers = answers;
  cluster.autoReplies.heartbeat = heartbeat;
  return cluster;
}

test('a session moves to the broker that reports the death of its own, although another one is silent too', async () => {
  const cluster = await connected({ 'c:1': 'dead' }, false);
  await cluster.pass(5000);
  expect(cluster.dialed).toEqual(['a:1', 'c:1']);
});

test('after the death of its broker, a session makes five short attempts and a normal one at the witness', async () => {
  const cluster = await connected({ 'b:1': 'dead' }, false);
  cluster.autoReplies.welcome = false;
  await cluster.pass(12_000);
  expect(cluster.dialed).toEqual(['a:1', ...Array(5 + 1).fill('b:1')]);
  await cluster.pass(3000);
  expect(cluster.dialed.at(-1)).toBe('c:1');
});

test('nobody is asked about a broker that answers heartbeats', async () => {
  const cluster = await connected({ 'b:1': 'dead' }, true);
  await cluster.pass(30_000);
  expect([cluster.asked, cluster.dialed]).toEqual([[], ['a:1']]);
});

test('a slow connection to a live broker gets the whole timeout, and then the next address is dialed', async () => {
  const cluster = await connected({ 'a:1': 'not dead', 'b:1': 'not dead', 'c:1': 'not dead' }, false);
  await cluster.pass(11_900);
  expect([cluster.dialed, cluster.asked.length]).toEqual([['a:1'], 4]);
  await cluster.pass(13_000);
  expect(cluster.dialed).toEqual(['a:1', 'b:1', 'c:1']);
});

test.each([
  ['dead', ['a:1', 'b:1']],
  ['not dead', ['a:1']],
] as const)('if an isolated broker is %s for the others, the session dials %j', async (liveness, dialed) => {
  const cluster = await connected({ 'b:1': liveness }, true);
  cluster.link.send({ cutOff: true });
  await cluster.pass(1000);
  expect(cluster.dialed).toEqual(dialed);
});

test('a redirect that hangs is given up for the configured address that serves', async () => {
  const cluster = await connected({ 'b:1': 'dead', 'c:1': 'not dead' }, true);
  cluster.autoReplies.welcome = false;
  cluster.link.send({ goAway: { draining: true, address: 'a:1' } });
  await cluster.pass(4000);
  expect(cluster.dialed).toEqual(['a:1', 'a:1', 'c:1']);
});

test('a slow redirect gets the whole timeout if no configured address serves', async () => {
  const cluster = await connected({ 'a:1': 'dead' }, true);
  cluster.autoReplies.welcome = false;
  cluster.link.send({ goAway: { draining: true, address: 'pod:1' } });
  await cluster.pass(4900);
  expect([cluster.dialed, cluster.link.destroyed]).toEqual([['a:1', 'pod:1'], false]);
});

test('no configured address is checked after the welcome at a redirect address', async () => {
  const cluster = await connected({ 'a:1': 'not dead' }, true);
  cluster.link.send({ goAway: { draining: true, address: 'pod:1' } });
  await cluster.pass(30_000);
  expect([cluster.asked, cluster.dialed]).toEqual([[], ['a:1', 'pod:1']]);
});

test.each([
  { connectMs: 600_000, attemptMs: 20_000 },
  { connectMs: 40_000, attemptMs: 5_000 },
])(
  'the attempts of a first connection get longer, as far as a limit of $connectMs ms allows',
  async ({ connectMs, attemptMs }) => {
    const broker = new FakeBroker();
    broker.autoReplies.welcome = false;
    void broker
      .client({ connectMs })
      .open()
      .catch(() => {});
    while (broker.links.length < 5) await broker.pass(10);
    await broker.pass(attemptMs - 100);
    expect(broker.links[4]!.destroyed).toBe(false);
    await broker.pass(200);
    expect(broker.links[4]!.destroyed).toBe(true);
  },
);
