import { describe, expect, test } from '@jest/globals';
import { GOODBYE } from '../../../../src/core/requeue-cause.ts';
import type { ConsumerSpec } from '../../../../src/broker/owner/queues/consumer.ts';
import { createBinding } from '../../../../src/broker/sessions/binding.ts';
import type { LocalSession } from '../../../../src/broker/sessions/registry.ts';
import { RelayClient } from '../../../../src/broker/remote/relay-client.ts';
import { PoisonDetector } from '../../../../src/broker/owner/queues/poison-detector.ts';
import type { Claim, Cluster } from '../../../../src/cluster/cluster.ts';
import type { Link } from '../../../../src/cluster/link.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import type { GatewayVisitor } from '../../../../src/wire/peer/gateway-ops.ts';
import { GatewayOpsReader } from '../../../../src/wire/peer/gateway-ops.ts';
import { Delivery } from '../../../../src/wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { OwnerOps } from '../../../../src/wire/peer/owner-ops.ts';
import { VirtualClock } from '../../../support/clock.ts';

const SESSION = {
  id: '0123456789abcdef',
  incarnation: 1,
  client: 'test',
  connected: true,
  bindings: () => [],
} as unknown as LocalSession;
const UNAVAILABLE = new HubError('unavailable', 'it is being taken over');
const TOO_LATE = new HubError('precondition', 'the lease has ended');

/** An owner at the other end of a link, which records the operations that it receives. */
class FakeOwner {
  readonly link: Link;
  /** The call numbers of the received settlements. */
  readonly settleCalls: number[] = [];
  /** The call numbers of the received reconcile operations. */
  readonly reconciles: number[] = [];
  /** The names of all received operations. */
  readonly operations: string[] = [];
  /** The reference numbers of the introduced sessions. */
  readonly refs: number[] = [];
  private readonly relay: RelayClient;
  private readonly written = new ByteWriter(1024);
  private readonly reader = new GatewayOpsReader();

  constructor(peer: string, relay: RelayClient) {
    this.relay = relay;
    this.link = { peer, writer: this.written, ready: true, touch() {}, close() {} };
    relay.opened(this.link);
  }

  /** Reads the operations that were sent since the last call. */
  receive(): readonly number[] {
    const settle: GatewayVisitor['settle'] = (_ref, call) => this.settleCalls.push(call);
    const visitor = new Proxy(
      {},
      {
        get: (_, name) => {
          this.operations.push(String(name));
          if (name === 'reconcile')
            return (_ref: number, _shard: number, call: number) => this.reconciles.push(call);
          if (name === 'session') return (ref: number) => this.refs.push(ref);
          return name === 'settle' ? settle : () => {};
        },
      },
    );
    const bytes = this.written.take();
    this.reader.read(bytes, 0, bytes.length, visitor as GatewayVisitor);
    return this.settleCalls;
  }

  send(what: (ops: OwnerOps) => void): void {
    const writer = new ByteWriter(1024);
    what(new OwnerOps({ writer, touch() {} }));
    const bytes = writer.take();
    this.relay.received(this.link, bytes, 0, bytes.length);
  }
}

/** A relay client for one shard, and the responses to its settlements. */
class RelayFixture {
  readonly clock = new VirtualClock();
  readonly relay: RelayClient;
  readonly responses: (string | undefined)[] = [];
  /** Whether a local owner has the shard and does not know yet that it was replaced. */
  served = false;
  private claim: Claim | undefined;
  private counter = 0;

