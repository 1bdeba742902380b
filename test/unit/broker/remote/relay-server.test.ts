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
import type { ShardManager } from '../../../../src/broker/shard-manager.ts';
import type { Link } from '../../../../src/cluster/link.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { EdgeOps } from '../../../../src/wire/peer/gateway-ops.ts';
import { SettlementSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseName } from '../../../../src/wire/native/lease.ts';
import { LEASE_BYTES, writeLease } from '../../../../src/wire/native/lease.ts';
import type { OwnerVisitor } from '../../../../src/wire/peer/owner-ops.ts';
import { OwnerOpsReader } from '../../../../src/wire/peer/owner-ops.ts';
import { VirtualClock } from '../../../support/clock.ts';

/** A fake owner whose tasks can be completed once each. */
class Tasks {
  readonly begun = { revision: 1, counter: 1 };
  /** Whether its log acknowledges appends. */
  answers = true;
  private readonly done = new Set<number>();
  readonly holders = {
    open: ({ order }: LeaseName): number => {
      if (this.done.has(order)) throw new HubError('precondition', 'the lease has ended');
      return order;
    },
    isHolder: () => true,
    executor: () => '',
  };
  readonly endings = { succeed: (slot: number) => this.done.add(slot) };
  readonly throttling = { settled: () => {} };

  settled(durable: () => void): void {
    if (this.answers) durable();
  }
}

/** A relay server, and a gateway with one session. */
class Bench {
  owner = new Tasks();
  private readonly guests = new RelayServer({
    clock: new VirtualClock(),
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
    this.guests.opened(link);
    const lease = Buffer.alloc(LEASE_BYTES);
    writeLease(lease, 0, { shard: 0, order, tag: 7, delivery: 1, epoch: 1, slot: 3 });
    const settlement = create(SettlementSchema, { lease, verdict: { case: 'completed', value: {} } });
    const bytes = toBinary(SettlementSchema, settlement);
    const writer = new ByteWriter(1024);
    const ops = new EdgeOps({ writer, touch() {} });
    ops.session(1, { id: '0123456789abcdef', incarnation: 1, client: 'test' });
    ops.settle(1, call, bytes, 0, bytes.length);
    const said = writer.take();
    this.guests.received(link, said, 0, said.length);
    const answers: string[] = [];
    const visitor: Partial<OwnerVisitor> = {
      settled: (first, count) => answers.push(`settled ${first} to ${first + count - 1}`),
      refused: (of, { code }) => answers.push(`${code} ${of}`),
    };
    const answer = link.writer.take();
    new OwnerOpsReader().read(answer, 0, answer.length, visitor as OwnerVisitor);
    this.guests.closed(link);
    return answers.join(', ');
  }
}

test('a settlement that is resent on a new link gets the same acknowledgement', () => {
  const bench = new Bench();
  expect(bench.complete(8)).toBe('settled 8 to 8');
  expect(bench.complete(8)).toBe('settled 8 to 8');
});

test('uncommitted settlements are deduplicated however many there are', () => {
  const bench = new Bench();
  bench.owner.answers = false;
  for (let call = 0; call < 25_000; call++) bench.complete(call, call);
  bench.owner.answers = true;
  expect(bench.complete(0, 0)).toBe('settled 0 to 0');
});

test('a second settlement of the same lease is refused', () => {
  const bench = new Bench();
  expect(bench.complete(8)).toBe('settled 8 to 8');
  expect(bench.complete(9)).toBe('precondition 9');
});

test('a settlement that only a former owner accepted is applied by the new owner', () => {
  const bench = new Bench();
  expect(bench.complete(8)).toBe('settled 8 to 8');
  bench.owner = new Tasks();
  expect(bench.complete(8)).toBe('settled 8 to 8');
  expect(bench.complete(9)).toBe('precondition 9');
});

test('the settlements that a stopped owner accepted do not keep it in memory', async () => {
  const bench = new Bench();
  bench.complete(8);
  const former = new WeakRef(bench.owner);
  bench.owner = new Tasks();
  // The target of a WeakRef stays alive until the end of the tick.
  await setImmediate();
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  expect(former.deref()).toBeUndefined();
});
