import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { describe, expect, jest, test } from '@jest/globals';
import { ShardScrubs } from '../../../../src/broker/erasure/shard-scrubs.ts';
import { ShardSweeps } from '../../../../src/broker/erasure/shard-sweeps.ts';
import { OutboxWriter } from '../../../../src/broker/owner/log/outbox-writer.ts';
import { blobOf } from '../../../../src/broker/owner/offload/pack-name.ts';
import { loadResult } from '../../../../src/broker/tasks/task-content.ts';
import { findTaskIn } from '../../../../src/broker/tasks/views.ts';
import { digestList } from '../../../../src/core/erasure/digest.ts';
import type { ScrubStatus } from '../../../../src/core/erasure/scrub.ts';
import type { Selector } from '../../../../src/core/erasure/selector.ts';
import { hashSelector } from '../../../../src/core/erasure/selector.ts';
import type { SweepPage } from '../../../../src/core/erasure/sweep.ts';
import type { Done } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { WatchTasksRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Result, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ERASED } from '../../../../src/wire/native/tasks/result.ts';
import { ofUser } from '../../../support/fixtures/history-erasure.ts';
import type { SimBrokersOptions, SimClient } from '../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

const ANN = { user: 'ann' };
const SECRET = Buffer.from('SECRET'.padEnd(2000, '.'));

/** Brokers with two shards and no history, and a client that publishes as `app`. */
class Fixture {
  readonly world: SimBrokers;
  readonly client: SimClient;
  private readonly parts: { sweeps: ShardSweeps; scrubs: ShardScrubs }[] = [];
  private readonly recorded = new Set<string>();
  private batch = 0n;

  constructor(options: SimBrokersOptions = {}) {
    this.world = new SimBrokers(2, options);
    this.addBroker('a');
    this.client = this.world.brokers[0].connect({ hello: { incarnation: 1 } });
  }

  addBroker(id: string): void {
    const { broker } = this.world.start(id).at(-1)!;
    const { clock } = this.world;
    this.parts.push({ sweeps: new ShardSweeps(broker, clock), scrubs: new ShardScrubs(broker, clock) });
  }

  get broker() {
    return this.world.brokers[0].broker;
  }

  send(frame: Parameters<SimClient['send']>[0]): void {
    this.client.send(frame);
    this.world.clock.advance(50);
  }

  publish(...tasks: MessageInitShape<typeof TaskSchema>[]): void {
    const named = tasks.map((task) => ({ to: 'tool', requester: 'app', ...task }));
    this.send({ publish: [{ batch: ++this.batch, tasks: named }] });
  }

  /** Completes the waiting tasks of `tool` with a secret. */
  work(): void {
    this.send({ attach: [{ attachment: 9, mailbox: 'tool', window: 100 }] });
    const verdict = { case: 'completed', value: { payload: SECRET } } as const;
    const settlements = this.client.deliveries
      .filter(({ task }) => task)
      .map(({ lease }) => ({ lease, verdict }));
    this.send({ detach: [{ attachment: 9 }], settle: [{ batch: ++this.batch, settlements }] });
  }

  get results(): Result[] {
    return this.client.deliveries.flatMap(({ result }) => result ?? []);
  }

  keptResult(id: string): Result | undefined {
    return this.call((done) => loadResult(findTaskIn(this.broker.owners, 'tool', id)!, done));
  }

  /** One sweep. Returns the number of tasks that it has found, and of the items that it has erased. */
  sweep(selector = ofUser('ann'), { deletes = true, afterPage = (): void => {} } = {}) {
    const recorded = digestList(this.recorded);
    const sweep = { namespace: '', selector: hashSelector(selector, 'salt'), untilMs: 0, recorded, deletes };
    const found = new Set<string>();
    let erased = 0;
    let blocked: string | undefined;
    for (let cursor: string | undefined = ''; cursor !== undefined; afterPage()) {
      const from: string = cursor;
      const {
        findings: [findings],
        next,
      }: SweepPage = this.call((done) => this.parts[0].sweeps.page([sweep], from, done));
      for (const { digest } of findings.tasks) found.add(digest);
      for (const digest of [...found, ...findings.items]) this.recorded.add(digest);
      erased += findings.erased;
      blocked ??= findings.blocked;
      cursor = next;
    }
    return { found: found.size, erased, blocked };
  }

  erase(selector?: Selector): void {
    this.sweep(selector);
    while (this.sweep(selector).erased > 0);
  }

