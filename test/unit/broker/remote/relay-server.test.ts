// @own-process because it sets a V8 flag
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { TakeoverBarrier } from '../../../../src/broker/remote/takeover-barrier.ts';
import { RelayServer } from '../../../../src/broker/remote/relay-server.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import type { ProgressFanout } from '../../../../src/broker/sessions/progress.ts';
import type { SessionRegistry } from '../../../../src/broker/sessions/registry.ts';
import type { ShardManager } from '../../../../src/broker/shards/shard-manager.ts';
import type { Link } from '../../../../src/cluster/link.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { GatewayOps } from '../../../../src/wire/peer/gateway-ops.ts';
import { SettlementSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { LEASE_BYTES, writeLease } from '../../../../src/wire/native/frames/lease.ts';
import type { OwnerVisitor } from '../../../../src/wire/peer/owner-ops.ts';
import { OwnerOpsReader } from '../../../../src/wire/peer/owner-ops.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import { VirtualClock } from '../../../support/clock.ts';

/** A fake owner whose tasks can be completed once each. */
class FakeOwner {
  readonly delivery = { health: { succeeded: () => {} } };
  readonly currentEpoch = { revision: 1, counter: 1 };
  /** Whether its log acknowledges appends. */
  isLogAvailable = true;
  private readonly done = new Set<number>();
  private readonly leaseTable = {
    slotOfLive: ({ order }: LeaseId): number => {
      if (this.done.has(order)) throw new HubError('precondition', 'the lease has ended');
      return order;
    },
    isHolder: () => true,
    executor: () => '',
  };
  readonly queues = {
    leaseTable: this.leaseTable,
    abortedLeases: { settled: () => {} },
    outages: { succeeded: () => {} },
  };
  readonly tasks = {
    requeues: { presented() {} },
    transitions: { succeed: (slot: number) => this.done.add(slot) },
  };
  readonly state = { tasks: {} };
  readonly streams = { events: { count: () => 0 } };
  readonly trees = { costs: { reportOf: () => undefined } };

  settled(durable: () => void): void {
    if (this.isLogAvailable) durable();
  }
}

/** A relay server, and a gateway with one session. */
class RelayFixture {
  owner = new FakeOwner();
  readonly clock = new VirtualClock();
  readonly server = new RelayServer({
    clock: this.clock,
    metrics: new Metrics({ clock: this.clock, taskTypes: 10 }),
    shards: { owner: () => this.owner as unknown as Owner } as unknown as ShardManager,
    sessions: { get: () => undefined, relay: () => {}, lose: () => {} } as unknown as SessionRegistry,
    progress: {} as ProgressFanout,
    barrier: {} as TakeoverBarrier,
  });

  /** Opens a link, sends the completion of a task on it, and returns the response. */
  complete(call: number, order = 5): string {
    const link: Link = {
      peer: 'edge',
      writer: new ByteWriter(1024),
      ready: true,
      touch() {},
      close() {},
    };
    this.server.opened(link);
    const lease = Buffer.alloc(LEASE_BYTES);
    writeLease(lease, 0, { shard: 0, order, tag: 7, delivery: 1, epoch: 1, slot: 3 });
    const settlement = create(SettlementSchema, { lease, verdict: { case: 'completed', value: {} } });
    const bytes = toBinary(SettlementSchema, settlement);
    const writer = new ByteWriter(1024);
    const ops = new GatewayOps({ writer, touch() {} });
    ops.session(1, { id: '0123456789abcdef', incarnation: 1, client: 'test' });
    ops.settle(1, call, bytes, 0, bytes.length);
    const sent = writer.take();
    this.server.received(link, sent, 0, sent.length);
    const answers: string[] = [];
    const visitor: Partial<OwnerVisitor> = {
      settled: (first, count) => answers.push(`settled ${first} to ${first + count - 1}`),
      refused: (of, { code }) => answers.push(`${code} ${of}`),
    };
    const answer = link.writer.take();
    new OwnerOpsReader().read(answer, 0, answer.length, visitor as OwnerVisitor);
    this.server.closed(link);
    return answers.join(', ');
  }
}

test('a settlement that is resent on a new link gets the same acknowledgement', () => {
  const fixture = new RelayFixture();
  expect(fixture.complete(8)).toBe('settled 8 to 8');
  expect(fixture.complete(8)).toBe('settled 8 to 8');
});

test('the settlements of a gateway are kept for a minute after its last link has closed', () => {
  const fixture = new RelayFixture();
  for (let link = 0; link < 3; link++) {
    expect(fixture.complete(8)).toBe('settled 8 to 8');
    fixture.clock.advance(59_000);
  }
  fixture.clock.advance(2000);
  expect(fixture.complete(8)).toBe('precondition 8');
});

test('a closed relay server leaves no timer', () => {
  const fixture = new RelayFixture();
  fixture.complete(8);
  fixture.server.close();
  expect(fixture.clock.pending).toBe(0);
});

test('uncommitted settlements are deduplicated however many there are', () => {
  const fixture = new RelayFixture();
  fixture.owner.isLogAvailable = false;
  for (let call = 0; call < 25_000; call++) fixture.complete(call, call);
  fixture.owner.isLogAvailable = true;
  expect(fixture.complete(0, 0)).toBe('settled 0 to 0');
});

test('a second settlement of the same lease is refused', () => {
  const fixture = new RelayFixture();
  expect(fixture.complete(8)).toBe('settled 8 to 8');
  expect(fixture.complete(9)).toBe('precondition 9');
});

test('a settlement that only a former owner accepted is applied by the new owner', () => {
  const fixture = new RelayFixture();
  expect(fixture.complete(8)).toBe('settled 8 to 8');
  fixture.owner = new FakeOwner();
  expect(fixture.complete(8)).toBe('settled 8 to 8');
  expect(fixture.complete(9)).toBe('precondition 9');
});

test('the settlements that a stopped owner accepted do not keep it in memory', async () => {
  const fixture = new RelayFixture();
  fixture.complete(8);
  const former = new WeakRef(fixture.owner);
  fixture.owner = new FakeOwner();
  // The target of a WeakRef stays alive until the end of the tick.
  await setImmediate();
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  expect(former.deref()).toBeUndefined();
});
