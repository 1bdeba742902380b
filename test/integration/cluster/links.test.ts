import { afterEach, expect, test } from '@jest/globals';
import { BusPeers } from '../../../src/cluster/bus-peers.ts';
import type { Link, LinkListener } from '../../../src/cluster/link.ts';
import { Links } from '../../../src/cluster/links.ts';
import { NatsBus } from '../../../src/cluster/nats/bus.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock, systemRandom } from '../../../src/std/system.ts';
import { ByteReader } from '../../../src/wire/codec/bytes.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import type { Proxy } from '../../support/network/proxy.ts';
import { startProxy } from '../../support/network/proxy.ts';

const MIB = 1024 * 1024;

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Sends increasing numbers with padding while its link is ready, and records what it receives on each link. */
class LoadGenerator implements LinkListener {
  readonly perLink: { next: number; bytes: number; inOrder: boolean }[] = [];
  private readonly padding: number;
  link: Link | undefined;
  private sent = 0;
  private stopped = false;

  constructor(padding: number) {
    this.padding = padding;
    ends.push(() => (this.stopped = true));
  }

  opened(link: Link): void {
    this.link = link;
    this.sent = 0;
    this.perLink.push({ next: 1, bytes: 0, inOrder: true });
    this.sendMessages(link);
  }

  received(_link: Link, bytes: Buffer, start: number, end: number): void {
    const life = this.perLink.at(-1)!;
    const reader = new ByteReader(bytes.subarray(start, end));
    while (!reader.done) {
      if (reader.u32() !== life.next++) life.inOrder = false;
      reader.take(reader.u32());
    }
    life.bytes += end - start;
  }

  drained(link: Link): void {
    this.sendMessages(link);
  }

  closed(): void {
    this.link = undefined;
  }

  /** Sends up to a hundred operations per event-loop iteration. */
  private sendMessages(link: Link): void {
    if (this.link !== link || !link.ready || this.stopped) return;
    for (let count = 0; count < 100 && link.ready; count++) {
      link.writer.u32(++this.sent);
      link.writer.u32(this.padding);
      link.writer.claim(this.padding);
      link.touch();
    }
    systemClock.soon(() => this.sendMessages(link));
  }
}

async function openBus(url: string): Promise<NatsBus> {
  const bus = await NatsBus.open({
    servers: [url],
    prefix: 't',
    name: 'test',
    clock: systemClock,
    logger: silent,
  });
  ends.push(() => bus.close());
  return bus;
}

async function pair(
  padding: number,
): Promise<{ proxy: Proxy; server: NatsServer; gateway: LoadGenerator; owner: LoadGenerator }> {
  const server = await NatsServer.start({ jetstream: false });
  ends.push(() => server.remove());
  const proxy = await startProxy(Number(server.url.split(':')[1]));
  ends.push(() => proxy.close());
  const gateway = new LoadGenerator(padding);
  const owner = new LoadGenerator(padding);
  const parts = { clock: systemClock, random: systemRandom, logger: silent };
  const unused = new LoadGenerator(0);
  const near = new Links(
    { self: 'near', bus: await openBus(proxy.address), ...parts },
    { edge: gateway, owner: unused },
  );
  ends.push(() => near.stop());
  const far = new Links({ self: 'far', bus: await openBus(server.url), ...parts }, { edge: unused, owner });
  ends.push(() => far.stop());
  near.connect('far');
  return { proxy, server, gateway, owner };
}

/** Waits until much more than the credit has passed in both directions, on a link after the first `lives`. */
async function flow(gateway: LoadGenerator, owner: LoadGenerator, lives: number): Promise<void> {
  const both = [gateway, owner];
  await until(() => both.every(({ perLink }) => perLink.slice(lives).some(({ bytes }) => bytes > 20 * MIB)));
  expect(both.flatMap(({ perLink }) => perLink).filter(({ inOrder }) => !inOrder)).toEqual([]);
}

test('a link over NATS delivers everything within its credit, in order', async () => {
  const { gateway, owner } = await pair(200);
  await flow(gateway, owner, 0);
  expect([gateway.perLink.length, owner.perLink.length]).toEqual([1, 1]);
});

test('operations of 4 MiB fit into NATS messages', async () => {
  const { gateway, owner } = await pair(4 * MIB);
  await flow(gateway, owner, 0);
  expect([gateway.perLink.length, owner.perLink.length]).toEqual([1, 1]);
});

test('after a broken connection, both brokers continue on a new link', async () => {
  const { proxy, gateway, owner } = await pair(200);
  await flow(gateway, owner, 0);
  proxy.cut();
  await flow(gateway, owner, 1);
});

test('both brokers close a stalled link, and open a new one when the connection recovers', async () => {
  const { proxy, gateway, owner } = await pair(200);
  await flow(gateway, owner, 0);
  proxy.stall(true);
  await until(() => gateway.link === undefined && owner.link === undefined);
  proxy.cut();
  await flow(gateway, owner, 1);
});

test('links recover after NATS is killed and restarted', async () => {
  const { server, gateway, owner } = await pair(200);
  await flow(gateway, owner, 0);
  await server.kill();
  await server.start();
  await flow(gateway, owner, 1);
});

test('an RPC over NATS gets its response', async () => {
  const server = await NatsServer.start({ jetstream: false });
  ends.push(() => server.remove());
  const parts = { clock: systemClock, random: systemRandom, logger: silent };
  const near = new BusPeers({ self: 'near', bus: await openBus(server.url), ...parts });
  const far = new BusPeers({ self: 'far', bus: await openBus(server.url), ...parts });
  far.handle('double', (request, answer) => answer(undefined, Buffer.concat([request, request])));
  const doubled = (caller: BusPeers, half: string): Promise<string> =>
    new Promise((resolve, reject) => {
      caller.call('far', 'double', Buffer.from(half), 10_000, (error, response) =>
        error ? reject(error) : resolve(response.toString()),
      );
    });
  // Its own request follows its subscription, so NATS has registered the subscription by then.
  expect(await doubled(far, 'x')).toBe('xx');
  const half = systemRandom.token(MIB);
  expect(await doubled(near, half)).toBe(half + half);
});
