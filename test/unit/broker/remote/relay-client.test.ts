import { describe, expect, test } from '@jest/globals';
import type { ConsumerSpec } from '../../../../src/broker/owner/consumer.ts';
import { seatOf } from '../../../../src/broker/sessions/binding.ts';
import type { LocalSession } from '../../../../src/broker/sessions/registry.ts';
import { RelayClient } from '../../../../src/broker/remote/relay-client.ts';
import { PoisonDetector } from '../../../../src/broker/owner/poison-detector.ts';
import type { Claim, Cluster } from '../../../../src/cluster/cluster.ts';
import type { Link } from '../../../../src/cluster/link.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import type { EdgeVisitor } from '../../../../src/wire/peer/gateway-ops.ts';
import { EdgeOpsReader } from '../../../../src/wire/peer/gateway-ops.ts';
import { Delivery } from '../../../../src/wire/native/delivery.ts';
import type { LeaseName } from '../../../../src/wire/native/lease.ts';
import { OwnerOps } from '../../../../src/wire/peer/owner-ops.ts';
import { VirtualClock } from '../../../support/clock.ts';

const SESSION = {
  session: '0123456789abcdef',
  incarnation: 1,
  client: 'test',
  connected: true,
  seats: () => [],
} as unknown as LocalSession;
const UNAVAILABLE = new HubError('unavailable', 'it is being taken over');
const TOO_LATE = new HubError('precondition', 'the lease has ended');

/** An owner at the other end of a link, which records the operations that it receives. */
class FakeOwner {
  readonly link: Link;
  /** The call numbers of the received settlements. */
  readonly asked: number[] = [];
  /** The call numbers of the received reconcile operations. */
  readonly reconciles: number[] = [];
  /** The names of all received operations. */
  readonly told: string[] = [];
  /** The reference numbers of the introduced sessions. */
  readonly refs: number[] = [];
  private readonly relay: RelayClient;
  private readonly written = new ByteWriter(1024);
  private readonly reader = new EdgeOpsReader();

  constructor(peer: string, relay: RelayClient) {
    this.relay = relay;
    this.link = { peer, writer: this.written, ready: true, touch() {}, close() {} };
    relay.opened(this.link);
  }

  /** Reads the operations that were sent since the last call. */
  hear(): readonly number[] {
    const settle: EdgeVisitor['settle'] = (_ref, call) => this.asked.push(call);
    const visitor = new Proxy(
      {},
      {
        get: (_, name) => {
          this.told.push(String(name));
          if (name === 'reconcile')
            return (_ref: number, _shard: number, call: number) => this.reconciles.push(call);
          if (name === 'session') return (ref: number) => this.refs.push(ref);
          return name === 'settle' ? settle : () => {};
        },
      },
    );
    const bytes = this.written.take();
    this.reader.read(bytes, 0, bytes.length, visitor as EdgeVisitor);
    return this.asked;
  }

  say(what: (ops: OwnerOps) => void): void {
    const writer = new ByteWriter(1024);
    what(new OwnerOps({ writer, touch() {} }));
    const bytes = writer.take();
    this.relay.received(this.link, bytes, 0, bytes.length);
  }
}

/** A relay client for one shard, and the responses to its settlements. */
class Bench {
  readonly clock = new VirtualClock();
  readonly relay: RelayClient;
  readonly answers: (string | undefined)[] = [];
  /** Whether a local owner has the shard and does not know yet that it was replaced. */
  served = false;
  private claim: Claim | undefined;
  private counter = 0;

  constructor() {
    this.relay = new RelayClient({
      cluster: { claim: () => this.claim } as unknown as Cluster,
      clock: this.clock,
      trials: new PoisonDetector(1000),
      shards: () => 1,
      serves: () => this.served,
      replaced: () => {},
    });
  }

  /** Makes that broker the owner of the shard, in a new epoch. */
  serves(broker: string, { told = true } = {}): void {
    this.claim = { broker, epoch: { revision: 1, counter: ++this.counter } };
    if (told) this.relay.claimChanged(0);
  }

  /** Runs `run` while the owner's claim is missing, without notifying the relay. */
  unheard(run: () => void): void {
    const { claim } = this;
    this.claim = undefined;
    run();
    this.claim = claim;
  }

