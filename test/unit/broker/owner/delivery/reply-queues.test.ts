import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { BulkOperations } from '../../../../../src/broker/admin/bulk-operations.ts';
import { MailboxList } from '../../../../../src/broker/queries/mailboxes/list.ts';
import { attached, mailboxTotals } from '../../../../../src/broker/queries/mailboxes/totals.ts';
import {
  ListMailboxesRequestSchema,
  PurgeMailboxRequestSchema,
} from '../../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { SimClient } from '../../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const RESULTS = [{ attachment: 1, mailbox: 'reply:ann', window: 1 }];

/**
 * A session of ann at one of three brokers has requested two results, and holds the first. Another session of ann also
 * reads results.
 */
function setUp(where: 'owner' | 'gateway') {
  const world = new SimBrokers(6);
  world.start('a', 'b', 'c');
  const owner = world.ownerOf('reply:ann');
  const gateway = world.otherThan(owner);
  const requester = { owner, gateway }[where].connect({ hello: { incarnation: 1 }, attach: RESULTS });
  world.clock.advance(100);
  const tasks = ['1', '2'].map((id) => ({ id, to: 'clerk', requester: 'ann' }));
  requester.send({ publish: [{ batch: 1n, tasks }] });
  const worker = owner.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 10 }],
  });
  world.clock.advance(100);
  worker.send({ settle: [{ batch: 1n, settlements: worker.deliveries.map(({ lease }) => ({ lease })) }] });
  world.clock.advance(100);
  const other = owner.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'reply:ann', window: 10 }],
  });
  world.clock.advance(3000);
  expect([requester.deliveries.length, other.deliveries.length]).toEqual([1, 0]);
  return { world, owner, gateway, third: world.otherThan(owner, gateway), asker: requester, other };
}

const countOf = ({ deliveries }: SimClient): number => deliveries.length;

/** Runs the world until the promise is resolved. */
async function resolved<T>({ clock }: SimBrokers, promise: Promise<T>): Promise<T> {
  let outcome: { value: T } | undefined;
  void promise.then((value) => (outcome = { value }));
  for (let step = 0; step < 100 && !outcome; step++) {
    await Promise.resolve();
    clock.advance(5);
  }
  if (!outcome) throw new Error('the promise is not resolved within 500 ms');
  return outcome.value;
}

describe.each(['owner', 'gateway'] as const)('the reply queue of a session at the %s', (where) => {
  test('results go to another session of the agent when their session stops reading them', () => {
    const { world, asker: requester, other } = setUp(where);
    requester.send({ detach: [{ attachment: 1 }] });
    world.clock.advance(3000);
    expect(countOf(other)).toBe(1);
  });

  test('results are kept for their session while their shard moves', () => {
    const { world, owner, third, asker: requester, other } = setUp(where);
    third.broker.cluster.move(owner.broker.shardOf('reply:ann'), third.broker.id, () => {});
    world.until(() => third.broker.ownerOf('reply:ann') !== undefined);
    world.clock.advance(3000);
    requester.send({ settle: [{ batch: 1n, settlements: [{ lease: requester.deliveries[0]!.lease }] }] });
    world.clock.advance(100);
    expect([countOf(requester), countOf(other)]).toEqual([2, 0]);
  });

  test.each(['owner', 'gateway', 'third'] as const)(
    'results are kept for their session while it moves to the %s',
    (to) => {
      const fixture = setUp(where);
      const { world, asker: requester, other } = fixture;
      requester.disconnect();
      world.clock.advance(3000);
      const hello = {
        incarnation: 2,
        sessionId: requester.welcome!.sessionId,
        inFlight: requester.deliveries.map(({ lease }) => lease),
        attachmentsComplete: true,
      };
      const attach = [{ attachment: 2, mailbox: 'ann', window: 1 }, ...RESULTS];
      const back = fixture[to].connect({ hello, attach });
      world.clock.advance(3000);
      back.send({ settle: [{ batch: 1n, settlements: [{ lease: requester.deliveries[0]!.lease }] }] });
      world.clock.advance(100);
      expect([countOf(back), countOf(other)]).toEqual([1, 0]);
    },
  );
});

