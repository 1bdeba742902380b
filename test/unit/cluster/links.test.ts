import { afterEach, describe, expect, test } from '@jest/globals';
import type { Bus } from '../../../src/cluster/bus.ts';
import type { Link, LinkListener } from '../../../src/cluster/link.ts';
import { Links } from '../../../src/cluster/links.ts';
import { silent } from '../../../src/std/logger.ts';
import { ByteReader } from '../../../src/wire/codec/bytes.ts';
import { LinkHead, LinkKind } from '../../../src/wire/peer/link-frame.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';

/** Decides how many times the network delivers a message. */
type CopyCount = (head: LinkHead, message: Buffer) => number;

/** An ordered network with a latency of 1 ms that can drop and duplicate messages. */
class Network {
  copyCount: CopyCount = () => 1;
  readonly sent: { readonly kind: LinkKind; readonly role: string; readonly bytes: number }[] = [];
  private readonly clock: VirtualClock;
  private readonly listeners = new Map<string, Set<(message: Buffer) => void>>();
  private readonly dead = new Set<string>();
  private readonly watchers = new Set<(connected: boolean) => void>();

  constructor(clock: VirtualClock) {
    this.clock = clock;
  }

  /** A process's view of the bus, until the process dies. */
  bus(process: string): Bus {
    const isDead = (): boolean => this.dead.has(process);
    return {
      connected: true,
      publish: (subject, bytes) => {
        if (isDead()) return;
        const message = Buffer.from(bytes);
        const head = new LinkHead();
        head.read(message);
        const { kind, role } = head;
        this.sent.push({ kind, role, bytes: message.length });
        for (let times = this.copyCount(head, message); times > 0; times--)
          this.clock.after(1, () => {
            for (const onMessage of [...(this.listeners.get(subject) ?? [])]) onMessage(Buffer.from(message));
          });
      },
      subscribe: (subject, onMessage) => {
        const all = this.listeners.get(subject) ?? new Set();
        const living = (message: Buffer): void => {
          if (!isDead()) onMessage(message);
        };
        this.listeners.set(subject, all.add(living));
        return { stop: () => all.delete(living) };
      },
      watch: (watcher) => this.watchers.add(watcher),
    };
  }

  /** Kills the process: it no longer sends or receives. */
  kill(process: string): void {
    this.dead.add(process);
  }

  reconnect(): void {
    for (const watcher of this.watchers) watcher(true);
  }

  count(kind: LinkKind, role?: string): number {
    return this.sent.filter((one) => one.kind === kind && (role === undefined || one.role === role)).length;
  }
}

/** The user of one end of a link. Each operation is a number, followed by length-prefixed padding. */
class End implements LinkListener {
  link: Link | undefined;
  /** What was received on each successive link. */
  readonly lives: number[][] = [];
  closes = 0;
  drains = 0;
  throwsOnReceive = false;

  opened(link: Link): void {
    this.link = link;
    this.lives.push([]);
  }

  received(_link: Link, bytes: Buffer, start: number, end: number): void {
    if (this.throwsOnReceive) throw new Error('what is this?');
    const reader = new ByteReader(bytes.subarray(start, end));
    while (!reader.done) {
      this.got.push(reader.u32());
      reader.take(reader.u32());
    }
  }

  drained(): void {
    this.drains++;
  }

  closed(link: Link): void {
    expect(link).toBe(this.link);
    this.link = undefined;
    this.closes++;
  }

  /** What was received on the current link, or on the last one. */
  get got(): number[] {
    return this.lives.at(-1)!;
  }

  send(value: number, padding = 0, mayWait = false): void {
    const { writer } = this.link!;
    writer.u32(value);
    writer.u32(padding);
    writer.claim(padding);
    this.link!.touch(mayWait);
  }
}

interface Node {
  readonly gateway: End;
  readonly owner: End;
  readonly links: Links;
}

const running: Links[] = [];
afterEach(() => {
  for (const links of running.splice(0)) links.stop();
});

function world(creditBytes?: number): {
  clock: VirtualClock;
  network: Network;
  node: (self: string, seed?: number) => Node;
} {
  const clock = new VirtualClock();
  const network = new Network(clock);
  const node = (self: string, seed = 1): Node => {
    const gateway = new End();
    const owner = new End();
    const links = new Links(
      {
        self,
        bus: network.bus(`${self} ${seed}`),
        clock,
        random: new SeededRandom(seed),
        logger: silent,
        ...(creditBytes === undefined ? {} : { creditBytes }),
      },
      { edge: gateway, owner },
    );
    running.push(links);
    return { gateway, owner, links };
  };
  return { clock, network, node };
}