  settle(): void {
    const bytes = Buffer.from('settlement');
    this.relay.settle(SESSION, 0, bytes, 0, bytes.length, (error) => this.answers.push(error?.code));
  }
}

describe('settlements for a remote shard', () => {
  test('a settlement that the former owner could not accept is sent once to the next owner', () => {
    const bench = new Bench();
    const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, bench.relay)) as [
      FakeOwner,
      FakeOwner,
    ];
    bench.serves('b');
    bench.settle();
    const [call] = former.hear() as [number];
    former.say((ops) => ops.refused(call, UNAVAILABLE));
    bench.serves('c');
    bench.clock.advance(1000);
    expect(next.hear()).toEqual([call]);
    expect(bench.answers).toEqual([]);
    next.say((ops) => ops.settled(call, 1));
    expect(bench.answers).toEqual([undefined]);
  });

  test('only the current owner can refuse a settlement', () => {
    const bench = new Bench();
    const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, bench.relay)) as [
      FakeOwner,
      FakeOwner,
    ];
    bench.serves('b');
    bench.settle();
    const [call] = former.hear() as [number];
    bench.serves('c');
    former.say((ops) => ops.refused(call, TOO_LATE));
    expect(bench.answers).toEqual([]);
    next.say((ops) => ops.refused(call, TOO_LATE));
    expect(bench.answers).toEqual(['precondition']);
  });

  test('a settlement waits for the report to the current epoch, and is sent only once', () => {
    const bench = new Bench();
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    bench.serves('b', { told: false });
    bench.settle();
    expect(owner.hear()).toEqual([]);
    bench.relay.claimChanged(0);
    bench.relay.claimChanged(0);
    bench.relay.left(0);
    expect(owner.hear()).toHaveLength(1);
  });

  test('a settlement is sent to an owner whose claim is missing only briefly', () => {
    const bench = new Bench();
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    bench.unheard(() => bench.settle());
    bench.relay.claimChanged(0);
    expect(owner.hear()).toHaveLength(1);
  });

  test('a settlement is retried at an owner that is unavailable', () => {
    const bench = new Bench();
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    bench.settle();
    const [call] = owner.hear() as [number];
    owner.say((ops) => ops.refused(call, UNAVAILABLE));
    expect(owner.hear()).toHaveLength(1);
    bench.clock.advance(200);
    expect(owner.hear()).toEqual([call, call]);
  });
});

describe('a takeover from a local owner', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a shard is reported to its new owner only after the local owner has passed on its leases', () => {
    const bench = new Bench();
    bench.served = true;
    bench.serves('b', { told: false });
    const owner = new FakeOwner('b', bench.relay);
    bench.relay.claimChanged(0);
    owner.hear();
    expect(owner.told).toEqual([]);
    bench.served = false;
    bench.relay.hold(SESSION, LEASE, undefined);
    bench.relay.left(0);
    owner.hear();
    expect(owner.told).toEqual(['session', 'reconcile', 'reported']);
  });
});

describe('a session that ends while its shard has no owner', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a session that resumes before the shard has an owner keeps the leases that it reports', () => {
    const bench = new Bench();
    bench.relay.hold(SESSION, LEASE, undefined);
    bench.relay.gone(SESSION.session, false);
    bench.relay.reconcile(SESSION, 0, [LEASE]);
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    owner.hear();
    expect(owner.told).toEqual(['session', 'reconcile', 'reported']);
  });

  test('an ended session without leases is not reported to the next owner', () => {
    const bench = new Bench();
    bench.relay.reconcile(SESSION, 0, []);
    bench.relay.gone(SESSION.session, false);
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    owner.hear();
    expect(owner.told).toEqual(['reported']);
  });

  test('a lease from a stopped local owner is ended if the client has reported that it does not hold it', () => {
    const bench = new Bench();
    const ended: LeaseName[] = [];
    const session = { ...SESSION, leaseEnded: (lease: LeaseName) => ended.push(lease) };
    bench.relay.reconcile(session, 0, []);
    bench.relay.hold(session, LEASE, undefined);
    expect(bench.relay.compare(session.session, 0, [], Infinity).missed).toEqual([]);
    expect(ended).toEqual([LEASE]);
  });
});