describe.each(['the owner of the tasks', 'another broker'] as const)(
  'direct results for a session at %s',
  (where) => {
    /** Three capabilities in shards of their own, other than that of ann's reply mailbox. */
    function setUpDirect({ window = 10, resultBytes = 2000 } = {}) {
      const world = new SimBrokers(12, { taskBytes: 1_000_000 });
      world.start('a', 'b', 'c');
      const { broker } = world.brokers[0];
      const names = Array.from({ length: 50 }, (_, index) => `type:t${index}`);
      const byShard = Map.groupBy(names, (name) => broker.shardOf(name));
      byShard.delete(broker.shardOf('reply:ann'));
      const mailboxes = [...byShard.values()].map(([name]) => name).slice(0, 3);
      const owner = world.ownerOf(mailboxes[0]);
      const gateway = where === 'another broker' ? world.otherThan(owner) : owner;
      const connect = (at = gateway, size = window) =>
        at.connect({
          hello: { incarnation: 1 },
          attach: [{ attachment: 1, mailbox: 'reply:ann', window: size }],
        });
      const requester = connect();
      const attach = mailboxes.map((mailbox, index) => ({ attachment: index + 1, mailbox, window: 100 }));
      const worker = owner.connect({ hello: { incarnation: 1 }, attach });
      world.clock.advance(100);
      let batch = 0n;
      const settle = (
        client: SimClient,
        deliveries: SimClient['deliveries'],
        payload = new Uint8Array(0),
      ) => {
        const verdict = { case: 'completed', value: { payload } } as const;
        for (const { lease } of deliveries)
          client.send({ settle: [{ batch: ++batch, settlements: [{ lease, verdict }] }] });
      };
      /** Publishes a task to each of these mailboxes, and completes them all. */
      const request = (targets: readonly string[]) => {
        const before = worker.deliveries.length;
        const tasks = targets.map((to) => ({ id: `task-${++batch}`, to, requester: 'ann' }));
        requester.send({ publish: [{ batch: ++batch, tasks }] });
        world.until(() => worker.deliveries.length === before + tasks.length);
        // The binding of a session at another broker has to arrive first. Leases are written only after 20 ms.
        world.clock.advance(10);
        settle(worker, worker.deliveries.slice(before), new Uint8Array(resultBytes));
      };
      const owners = () => world.brokers.flatMap(({ broker }) => broker.owners);
      const shardsWithResults = () =>
        owners().flatMap(({ shard, state }) => (state.resultBytes > 0 ? [shard] : []));
      const home = broker.shardOf('reply:ann');
      return {
        world,
        gateway,
        mailboxes,
        requester,
        connect,
        settle,
        request,
        owners,
        shardsWithResults,
        home,
      };
    }

    const idsOf = ({ deliveries }: SimClient) => deliveries.map(({ result }) => result?.taskId);
    const times = (count: number, mailboxes: readonly string[]) =>
      Array.from({ length: count }, () => mailboxes).flat();

    test('a round trip waits for 2 commits', () => {
      const { world, mailboxes, requester, request } = setUpDirect();
      const extents = () => Array.from({ length: 12 }, (_, shard) => world.log.extent(shard));
      // An idle owner confirms its ownership with one more commit.
      request([mailboxes[0]]);
      world.until(() => requester.deliveries.length === 1);
      const before = extents();
      request([mailboxes[0]]);
      world.until(() => requester.deliveries.length === 2);
      const written = extents()
        .map(({ last, bytes }, shard) => ({
          records: last - before[shard].last,
          bytes: bytes - before[shard].bytes,
        }))
        .filter(({ records }) => records > 0);
      const sum = (field: 'records' | 'bytes') => written.reduce((total, one) => total + one[field], 0);
      expect({
        commits: sum('records'),
        copies: Math.floor(sum('bytes') / 2000),
        shards: written.length,
      }).toEqual({ commits: 2, copies: 1, shards: 1 });
    });

    test('one window covers the results of all shards, and can be widened', () => {
      const { world, mailboxes, requester, settle, request } = setUpDirect({ window: 2 });
      request(times(3, mailboxes));
      world.clock.advance(100);
      const counts = [countOf(requester)];
      settle(requester, requester.deliveries.slice(0, 1));
      world.clock.advance(100);
      counts.push(countOf(requester));
      requester.send({ window: [{ attachment: 1, window: 8 }] });
      world.clock.advance(100);
      expect([...counts, new Set(idsOf(requester)).size]).toEqual([2, 3, 9]);
    });

    test('a result that waits at the gateway survives a list of leases', () => {
      const { world, mailboxes, requester, settle, request } = setUpDirect({ window: 1 });
      request(mailboxes.slice(0, 2));
      world.clock.advance(100);
      for (let count = 0; count < 2; count++) requester.send({ heartbeat: { inFlight: 7 } });
      const [first] = requester.deliveries;
      settle(requester, [first]);
      world.clock.advance(100);
      expect(requester.received.some(({ listInFlight }) => listInFlight)).toBe(true);
      requester.send({ inFlight: { leases: [first.lease] } });
      world.clock.advance(100);
      expect(countOf(requester)).toBe(2);
    });

    test('results that wait at the gateway survive the move of their shards to that broker', () => {
      const { world, gateway, mailboxes, requester, request } = setUpDirect({ window: 1 });
      request(mailboxes);
      world.clock.advance(100);
      const { broker } = gateway;
      for (const mailbox of mailboxes) {
        broker.cluster.move(broker.shardOf(mailbox), broker.id, () => {});
        world.until(() => broker.ownerOf(mailbox) !== undefined);
      }
      world.clock.advance(100);
      expect(countOf(requester)).toBe(1);
      requester.send({ window: [{ attachment: 1, window: 10 }] });
      world.clock.advance(100);
      expect([countOf(requester), new Set(idsOf(requester)).size]).toEqual([3, 3]);
    });

    test('a slow reader of large results makes the gateway keep only a few, and gets each once', () => {
      const fixture = setUpDirect({ window: 8, resultBytes: 900_000 });
      const { world, mailboxes, requester, settle, request, owners } = fixture;
      for (const mailbox of times(8, mailboxes)) {
        request([mailbox]);
        world.clock.advance(10);
      }
      const leases = owners().reduce((sum, { queues }) => sum + queues.leaseTable.count(), 0);
      expect([countOf(requester), leases]).toEqual([8, 8 + 5]);
      for (let settled = 0, round = 0; round < 5; round++) {
        const unread = requester.deliveries.slice(settled);
        settled += unread.length;
        settle(requester, unread);
        world.clock.advance(500);
      }
      expect([countOf(requester), new Set(idsOf(requester)).size]).toEqual([24, 24]);
    });

    test('results for which the session has no credit move to the shard of the reply mailbox', () => {
      const { world, mailboxes, requester, settle, request, shardsWithResults, home } = setUpDirect({
        window: 1,
      });
      request(times(3, mailboxes.slice(0, 1)));
      world.clock.advance(3000);
      settle(requester, requester.deliveries);
      world.clock.advance(100);
      expect([countOf(requester), shardsWithResults()]).toEqual([2, [home]]);
    });

    test.each([
      ['ends', { goodbye: true }, 6],
      ['stops reading', { detach: [{ attachment: 1 }] }, 5],
    ] as const)('another session of the agent gets the results of one that %s', (_, frame, expected) => {
      const { world, mailboxes, requester, connect, request } = setUpDirect({ window: 1 });
      const other = connect(world.brokers[2], 10);
      request(times(2, mailboxes));
      world.clock.advance(100);
      expect([countOf(requester), countOf(other)]).toEqual([1, 0]);
      requester.send(frame);
      world.clock.advance(100);
      expect([countOf(other), new Set(idsOf(other)).size]).toEqual([expected, expected]);
    });

    test('a purge of the reply mailbox includes the direct results that have no lease', async () => {
      const { world, mailboxes, request } = setUpDirect({ window: 1 });
      const [bulk] = world.brokers.map(({ broker }) => new BulkOperations(broker, world.clock));
      request(times(3, mailboxes.slice(0, 1)));
      world.clock.advance(100);
      const purging = bulk.purge(create(PurgeMailboxRequestSchema, { mailbox: 'reply:ann' }));
      const { purged } = await resolved(world, purging);
      expect(purged).toBe(2n);
    });

    test.each([
      { order: 'name', fullestFirst: false },
      { order: 'size', fullestFirst: true },
    ])(
      'pages by $order list a reply queue once, with its results in all shards',
      async ({ fullestFirst }) => {
        const { world, mailboxes, request } = setUpDirect({ window: 1 });
        const [list] = world.brokers.map(({ broker }) => new MailboxList(broker, world.clock));
        request(times(3, mailboxes));
        world.clock.advance(3000);
        const counts: bigint[] = [];
        let pageToken = '';
        do {
          const fields = { prefix: 'reply:ann', pageSize: 1, pageToken, fullestFirst };
          const listing = list.list({ namespace: '', request: create(ListMailboxesRequestSchema, fields) });
          const page = await resolved(world, listing);
          counts.push(...page.mailboxes.map(({ queued, running }) => queued + running));
          pageToken = page.nextPageToken;
        } while (pageToken !== '');
        expect(counts).toEqual(fullestFirst ? [9n, 0n] : [0n, 9n]);
      },
    );

    test('a reply queue counts as one mailbox with one worker', async () => {
      const { world, mailboxes, request, owners } = setUpDirect();
      request(mailboxes);
      world.clock.advance(100);
      const totals = await resolved(world, mailboxTotals(owners(), world.clock));
      const { workers } = await resolved(world, attached(owners(), world.clock));
      const limited = owners().reduce((sum, { state }) => sum + state.mailboxes.countedSize, 0);
      // Three capabilities, the reply mailbox and the reply queue.
      expect([totals.mailboxes, limited, workers]).toEqual([5, 5, 5]);
    });

    test('the bindings of a session that has stopped publishing are removed', () => {
      const { world, gateway, mailboxes, requester, settle, request } = setUpDirect();
      const session = gateway.broker.sessions.getLocal(requester.welcome!.sessionId)!;
      request(mailboxes);
      world.clock.advance(100);
      settle(requester, requester.deliveries);
      const bindingsAfter = (intervals: number): number => {
        for (let interval = 0; interval < intervals; interval++) {
          requester.send({ heartbeat: {} });
          session.checkAlive(world.clock.now());
        }
        return [...session.bindings()].length;
      };
      expect([bindingsAfter(38), bindingsAfter(4)]).toEqual([4, 1]);
    });
  },
);

test('a broker that stops without a successor leaves no unleased direct result', () => {
  const world = new SimBrokers(4);
  const [only] = world.start('a');
  const { broker } = only;
  const requester = only.connect({ hello: { incarnation: 1 }, attach: RESULTS });
  const worker = only.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 10 }],
  });
  const tasks = ['1', '2', '3'].map((id) => ({ id, to: 'clerk', requester: 'ann' }));
  requester.send({ publish: [{ batch: 1n, tasks }] });
  world.clock.advance(100);
  const settlements = worker.deliveries.map(({ lease }) => ({ lease }));
  worker.send({ settle: [{ batch: 1n, settlements: settlements.slice(0, 2) }] });
  world.clock.advance(100);
  broker.evacuate('the broker is stopping', 1000);
  worker.send({ settle: [{ batch: 2n, settlements: settlements.slice(2) }] });
  world.until(() => broker.settled);
  const { state } = broker.ownerOf('clerk')!;
  const direct = [...state.tasks.slots()].filter((slot) => state.isDirect(slot));
  expect([direct.length, countOf(requester)]).toEqual([1, 1]);
});
