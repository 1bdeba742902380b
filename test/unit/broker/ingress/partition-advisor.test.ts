import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, jest, test } from '@jest/globals';
import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { findInPartitions } from '../../../../src/broker/tasks/views.ts';
import { TaskIds } from '../../../../src/client/session/task-ids.ts';
import { idOf } from '../../../../src/client/subtasks/subtask-ids.ts';
import { namedPartition } from '../../../../src/core/placement/partition-id.ts';
import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import { ImportedTaskSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { CancelOutcome } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ResultSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { NamespaceMapper } from '../../../../src/wire/native/namespace-mapper.ts';
import { UNRESTRICTED_CALLER } from '../../../support/brokers/api.ts';
import type { SimBroker } from '../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

const OCR = 'type:ocr';

/** The brokers `a` and `b`, with one partition of {@link OCR} in each of four shards. */
function start({ spread = 4, ...options } = {}) {
  const cluster = new SimBrokers(4, options);
  const [a, b] = cluster.start('a', 'b') as [SimBroker, SimBroker];
  const setSpread = (count: number): void => {
    const { version } = a.broker.shardMap.layout.rules;
    const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread: count }];
    a.broker.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    cluster.clock.advance(2000);
  };
  setSpread(spread);
  /** The brokers of the partitions that `gateway` suggests. */
  const suggestedBy = (gateway: SimBroker): string[] => {
    const owners = gateway.broker.advisor.suggest(OCR).map((at) => cluster.ownerOf(`${OCR}~${at}`).broker.id);
    return [...new Set(owners)].sort();
  };
  /** The number of tasks in each mailbox that has any. */
  const queued = (): Record<string, number> =>
    Object.fromEntries(
      cluster.brokers
        .flatMap(({ broker }) => broker.owners)
        .flatMap(({ state: { mailboxes } }) =>
          [...mailboxes.entries()].map(([name, id]) => [name, mailboxes.queued[id]!] as const),
        )
        .filter(([, count]) => count > 0),
    );
  /** A client that generates ids as the SDK does. */
  const connect = (gateway: SimBroker, caller = UNRESTRICTED_CALLER) => {
    const client = gateway.connect({ hello: {} }, caller);
    const ids = new TaskIds(cluster.random);
    let read = 0;
    const publish = (tasks: readonly object[]) => {
      for (const frame of client.received.slice(read)) frame.suggestions.forEach((one) => ids.suggested(one));
      read = client.received.length;
      const sent = tasks.map((task) => ({ id: ids.next(OCR), to: OCR, ...task }));
      client.send({ publish: [{ tasks: sent, checkDuplicates: [0] }] });
      cluster.clock.advance(50);
      return { ids: sent.map(({ id }) => id), ack: client.received.flatMap((one) => one.publishAck).at(-1)! };
    };
    return { client, publish, suggestions: () => client.received.flatMap((frame) => frame.suggestions) };
  };
  return { cluster, a, b, setSpread, suggestedBy, queued, connect };
}

describe('a generated id', () => {
  test('names a partition of its gateway, where any broker finds the task and recognizes a repeat', () => {
    const { cluster, a, b, queued, connect } = start();
    const [near, far] = [connect(a), connect(b)];
    near.publish([{ to: OCR, ttlMs: 1n }]);
    const [id] = near.publish([{}]).ids as [string];
    const partition = `${OCR}~${namedPartition(id)}`;
    expect(cluster.ownerOf(partition)).toBe(a);
    expect(far.publish([{ id }]).ack.duplicates).toEqual([0]);
    expect(queued()[partition]).toBe(1);
    expect(b.broker.mailboxOf(OCR, id)).toBe(partition);
    far.client.send({ cancel: [{ call: 1n, mailbox: OCR, taskId: id }] });
    cluster.clock.advance(50);
    expect(far.client.received.flatMap(({ cancel }) => cancel)).toMatchObject([
      { outcome: CancelOutcome.CANCELLED },
    ]);
    expect(near.suggestions()).toHaveLength(1);
  });

  test('of the broker names a partition at once, unless the task has a key', () => {
    const { a, connect } = start();
    const { assigned } = connect(a).publish([{ id: '' }, { id: '', serialKey: 'k' }]).ack;
    expect(assigned.map(({ id }) => namedPartition(id))).toEqual([
      a.broker.advisor.suggest(OCR)[0],
      undefined,
    ]);
  });

  test('does not override a serial key', () => {
    const { a, queued, connect } = start();
    connect(a).publish([0, 1, 2, 3].map((at) => ({ id: `0123456789ab~p${at}`, serialKey: 'k' })));
    expect(Object.values(queued())).toEqual([4]);
  });

  test('that names a missing partition selects one by its remainder, in a publish, a migration and an import', () => {
    const { a, b, setSpread, queued, connect } = start();
    const id = '0123456789ab~p7';
    connect(a).publish([{ id }]);
    for (const [spread, mailbox] of [
      [4, `${OCR}~3`],
      [3, `${OCR}~1`],
      [1, OCR],
    ] as const) {
      setSpread(spread);
      expect(connect(b).publish([{ id }]).ack.duplicates).toEqual([0]);
      expect(queued()).toEqual({ [mailbox]: 1 });
      const importer = new TaskImporter('another log', a.broker.shardMap);
      const task = {
        case: 'task',
        value: toBinary(TaskSchema, create(TaskSchema, { id, to: OCR })),
      } as const;
      const result = toBinary(ResultSchema, create(ResultSchema, { taskId: id, to: OCR }));
      const kept = { deadReason: 'retention', content: { case: 'result', value: result } } as const;
      const imported = [{ content: task }, kept].map((one) =>
        importer.convert(create(ImportedTaskSchema, { mailbox: OCR, ...one })),
      );
      expect(imported.map((entry) => entry.mailbox)).toEqual([mailbox, `dead:reply:${mailbox}`]);
    }
  });
});