/** Two brokers; `near` has opened a link to `far`. */
function pair(creditBytes?: number): {
  clock: VirtualClock;
  network: Network;
  near: Node;
  far: Node;
  node: (self: string, seed?: number) => Node;
} {
  const { clock, network, node } = world(creditBytes);
  const near = node('near', 1);
  const far = node('far', 2);
  near.links.connect('far');
  clock.advance(5);
  return { clock, network, near, far, node };
}

const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, index) => from + index);

describe('a link', () => {
  test('a link carries the operations of both ends in order, in one message per event-loop iteration', () => {
    const { clock, network, near, far } = pair();
    for (let value = 1; value <= 100; value++) near.gateway.send(value);
    for (let value = 1; value <= 50; value++) far.owner.send(-value >>> 0);
    clock.advance(5);
    expect(far.owner.got).toEqual(numbers(1, 100));
    expect(near.gateway.got).toEqual(numbers(1, 50).map((value) => -value >>> 0));
    expect(network.count(LinkKind.data, 'edge')).toBe(1);
    expect(network.count(LinkKind.data, 'owner')).toBe(1);
  });

  test('an operation that may wait travels with the next one, or alone after 20 ms', () => {
    const { clock, network, near, far } = pair();
    far.owner.send(1, 0, true);
    clock.advance(5);
    far.owner.send(2);
    clock.advance(5);
    expect([near.gateway.got, network.count(LinkKind.data)]).toEqual([[1, 2], 1]);
    far.owner.send(3, 0, true);
    clock.advance(21);
    expect(near.gateway.got).toEqual([1, 2, 3]);
  });

  test('a link flushes immediately when a message grows too large', () => {
    const { network, near, far, clock } = pair();
    for (let value = 1; value <= 10; value++) near.gateway.send(value, 100_000);
    expect(network.count(LinkKind.data)).toBe(3);
    near.gateway.send(11, 4 * 1024 * 1024);
    clock.advance(5);
    expect(far.owner.got).toEqual(numbers(1, 11));
    expect(Math.max(...network.sent.map(({ bytes }) => bytes))).toBeLessThan(4.5 * 1024 * 1024);
  });

  test('two brokers have a separate link for each role', () => {
    const { clock, near, far } = pair();
    far.links.connect('near');
    clock.advance(5);
    far.gateway.send(7);
    near.gateway.send(8);
    clock.advance(5);
    expect(near.owner.got).toEqual([7]);
    expect(far.owner.got).toEqual([8]);
  });

  test('a broker can open a link to itself', () => {
    const { clock, node } = world();
    const self = node('self');
    self.links.connect('self');
    clock.advance(5);
    self.gateway.send(1);
    self.owner.send(2);
    clock.advance(5);
    expect([self.owner.got, self.gateway.got]).toEqual([[1], [2]]);
  });

  test('an idle link is pinged once a second, and acks are not acknowledged', () => {
    const { clock, network, near, far } = pair();
    near.gateway.send(1);
    clock.advance(60_000);
    expect(near.gateway.link).toBeDefined();
    expect(far.owner.link).toBeDefined();
    expect(network.count(LinkKind.ping)).toBeLessThanOrEqual(60);
    expect(network.count(LinkKind.ack)).toBeLessThanOrEqual(61);
    expect(near.gateway.closes + far.owner.closes).toBe(0);
  });

  test('acknowledgements are piggybacked on data', () => {
    const { clock, network, near, far } = pair();
    for (let value = 1; value <= 100; value++) {
      near.gateway.send(value);
      far.owner.send(value);
      clock.advance(2);
    }
    expect(network.count(LinkKind.ack)).toBeLessThanOrEqual(2);
  });

  test('a duplicated message is received once', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = () => 2;
    for (let value = 1; value <= 20; value++) {
      near.gateway.send(value);
      far.owner.send(value);
      clock.advance(3);
    }
    expect(far.owner.lives).toEqual([numbers(1, 20)]);
    expect(near.gateway.lives).toEqual([numbers(1, 20)]);
  });

  test('only one link opens even if every message is duplicated', () => {
    const { clock, network, node } = world();
    const near = node('near', 1);
    const far = node('far', 2);
    network.copyCount = () => 2;
    near.links.connect('far');
    clock.advance(5);
    near.gateway.send(1);
    clock.advance(5);
    expect(near.gateway.lives).toEqual([[]]);
    expect(far.owner.lives).toEqual([[1]]);
  });

  test('messages of an earlier link are ignored', () => {
    const { clock, network, near, far } = pair();
    const former: Buffer[] = [];
    network.copyCount = ({ kind }, message) => {
      if (kind === LinkKind.data) former.push(message);
      return 1;
    };
    near.gateway.send(1);
    far.owner.send(1);
    clock.advance(5);
    near.gateway.link!.close();
    clock.advance(200);
    expect(former).toHaveLength(2);
    network.bus('anybody').publish('link.far', former[0]!);
    network.bus('anybody').publish('link.near', former[1]!);
    clock.advance(5);
    near.gateway.send(2);
    far.owner.send(2);
    clock.advance(5);
    expect(far.owner.lives).toEqual([[1], [2]]);
    expect(near.gateway.lives).toEqual([[1], [2]]);
  });

  test('a closed link sends nothing', () => {
    const { clock, network, far } = pair();
    const former = far.owner.link!;
    far.owner.send(1);
    former.close();
    const sent = network.count(LinkKind.data);
    former.writer.u32(2);
    former.touch();
    former.close();
    clock.advance(5);
    expect(former.ready).toBe(false);
    expect(sent).toBe(1);
    expect(network.count(LinkKind.data)).toBe(1);
    expect(network.count(LinkKind.close)).toBe(1);
  });

  test('a link sends no ping for data that is acknowledged in time', () => {
    const { clock, network, near } = pair();
    for (let times = 0; times < 500; times++) {
      near.gateway.send(times);
      clock.advance(701);
    }
    expect(network.count(LinkKind.ping)).toBe(0);
  });
});