  constructor() {
    this.relay = new RelayClient({
      cluster: { claim: () => this.claim } as unknown as Cluster,
      clock: this.clock,
      poisonDetector: new PoisonDetector(1000),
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
  withoutClaim(run: () => void): void {
    const { claim } = this;
    this.claim = undefined;
    run();
    this.claim = claim;
  }

  settle(): void {
    const bytes = Buffer.from('settlement');
    this.relay.settle(SESSION, 0, bytes, 0, bytes.length, (error) => this.responses.push(error?.code));
  }
}

describe('settlements for a remote shard', () => {
  test('a settlement that the former owner could not accept is sent once to the next owner', () => {
    const fixture = new RelayFixture();
    const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, fixture.relay)) as [
      FakeOwner,
      FakeOwner,
    ];
    fixture.serves('b');
    fixture.settle();
    const [call] = former.receive() as [number];
    former.send((ops) => ops.refused(call, UNAVAILABLE));
    fixture.serves('c');
    fixture.clock.advance(1000);
    expect(next.receive()).toEqual([call]);
    expect(fixture.responses).toEqual([]);
    next.send((ops) => ops.settled(call, 1));
    expect(fixture.responses).toEqual([undefined]);
  });

  test('only the current owner can refuse a settlement', () => {
    const fixture = new RelayFixture();
    const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, fixture.relay)) as [
      FakeOwner,
      FakeOwner,
    ];
    fixture.serves('b');
    fixture.settle();
    const [call] = former.receive() as [number];
    fixture.serves('c');
    former.send((ops) => ops.refused(call, TOO_LATE));
    expect(fixture.responses).toEqual([]);
    next.send((ops) => ops.refused(call, TOO_LATE));
    expect(fixture.responses).toEqual(['precondition']);
  });

  test('a settlement waits for the report to the current epoch, and is sent only once', () => {
    const fixture = new RelayFixture();
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    fixture.serves('b', { told: false });
    fixture.settle();
    expect(owner.receive()).toEqual([]);
    fixture.relay.claimChanged(0);
    fixture.relay.claimChanged(0);
    fixture.relay.shardReleased(0);
    expect(owner.receive()).toHaveLength(1);
  });

  test('a settlement is sent to an owner whose claim is missing only briefly', () => {
    const fixture = new RelayFixture();
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    fixture.withoutClaim(() => fixture.settle());
    fixture.relay.claimChanged(0);
    expect(owner.receive()).toHaveLength(1);
  });

  test('a settlement is retried at an owner that is unavailable', () => {
    const fixture = new RelayFixture();
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    fixture.settle();
    const [call] = owner.receive() as [number];
    owner.send((ops) => ops.refused(call, UNAVAILABLE));
    expect(owner.receive()).toHaveLength(1);
    fixture.clock.advance(200);
    expect(owner.receive()).toEqual([call, call]);
  });
});

describe('a takeover from a local owner', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a shard is reported to its new owner only after the local owner has passed on its leases', () => {
    const fixture = new RelayFixture();
    fixture.served = true;
    fixture.serves('b', { told: false });
    const owner = new FakeOwner('b', fixture.relay);
    fixture.relay.claimChanged(0);
    owner.receive();
    expect(owner.operations).toEqual([]);
    fixture.served = false;
    fixture.relay.adoptLease(SESSION, LEASE, undefined);
    fixture.relay.shardReleased(0);
    owner.receive();
    expect(owner.operations).toEqual(['session', 'reconcile', 'reported']);
  });
});

describe('a session that ends while its shard has no owner', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a session that resumes before the shard has an owner keeps the leases that it reports', () => {
    const fixture = new RelayFixture();
    fixture.relay.adoptLease(SESSION, LEASE, undefined);
    fixture.relay.endSession(SESSION.id, GOODBYE);
    fixture.relay.reconcile(SESSION, 0, [LEASE]);
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    owner.receive();
    expect(owner.operations).toEqual(['session', 'reconcile', 'reported']);
  });

  test('an ended session without leases is not reported to the next owner', () => {
    const fixture = new RelayFixture();
    fixture.relay.reconcile(SESSION, 0, []);
    fixture.relay.endSession(SESSION.id, GOODBYE);
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    owner.receive();
    expect(owner.operations).toEqual(['reported']);
  });

  test('a lease from a stopped local owner is ended if the client has reported that it does not hold it', () => {
    const fixture = new RelayFixture();
    const ended: LeaseId[] = [];
    const session = { ...SESSION, leaseEnded: (lease: LeaseId) => ended.push(lease) };
    fixture.relay.reconcile(session, 0, []);
    fixture.relay.adoptLease(session, LEASE, undefined);
    expect(fixture.relay.compare(session.id, 0, [], Infinity).missed).toEqual([]);
    expect(ended).toEqual([LEASE]);
  });
});

describe('an owner that mistakes an earlier incarnation for the latest', () => {
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a session that an owner has wrongly replaced is reported again under a new reference', () => {
    const fixture = new RelayFixture();
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    fixture.relay.reconcile(SESSION, 0, [lease]);
    fixture.settle();
    owner.receive();
    owner.operations.length = 0;
    owner.send((ops) => ops.replaced(1, SESSION.incarnation - 1));
    owner.receive();
    expect(owner.operations).toEqual(['moved', 'session', 'reconcile', 'settle']);
    expect(owner.refs).toEqual([1, 2]);
    // Messages about the old reference are ignored.
    owner.send((ops) => ops.replaced(1, SESSION.incarnation));
    expect(owner.receive()).toHaveLength(2);
  });
});