describe('a sub-task', () => {
  /** A root that a worker at `a` holds. Its sub-tasks go to the same capability, and wait there. */
  function startTree() {
    const world = start();
    const { cluster, a, connect } = world;
    const publisher = connect(a);
    const number = [0, 1, 2, 3].find((at) => cluster.ownerOf(`${OCR}~${at}`) === a)!;
    // With three partitions, the root and its sub-tasks are in different ones.
    const id = `0123456789ab~p${number + 4}`;
    const worker = a.connect({ hello: {}, attach: [{ attachment: 1, mailbox: OCR, window: 1 }] });
    publisher.publish([{ id }]);
    cluster.clock.advance(500);
    const children = (count: number, fields = {}) =>
      Array.from({ length: count }, (_, at) => ({
        id: idOf([`${at}`]),
        parent: { mailbox: OCR, id, privateId: true },
        ...fields,
      }));
    return { ...world, publisher, worker, id, children, home: `${OCR}~${number}` };
  }

  test('stays in the shard of its root, where any broker finds it and recognizes a repeat', () => {
    const { cluster, b, connect, queued, publisher, children, home } = startTree();
    const tasks = children(8);
    publisher.publish(tasks);
    const far = connect(b);
    expect(far.publish(tasks).ack).toMatchObject({ duplicates: [0], refused: [] });
    cluster.clock.advance(3000);
    expect(queued()).toEqual({ [home]: 8 });
    far.client.send({
      cancel: tasks.map(({ id }, at) => ({ call: BigInt(at + 1), mailbox: OCR, taskId: id })),
    });
    cluster.clock.advance(500);
    expect(queued()).toEqual({});
  });

  test('of a task with a serial key is created without a call to another broker', () => {
    const { cluster, a, b, connect } = start();
    const worker = a.connect({ hello: {}, attach: [{ attachment: 1, mailbox: OCR, window: 32 }] });
    const { ids } = connect(b).publish(
      Array.from({ length: 32 }, (_, at) => ({ id: `turn-${at}`, serialKey: `chat-${at}` })),
    );
    cluster.until(() => worker.deliveries.length === ids.length);
    // The key has put the parent at `a`, but its id leads to `b`.
    const id = ids.find(
      (each) =>
        findInPartitions(a.broker.owners, OCR, each) && b.broker.ownerOf(a.broker.mailboxOf(OCR, each)),
    )!;
    const call = jest.spyOn(a.broker.router.options.peers!, 'call');
    const { ack } = connect(a).publish([{ id: idOf(['0']), parent: { mailbox: OCR, id, privateId: true } }]);
    expect(ack).toMatchObject({ created: [0], refused: [] });
    expect(call.mock.calls.map(([, method]) => method)).toEqual([]);
  });

  test('keeps its result there', () => {
    const { cluster, queued, publisher, children, home, a } = startTree();
    const tasks = children(8, { keepResult: true, requester: 'eve' });
    publisher.publish(tasks);
    for (const { id } of tasks) a.broker.cancel(OCR, id, '', () => {});
    cluster.clock.advance(300);
    expect(queued()).toEqual({ [`dead:reply:${home}`]: 8, 'reply:eve': 8 });
    // Unread failures expire, because they could answer the requests of a replayed root.
    cluster.clock.advance(3000);
    expect(queued()).toEqual({ [`dead:reply:${home}`]: 8 });
  });

  test.each([4, 3])('runs again after a replay of its root, with %d partitions by then', (spread) => {
    const { cluster, setSpread, queued, publisher, worker, children, id } = startTree();
    const tasks = children(8, { keepResult: true, requester: 'eve' });
    publisher.publish(tasks);
    const verdict = { case: 'failed', value: { error: 'no' } } as const;
    const settlements = [{ lease: worker.deliveries[0]!.lease, verdict }];
    worker.send({ detach: [{ attachment: 1 }], settle: [{ batch: 1n, settlements }] });
    cluster.clock.advance(500);
    setSpread(spread);
    const owners = cluster.brokers.flatMap(({ broker }) => broker.owners);
    const { owner, slot } = findInPartitions(owners, OCR, id) as { owner: Owner; slot: number };
    owner.tasks.repairs.redrive(slot, cluster.clock.now());
    cluster.clock.advance(500);
    expect(publisher.publish(tasks).ack).toMatchObject({ created: [0], refused: [] });
    cluster.clock.advance(500);
    const counts = Object.entries(queued()).filter(([name]) => name.includes(OCR));
    expect(counts.filter(([name]) => name.startsWith('dead:'))).toEqual([]);
    expect(counts.reduce((sum, [, count]) => sum + count, 0)).toBe(9);
  });

  test('is hashed in a wide tree', () => {
    const { queued, publisher, children } = startTree();
    publisher.publish(children(60));
    expect(Object.keys(queued()).length).toBeGreaterThan(2);
  });

  test('with a chosen id that looks like a derived one is deduplicated by its mailbox', () => {
    const { queued, publisher, children, id } = startTree();
    const tasks = children(8, { parent: { mailbox: OCR, id } });
    publisher.publish(tasks);
    publisher.publish(tasks.map((task) => ({ id: task.id })));
    expect(Object.values(queued()).reduce((sum, count) => sum + count)).toBe(8);
  });

  test('with a chosen id is hashed, whatever placement its publisher claims', () => {
    const { a, cluster, queued, publisher, id } = startTree();
    const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
    publisher.publish(ids.map((chosen) => ({ id: chosen, parent: { mailbox: OCR, id, placement: 1 } })));
    cluster.clock.advance(3000);
    const hashed = Map.groupBy(ids, (chosen) => a.broker.mailboxOf(OCR, chosen));
    expect(queued()).toEqual(Object.fromEntries([...hashed].map(([name, some]) => [name, some.length])));
  });
});