describe('an owner that mistakes an earlier incarnation for the latest', () => {
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a session that an owner has wrongly replaced is reported again under a new reference', () => {
    const bench = new Bench();
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    bench.relay.reconcile(SESSION, 0, [lease]);
    bench.settle();
    owner.hear();
    owner.told.length = 0;
    owner.say((ops) => ops.replaced(1, SESSION.incarnation - 1));
    owner.hear();
    expect(owner.told).toEqual(['moved', 'session', 'reconcile', 'settle']);
    expect(owner.refs).toEqual([1, 2]);
    // Messages about the old reference are ignored.
    owner.say((ops) => ops.replaced(1, SESSION.incarnation));
    expect(owner.hear()).toHaveLength(2);
  });
});

test('a session that detached while there was no link is still reported, because deliveries to it may be lost', () => {
  const bench = new Bench();
  const before = new FakeOwner('b', bench.relay);
  bench.serves('b');
  const nothing = new Set<string>();
  const sizes = { window: 1, maxWindow: 1, attachedAt: 0 };
  const spec = { number: 1, agent: 'ann', listener: false, ...sizes, types: nothing, taskIds: nothing };
  bench.relay.attach(seatOf('ann', 0, spec as unknown as ConsumerSpec), SESSION);
  bench.relay.closed(before.link);
  const after = new FakeOwner('b', bench.relay);
  after.hear();
  expect(after.told).toEqual(['session', 'reconcile', 'reported']);
});

test('deliveries before the owner has answered the latest reconcile call are ignored', () => {
  const bench = new Bench();
  const got: number[] = [];
  const seat = () => undefined;
  const session: LocalSession = {
    ...SESSION,
    seat,
    deliver: ({ lease }: Delivery) => got.push(lease!.order),
  };
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };
  const owner = new FakeOwner('b', bench.relay);
  bench.relay.reconcile(session, 0, [lease]);
  // A report for the former epoch may reach the broker in the next one.
  bench.serves('b');
  bench.serves('b');
  owner.hear();
  const [first, last] = owner.reconciles as [number, number];
  const give = (order: number) =>
    owner.say((ops) => ops.deliver(1, Object.assign(new Delivery(), { lease: { ...lease, order } })));
  owner.say((ops) => ops.reconciled(1, 0, first));
  give(6);
  owner.say((ops) => ops.reconciled(1, 0, last));
  give(7);
  expect(got).toEqual([7]);
});

describe('discardLease', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 2, epoch: 1, slot: 3 };

  test('a lease that neither client nor owner knows is ended, unless the task was delivered again', () => {
    const bench = new Bench();
    const ended: LeaseName[] = [];
    const session = { ...SESSION, leaseEnded: (lease: LeaseName) => ended.push(lease) };
    bench.relay.hold(session, LEASE, undefined);
    bench.relay.forsake(session, { ...LEASE, delivery: 1 });
    expect(ended).toEqual([]);
    bench.relay.forsake(session, LEASE);
    expect(ended).toEqual([LEASE]);
    expect(bench.relay.compare(session.session, 0, [], Infinity).missed).toEqual([]);
  });
});

test('only the current owner of a shard can end a lease', () => {
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };
  const bench = new Bench();
  const ended: LeaseName[] = [];
  const session = { ...SESSION, leaseEnded: (which: LeaseName) => ended.push(which) };
  const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, bench.relay)) as [FakeOwner, FakeOwner];
  bench.serves('b');
  bench.relay.hold(session, lease, undefined);
  bench.serves('c');
  former.say((ops) => ops.ended(1, lease));
  expect(ended).toEqual([]);
  next.say((ops) => ops.ended(1, lease));
  expect(ended).toEqual([lease]);
});

describe('kept leases', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a kept lease is accepted only from the current owner of its shard', () => {
    const bench = new Bench();
    const kept: number[] = [];
    const session = { ...SESSION, leaseKept: ({ order }: LeaseName) => kept.push(order) };
    const owner = new FakeOwner('b', bench.relay);
    bench.serves('b');
    bench.relay.reconcile(session, 0, []);
    owner.say((ops) => ops.kept(1, LEASE));
    expect(kept).toEqual([5]);
    bench.serves('c');
    owner.say((ops) => ops.kept(1, { ...LEASE, order: 6 }));
    expect(kept).toEqual([5]);
  });
});