  /** Polls a scrub for that many seconds, and returns its last status. */
  scrub(seconds = 8): ScrubStatus {
    const status = this.call<ScrubStatus>((done) => this.parts[0].scrubs.poll('id', done));
    this.world.clock.advance(1000);
    return seconds === 0 || status.waitingFor === undefined ? status : this.scrub(seconds - 1);
  }

  private call<T>(start: (done: Done<T>) => void): T {
    let outcome: Parameters<Done<T>> | undefined;
    start((...ended) => (outcome = ended));
    this.world.until(() => outcome !== undefined);
    if (outcome![0]) throw outcome![0];
    return outcome![1];
  }
}

describe('a sweep', () => {
  test('replaces a waiting and a kept result, which it finds by a header that no client gets', () => {
    const fixture = new Fixture();
    const task = { keepResult: true, contextId: 'chat' };
    fixture.publish({ ...task, id: 'ann', headers: ANN }, { ...task, id: 'bob', headers: { user: 'bob' } });
    fixture.work();
    expect(fixture.sweep(ofUser('ann'), { deletes: false })).toEqual({ found: 1, erased: 0 });
    expect(fixture.sweep(ofUser('ann'), { deletes: false })).toEqual({ found: 0, erased: 0 });
    expect(fixture.sweep()).toEqual({ found: 0, erased: 2 });
    expect(fixture.sweep()).toEqual({ found: 0, erased: 0 });
    fixture.send({ attach: [{ attachment: 1, mailbox: 'reply:app', window: 10 }] });
    for (const results of [fixture.results, ['bob', 'ann'].map((id) => fixture.keptResult(id))]) {
      expect(results).toMatchObject([
        { taskId: 'bob', contextId: 'chat', payload: SECRET },
        { taskId: 'ann', contextId: '', payload: { length: 0 }, error: ERASED },
      ]);
      expect(results.map((result) => result?.$unknown)).toEqual([undefined, undefined]);
    }
  });

  test('finds no header in a result that was stored without labels', () => {
    const fixture = new Fixture();
    fixture.publish({ id: 'ann', headers: ANN });
    const { writeResult } = OutboxWriter.prototype;
    using spy = jest.spyOn(OutboxWriter.prototype, 'writeResult');
    spy.mockImplementation(function (...args) {
      this.fields.hasHeaders = false;
      writeResult.apply(this, args);
    });
    fixture.work();
    expect(fixture.sweep().found).toBe(0);
    expect(fixture.sweep({ kind: 'task', mailbox: 'tool', id: 'ann' }).found).toBe(1);
  });

  test('replaces a result that the gateway holds back', () => {
    const fixture = new Fixture();
    fixture.send({ attach: [{ attachment: 1, mailbox: 'reply:app', window: 1 }] });
    fixture.publish({ id: 'bob' }, { id: 'ann', headers: ANN });
    fixture.work();
    fixture.erase();
    fixture.send({ window: [{ attachment: 1, window: 10 }] });
    expect(fixture.results.map(({ taskId, error }) => [taskId, error])).toEqual([
      ['bob', ''],
      ['ann', ERASED],
    ]);
  });

  test('is not undone by a pack that was being written', () => {
    const fixture = new Fixture();
    const { log, clock } = fixture.world;
    fixture.publish({ id: 'ann', headers: ANN, keepResult: true });
    fixture.work();
    const { offload, state } = fixture.broker.servedHere('tool');
    const createBlob = log.blobs.create.bind(log.blobs);
    jest.spyOn(log.blobs, 'create').mockImplementation((blob) => {
      const writer = createBlob(blob);
      return {
        write: (...args) => writer.write(...args),
        commit: (done) => clock.after(500, () => writer.commit(done)),
      };
    });
    offload.offloader.offload(Infinity);
    // The erased result gets the slot of the former one.
    const { kept } = findTaskIn(fixture.broker.owners, 'tool', 'ann') as { kept: number };
    const allocate = state.tasks.allocate.bind(state.tasks);
    jest.spyOn(state.tasks, 'allocate').mockImplementation((order) => {
      Object.assign(state.tasks, { cursor: kept });
      return allocate(order);
    });
    fixture.erase();
    clock.advance(1000);
    expect(findTaskIn(fixture.broker.owners, 'tool', 'ann')).toMatchObject({ kept });
    expect(fixture.keptResult('ann')).toMatchObject({ error: ERASED, payload: { length: 0 } });
  });

  test('clears the progress and the watched events of the task', () => {
    const fixture = new Fixture();
    const { watchBuffer } = fixture.broker.servedHere('tool').streams;
    const watch = (after: string) =>
      watchBuffer.read(create(WatchTasksRequestSchema, { mailbox: 'tool', after }));
    const { next } = watch('');
    fixture.publish({ id: 'ann', headers: ANN }, { id: 'bob' });
    for (const taskId of ['ann', 'bob'])
      fixture.broker.progress.publish({ to: 'tool', taskId, message: 'half' }, '');
    expect(watch(next).events).toHaveLength(2);
    fixture.erase();
    expect(watch(next)).toMatchObject({ events: [], incomplete: true });
    expect(fixture.broker.progress.cachedTasks()).toEqual([{ mailbox: 'tool', id: 'bob' }]);
  });

  test('continues at the next owner of a shard', () => {
    const fixture = new Fixture();
    for (let batch = 0; batch < 50; batch++)
      fixture.publish(
        ...Array.from({ length: 100 }, (_, n) => ({ to: `m${n % 8}`, id: `${batch}.${n}`, headers: ANN })),
      );
    let pages = 0;
    const afterPage = () => void (++pages === 1 && fixture.addBroker('b'));
    expect(fixture.sweep(ofUser('ann'), { afterPage }).found).toBe(5000);
    expect(fixture.broker.owners).toHaveLength(1);
    expect(pages).toBeGreaterThan(5);
  });
});