describe('a link with lost messages', () => {
  test('a gap closes both ends before later data is received, and a new link opens', () => {
    const { clock, network, near, far } = pair();
    near.gateway.send(1);
    clock.advance(5);
    network.copyCount = () => 0;
    near.gateway.send(2);
    clock.advance(5);
    network.copyCount = () => 1;
    near.gateway.send(3);
    clock.advance(200);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
    expect(far.owner.lives).toEqual([[1], []]);
    near.gateway.send(4);
    clock.advance(5);
    expect(far.owner.lives).toEqual([[1], [4]]);
  });

  test('the loss of the last frame is detected within a second', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = ({ kind }) => (kind === LinkKind.data ? 0 : 1);
    near.gateway.send(1);
    clock.advance(1000);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
    expect(near.gateway.lives).toHaveLength(2);
  });

  test('a loss is detected immediately after a reconnect', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = () => 0;
    near.gateway.send(1);
    clock.advance(10);
    network.copyCount = () => 1;
    network.reconnect();
    clock.advance(5);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
  });

  test('a link closes when only one direction works', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = ({ role }) => (role === 'edge' ? 0 : 1);
    for (let waited = 0; waited < 4000; waited += 20) {
      if (far.owner.link) far.owner.send(waited);
      if (near.gateway.link) near.gateway.send(waited);
      clock.advance(20);
    }
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
  });

  test('a link closes within seconds of a partition, and reopens after it', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = () => 0;
    clock.advance(3_000);
    expect(near.gateway.closes).toBe(1);
    clock.advance(3_000);
    expect(far.owner.closes).toBe(1);
    clock.advance(60_000);
    network.copyCount = () => 1;
    clock.advance(600);
    near.gateway.send(1);
    clock.advance(5);
    expect(far.owner.lives).toEqual([[], [1]]);
  });

  test('a link is open at both ends or at neither once the network has recovered', () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = new SeededRandom(seed);
      const { clock, network, near, far } = pair();
      network.copyCount = () => (random.chance(0.02) ? 0 : random.chance(0.02) ? 2 : 1);
      for (let value = 1; value <= 1500; value++) {
        if (near.gateway.link && random.chance(0.5)) near.gateway.send(value, random.below(20));
        if (far.owner.link && random.chance(0.5)) far.owner.send(value);
        clock.advance(random.below(10));
      }
      network.copyCount = () => 1;
      clock.advance(10_000);
      expect(near.gateway.link).toBeDefined();
      expect(far.owner.link).toBeDefined();
      expect(near.gateway.closes).toBeGreaterThan(0);
      for (let value = 1; value <= 3; value++) {
        near.gateway.send(value * 10_000);
        far.owner.send(value * 10_000);
        clock.advance(5);
      }
      expect(far.owner.got.slice(-3)).toEqual([10_000, 20_000, 30_000]);
      expect(near.gateway.got.slice(-3)).toEqual([10_000, 20_000, 30_000]);
    }
  });

  test('the data received on a link is always a prefix of the data sent', () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = new SeededRandom(seed);
      const { clock, network, near, far } = pair();
      let life = near.gateway.link;
      let next = 0;
      network.copyCount = () => (random.chance(0.01) ? 0 : random.chance(0.05) ? 2 : 1);
      for (let step = 0; step < 2000; step++) {
        if (near.gateway.link !== life) {
          life = near.gateway.link;
          next = 0;
        }
        if (life && random.chance(0.7)) near.gateway.send(++next);
        clock.advance(random.below(4));
      }
      for (const life of far.owner.lives) expect(life).toEqual(numbers(1, life.length));
      expect(far.owner.lives.length).toBeGreaterThan(3);
    }
  });
});