test('a session that detached while there was no link is still reported, because deliveries to it may be lost', () => {
  const fixture = new RelayFixture();
  const before = new FakeOwner('b', fixture.relay);
  fixture.serves('b');
  const nothing = new Set<string>();
  const sizes = { window: 1, maxWindow: 1, attachedAt: 0 };
  const spec = { number: 1, agent: 'ann', listener: false, ...sizes, types: nothing, taskIds: nothing };
  fixture.relay.attach(createBinding('ann', 0, spec as unknown as ConsumerSpec), SESSION);
  fixture.relay.closed(before.link);
  const after = new FakeOwner('b', fixture.relay);
  after.receive();
  expect(after.operations).toEqual(['session', 'reconcile', 'reported']);
});

test('deliveries before the owner has answered the latest reconcile call are ignored', () => {
  const fixture = new RelayFixture();
  const got: number[] = [];
  const binding = () => undefined;
  const session: LocalSession = {
    ...SESSION,
    binding,
    deliver: ({ lease }: Delivery) => got.push(lease!.order),
  };
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };
  const owner = new FakeOwner('b', fixture.relay);
  fixture.relay.reconcile(session, 0, [lease]);
  // A report for the former epoch may reach the broker in the next one.
  fixture.serves('b');
  fixture.serves('b');
  owner.receive();
  const [first, last] = owner.reconciles as [number, number];
  const deliver = (order: number) =>
    owner.send((ops) => ops.deliver(1, Object.assign(new Delivery(), { lease: { ...lease, order } })));
  owner.send((ops) => ops.reconciled(1, 0, first));
  deliver(6);
  owner.send((ops) => ops.reconciled(1, 0, last));
  deliver(7);
  expect(got).toEqual([7]);
});

describe('discardLease', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 2, epoch: 1, slot: 3 };

  test('a lease that neither client nor owner knows is ended, unless the task was delivered again', () => {
    const fixture = new RelayFixture();
    const ended: LeaseId[] = [];
    const session = { ...SESSION, leaseEnded: (lease: LeaseId) => ended.push(lease) };
    fixture.relay.adoptLease(session, LEASE, undefined);
    fixture.relay.discardLease(session, { ...LEASE, delivery: 1 });
    expect(ended).toEqual([]);
    fixture.relay.discardLease(session, LEASE);
    expect(ended).toEqual([LEASE]);
    expect(fixture.relay.compare(session.id, 0, [], Infinity).missed).toEqual([]);
  });
});

test('only the current owner of a shard can end a lease', () => {
  const lease = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };
  const fixture = new RelayFixture();
  const ended: LeaseId[] = [];
  const session = { ...SESSION, leaseEnded: (which: LeaseId) => ended.push(which) };
  const [former, next] = ['b', 'c'].map((peer) => new FakeOwner(peer, fixture.relay)) as [
    FakeOwner,
    FakeOwner,
  ];
  fixture.serves('b');
  fixture.relay.adoptLease(session, lease, undefined);
  fixture.serves('c');
  former.send((ops) => ops.ended(1, lease));
  expect(ended).toEqual([]);
  next.send((ops) => ops.ended(1, lease));
  expect(ended).toEqual([lease]);
});

describe('kept leases', () => {
  const LEASE = { shard: 0, order: 5, tag: 7, delivery: 1, epoch: 1, slot: 3 };

  test('a kept lease is accepted only from the current owner of its shard', () => {
    const fixture = new RelayFixture();
    const kept: number[] = [];
    const session = { ...SESSION, leaseKept: ({ order }: LeaseId) => kept.push(order) };
    const owner = new FakeOwner('b', fixture.relay);
    fixture.serves('b');
    fixture.relay.reconcile(session, 0, []);
    owner.send((ops) => ops.kept(1, LEASE));
    expect(kept).toEqual([5]);
    fixture.serves('c');
    owner.send((ops) => ops.kept(1, { ...LEASE, order: 6 }));
    expect(kept).toEqual([5]);
  });
});