test('a sweep and a scrub name the shard that refuses an erased result', () => {
  const fixture = new Fixture();
  const { broker, world } = fixture;
  const requester = ['app', 'ann', 'bob', 'cyd'].find(
    (name) => broker.shardOf(`reply:${name}`) !== broker.shardOf('tool'),
  );
  const full = jest.spyOn(broker.capacity, 'overflowing').mockReturnValue(new HubError('exhausted', 'full'));
  fixture.publish({ id: 'ann', headers: ANN, requester });
  fixture.work();
  fixture.sweep();
  const shard = broker.shardOf(`reply:${requester}`);
  expect(fixture.sweep().blocked).toContain(`shard ${shard} is full or unavailable`);
  expect(fixture.scrub().waitingFor).toContain(`shard ${shard}, which is full or unavailable`);
  full.mockRestore();
  world.clock.advance(2000);
  expect(fixture.sweep().erased).toBe(1);
  expect(fixture.scrub().waitingFor).toBeUndefined();
});

describe('a scrub', () => {
  /** Returns the packs of `ann` with `bob`, and of `cyd`. */
  function withPacks() {
    const fixture = new Fixture();
    const { offload, state, shard } = fixture.broker.servedHere('tool');
    const packs = [['ann', 'bob'], ['cyd']].map((users) => {
      fixture.publish(...users.map((user) => ({ id: user, headers: { user }, payload: SECRET })));
      offload.offloader.offload(Infinity);
      fixture.world.clock.advance(50);
      return blobOf(shard, state.offloaded.get(state.tasks.newest)!.pack).name;
    });
    fixture.erase();
    const stored = (): string[] => {
      let names: string[] | undefined;
      fixture.world.log.blobs.list(shard, (_error, blobs) => (names = blobs!.map(({ name }) => name)));
      fixture.world.until(() => names !== undefined);
      return names!;
    };
    return { fixture, packs, stored };
  }

  test('rewrites only the packs that have dead bytes', () => {
    const { fixture, packs, stored } = withPacks();
    expect(fixture.scrub()).toEqual({ waitingFor: undefined, warnings: [] });
    expect(packs.map((pack) => stored().includes(pack))).toEqual([false, true]);
  });

  test('warns of a damaged pack, instead of waiting for it', () => {
    const { fixture } = withPacks();
    const { log, clock } = fixture.world;
    jest
      .spyOn(log.blobs, 'read')
      .mockImplementation((_blob, _offset, length, done) =>
        clock.soon(() => done(undefined, Buffer.alloc(length))),
      );
    expect(fixture.scrub()).toEqual({
      waitingFor: undefined,
      warnings: [expect.stringContaining('damaged')],
    });
  });

  test('retries after an error of the log, and does not show its message', () => {
    const fixture = new Fixture();
    const error = new HubError('exhausted', '/var/lib/agenthub is full');
    const scrub = jest
      .spyOn(fixture.world.log, 'scrub')
      .mockImplementation((_shard, _before, done) => fixture.world.clock.soon(() => done(error)));
    expect(fixture.scrub(2).waitingFor).toBe('room on the disk to rewrite the log');
    scrub.mockRestore();
    expect(fixture.scrub().waitingFor).toBeUndefined();
  });
});