describe('a gateway', () => {
  test('names the mailbox without its namespace', () => {
    const { a, connect } = start();
    const tenant = connect(a, { ...UNRESTRICTED_CALLER, names: NamespaceMapper.of('acme') });
    tenant.publish([{}]);
    expect(tenant.suggestions()).toMatchObject([{ mailbox: OCR, partitions: [expect.any(Number)] }]);
  });

  test('follows the workers, and tells an idle session with the next heartbeat', () => {
    const { cluster, a, b, suggestedBy, connect } = start();
    const publisher = connect(a);
    publisher.publish([{}]);
    const work = (broker: SimBroker): void => {
      broker.connect({ hello: {}, attach: [{ attachment: 1, mailbox: OCR }] });
      cluster.clock.advance(500);
    };
    work(b);
    expect([suggestedBy(a), suggestedBy(b)]).toEqual([['b'], ['b']]);
    publisher.client.send({ heartbeat: {} });
    cluster.clock.advance(50);
    expect(publisher.suggestions().at(-1)!.partitions).toEqual(b.broker.advisor.suggest(OCR));
    work(a);
    expect([suggestedBy(a), suggestedBy(b)]).toEqual([['a'], ['b']]);
  });

  test('gives a part of its tasks away while it is overloaded', () => {
    const { cluster, a, suggestedBy } = start();
    const after = (utilization: number): string[] => {
      a.utilization = utilization;
      cluster.clock.advance(3000);
      return suggestedBy(a);
    };
    expect([after(0.8), after(0.8), after(1), after(0.8), after(0.2)]).toEqual([
      ['a'],
      ['a'],
      ['a', 'b'],
      ['a', 'b'],
      ['a'],
    ]);
  });

  test('avoids the partitions of a broker that drains', () => {
    const { cluster, a, b, suggestedBy } = start();
    expect(suggestedBy(a)).toEqual(['a']);
    a.broker.drain();
    cluster.clock.advance(3000);
    expect([suggestedBy(a), suggestedBy(b)]).toEqual([['b'], ['b']]);
  });

  test('suggests nothing while one broker owns all partitions, and another has other shards', () => {
    const { cluster, a, b, suggestedBy } = start({ spread: 2 });
    const pin = (...owners: string[]): void => {
      const first = a.broker.shardOf(`${OCR}~0`);
      owners.forEach((owner, at) => {
        a.broker.cluster.move((first + at) % 4, owner, () => {});
        cluster.clock.advance(1500);
      });
    };
    pin('a', 'a', 'b', 'b');
    expect([suggestedBy(a), suggestedBy(b)]).toEqual([[], []]);
    pin('a', 'b');
    expect([suggestedBy(a), suggestedBy(b)]).toEqual([['a'], ['b']]);
  });

  test('with a throttle', () => {
    const { a, suggestedBy } = start({
      throttles: new Throttles([{ mailboxes: 'type:*', max: 5, perMs: 0 }]),
    });
    expect(suggestedBy(a)).toEqual(['a']);
  });

  test('lets a backlog use the depth of all partitions', () => {
    const { a, queued, connect } = start();
    const { publish } = connect(a);
    const tasks = Array.from({ length: 50 }, () => ({}));
    while (publish(tasks).ack.refused.length === 0);
    // Each of the four partitions holds 1000 tasks.
    expect(Object.values(queued()).reduce((sum, count) => sum + count)).toBeGreaterThan(3400);
  });
});