describe('credit', () => {
  const CREDIT = 1024 * 1024;

  test('a sender is blocked when its credit is used up, and resumes when half of it is free', () => {
    const { clock, near, far } = pair(CREDIT);
    let sent = 0;
    while (near.gateway.link!.ready) near.gateway.send(++sent, 100_000);
    expect(sent).toBeLessThanOrEqual(15);
    clock.advance(1);
    expect(near.gateway.link!.ready).toBe(false);
    clock.advance(25);
    expect(near.gateway.link!.ready).toBe(true);
    expect(near.gateway.drains).toBe(1);
    expect(far.owner.got).toEqual(numbers(1, sent));
  });

  test('a receiver acknowledges large amounts before the ack timer fires', () => {
    const { clock, near } = pair(2 * CREDIT);
    let sent = 0;
    while (near.gateway.link!.ready) near.gateway.send(++sent, 100_000);
    clock.advance(3);
    expect(near.gateway.link!.ready).toBe(true);
  });

  test('a new link starts with full credit', () => {
    const { clock, network, near } = pair(CREDIT);
    network.copyCount = ({ kind }) => (kind === LinkKind.data ? 0 : 1);
    while (near.gateway.link!.ready) near.gateway.send(1, 100_000);
    clock.advance(2_000);
    expect(near.gateway.link!.ready).toBe(true);
    expect(near.gateway.drains).toBe(0);
  });
});

describe('Links', () => {
  test('a restarted broker is detected by its next message, or by the next ping', () => {
    const { clock, network, near, node } = pair();
    near.gateway.send(1);
    clock.advance(5);
    network.kill('far 2');
    const again = node('far', 3);
    near.gateway.send(2);
    clock.advance(200);
    expect(near.gateway.closes).toBe(1);
    near.gateway.send(3);
    clock.advance(5);
    expect(again.owner.lives).toEqual([[3]]);
  });

  test('a restarted gateway broker is served on its new link only', () => {
    const { clock, network, far, node } = pair();
    network.kill('near 1');
    const again = node('near', 3);
    again.links.connect('far');
    clock.advance(5);
    expect(far.owner.closes).toBe(1);
    again.gateway.send(1);
    far.owner.send(2);
    clock.advance(5);
    expect(far.owner.lives).toEqual([[], [1]]);
    expect(again.gateway.got).toEqual([2]);
  });

  test('disconnecting closes the link at the other end, and ends its events', () => {
    const { clock, near, far } = pair();
    near.gateway.send(1);
    near.links.disconnect('far');
    clock.advance(10_000);
    expect(far.owner.lives).toEqual([[1]]);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
    expect(near.gateway.link).toBeUndefined();
  });

  test('a stopped broker closes its links, and does nothing more', () => {
    const { clock, near, far } = pair();
    far.links.stop();
    clock.advance(5);
    near.links.stop();
    clock.advance(100);
    expect(clock.pending).toBe(0);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 0]);
  });

  test('a link that its user closes is replaced', () => {
    const { clock, near, far } = pair();
    far.owner.link!.close();
    expect(far.owner.closes).toBe(0);
    clock.advance(200);
    expect([near.gateway.closes, far.owner.closes]).toEqual([1, 1]);
    expect(near.gateway.lives).toHaveLength(2);
  });

  test('a link whose listener throws is replaced with exponential back-off', () => {
    const { clock, network, near, far } = pair();
    far.owner.throwsOnReceive = true;
    for (let waited = 0; waited < 60_000; waited += 10) {
      if (near.gateway.link) near.gateway.send(1);
      clock.advance(10);
    }
    expect(far.owner.closes).toBe(near.gateway.closes);
    expect(far.owner.closes).toBeGreaterThan(10);
    expect(network.count(LinkKind.open)).toBeLessThan(100);
  });

  test('malformed link messages are ignored', () => {
    const { clock, network, near, far } = pair();
    network.copyCount = (_head, message) => {
      message.fill(0xff, 0, 8);
      return 1;
    };
    near.gateway.send(1);
    clock.advance(10);
    network.copyCount = () => 1;
    clock.advance(1_000);
    near.gateway.send(2);
    clock.advance(5);
    expect(far.owner.lives).toEqual([[], [2]]);
  });
});
