import { describe, expect, test } from '@jest/globals';
import { ErasureDocuments } from '../../../../src/broker/erasure/erasure-documents.ts';
import { FindingBlobs } from '../../../../src/broker/erasure/finding-blobs.ts';
import { expired, requireRoom } from '../../../../src/broker/erasure/limits.ts';
import { SweepPacer } from '../../../../src/broker/erasure/sweep-pacer.ts';
import { ErasureRunner } from '../../../../src/broker/erasure/runner.ts';
import { Scanner } from '../../../../src/broker/erasure/scanner.ts';
import { UploadStore } from '../../../../src/broker/payloads/upload-store.ts';
import { LocalStore } from '../../../../src/cluster/local-store.ts';
import { DIGEST_LENGTH } from '../../../../src/core/erasure/digest.ts';
import { SCAN_DIGESTS } from '../../../../src/core/erasure/recorded.ts';
import type { Selector } from '../../../../src/core/erasure/selector.ts';
import { hashSelector } from '../../../../src/core/erasure/selector.ts';
import type { Item } from '../../../../src/core/erasure/sweep.ts';
import { BLOB_LISTING, NOTHING_SWEPT } from '../../../../src/core/erasure/sweep.ts';
import { Sweeper } from '../../../../src/core/erasure/sweeper.ts';
import { qualified } from '../../../../src/core/namespace.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { sleep } from '../../../../src/std/clock.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import type { ErasureDocument } from '../../../../src/wire/documents/erasure-document.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { until } from '../../../support/inbox.ts';
import { SeededRandom } from '../../../support/random.ts';

const named = (id: string) => ({ mailbox: 'm', id });
const item = (id: string, fields: Partial<Item> = {}): Item => ({
  task: named(id),
  isComplete: true,
  contextId: '',
  headers: [],
  parent: undefined,
  origins: [],
  blobs: [],
  nodes: [],
  atMs: 1,
  isUnfinished: false,
  ...fields,
});
const erasureOf = (fields: Partial<ErasureDocument> = {}): ErasureDocument => ({
  id: 'e1',
  namespace: '',
  requestedBy: 'operator',
  selects: 'conversation',
  isDryRun: false,
  state: 'deleting',
  tasks: 0,
  unfinished: 0,
  createdAtMs: 0,
  dueAtMs: 2 ** 50,
  warnings: [],
  progress: {
    selector: hashSelector({ kind: 'conversation', contextId: 'c' }, 'salt'),
    untilMs: 0,
    parts: [],
  },
  ...fields,
});

const erasureBy = (id: string, selector: Selector, fields: Partial<ErasureDocument> = {}, salt = 'salt') =>
  erasureOf({ id, progress: { selector: hashSelector(selector, salt), untilMs: 0, parts: [] }, ...fields });
const byId = (id: string): Selector => ({ kind: 'task', ...named(id) });

/** Two stores of items, and a runner that can crash at any call. */
class World {
  readonly clock = new VirtualClock();
  readonly stores = { shards: [] as Item[], history: [] as Item[] };
  readonly erasedBlobs = new Set<string>();
  readonly scrubs = new Set<string>();
  readonly uploads = new UploadStore(new MemoryLog({ shards: 1, clock: systemClock }));
  readonly documents = new ErasureDocuments(new LocalStore(), silent, () => this.#runner?.poll());
  /** Called after each page has taken effect, and before its findings return. */
  afterPage = (_sweeps): void => {};
  /** Why a shard can't delete an item. */
  blocked = (_item: Item): string | undefined => undefined;
  /** How often a sweep of the history has begun. */
  scans = 0;
  onScrub = (): string | undefined => undefined;
  #runner: ErasureRunner | undefined;
  readonly #random = new SeededRandom(1);

  get ids(): string[] {
    return [...this.stores.shards, ...this.stores.history].map(({ task }) => task.id).sort();
  }

  /** Replaces the runner, as a crash does. */
  restart(): void {
    this.#runner?.stop();
    const scrub = (id: string) => (this.scrubs.add(id), Promise.resolve({ waitingFor: this.onScrub() }));
    this.#runner = new ErasureRunner({
      shards: this.#swept('shards'),
      history: this.#swept('history'),
      flushHistory: () => Promise.resolve(),
      uploads: {
        erase: (blobs) => Promise.resolve(blobs.forEach((blob) => this.erasedBlobs.add(blob))),
        releaseEvicted: () => Promise.resolve(),
      },
      scrubbed: [{ scrub }],
      documents: this.documents,
      blobs: new FindingBlobs(this.uploads, this.#random),
      utilization: () => 1,
      sweepDigests: 7,
      clock: this.clock,
      random: this.#random,
      logger: silent,
    });
    this.#runner.poll();
  }

  /** Runs the first erasure until the condition holds, by default to its end. */
  async run(holds = (erasure: ErasureDocument) => erasure.state === 'done'): Promise<ErasureDocument> {
    if (this.documents.all().length === 0) await this.documents.create(erasureOf());
    if (!this.#runner) this.restart();
    while (!holds(this.documents.all()[0]!)) await this.step();
    return this.documents.all()[0]!;
  }

  /** Starts the erasures before the runner, and runs them all to their end. */
  async runAll(erasures: ErasureDocument[]): Promise<ErasureDocument[]> {
    for (const erasure of erasures) await this.documents.create(erasure);
    await this.run(() => this.documents.all().every(({ state }) => state === 'done'));
    return this.documents.all();
  }

  async step(): Promise<void> {
    await new Promise(setImmediate);
    this.clock.advance(100);
  }

  #swept(name: keyof World['stores']) {
    return {
      sweep: async (sweeps, cursor: string) => {
        const sweeper = new Sweeper(sweeps);
        const deletes = (one: Item) => sweeper.visit(one, this.blocked(one)) && !this.blocked(one);
        if (name === 'history' && cursor === '') this.scans++;
        const rest = this.stores[name].map(({ task }) => task.id).filter((id) => id > cursor);
        const page = new Set(rest.sort().slice(0, 10));
        this.stores[name] = this.stores[name].filter((one) => !(page.has(one.task.id) && deletes(one)));
        await Promise.resolve(this.afterPage(sweeps));
        return { ...sweeper.swept, next: rest.length > 10 ? [...page].at(-1) : undefined };
      },
    };
  }
}

describe('erasures', () => {
  test.each([1, 2, 3, 4, 5, 6, 7, 8])(
    'seed %i: all descendants and their blobs go, despite crashes',
    async (seed) => {
      const random = new SeededRandom(seed);
      const world = new World();
      const selected = new Set<string>();
      for (let number = 0; number < 30; number++) {
        const id = `t${number}`;
        const parent =
          number > 3 && random.float() < 0.6 ? `t${Math.floor(random.float() * number)}` : undefined;
        const matches = parent === undefined && (number === 0 || random.float() < 0.4);
        if (matches || selected.has(parent!)) selected.add(id);
        const fields = {
          contextId: matches ? 'c' : 'd',
          parent: parent && named(parent),
          blobs: [`blob-${id}`],
        };
        world.stores[random.float() < 0.5 ? 'shards' : 'history'].push(item(id, fields));
      }
      const others = world.ids.filter((id) => !selected.has(id));
      let faults = 12;
      world.afterPage = () => {
        if (faults === 0 || random.float() > 0.1) return;
        if (faults-- % 2 === 0) world.restart();
        throw new HubError('unavailable', 'the response was lost');
      };

      const erasure = await world.run();

      expect(world.ids).toEqual(others);
      expect([...world.erasedBlobs].sort()).toEqual([...selected].map((id) => `blob-${id}`).sort());
      expect(erasure).toEqual(
        erasureOf({ ...erasure, tasks: selected.size, warnings: [], progress: undefined }),
      );
      expect(erasure.waitingFor).toBeUndefined();
      await until(async () => (await world.uploads.list()).length === 0);
    },
  );

  test('a dry run counts, deletes nothing, and warns of a parent that stays', async () => {
    const world = new World();
    world.stores.shards = [
      item('parent'),
      item('child', { contextId: 'c', parent: named('parent') }),
      item('grandchild', { parent: named('child'), isUnfinished: true }),
    ];
    await world.documents.create(erasureOf({ isDryRun: true }));

    const erasure = await world.run();

    expect(erasure).toMatchObject({ tasks: 2, unfinished: 1 });
    expect(erasure.warnings).toEqual([expect.stringMatching(/^1 sub-task has a parent that is not erased/)]);
    expect([world.ids.length, world.scrubs.size]).toEqual([3, 0]);
  });

  test.each(['runs', 'ledger'])('a dry run ends while a task keeps getting descendants: %s', async (kind) => {
    const world = new World();
    const nodes = [];
    world.stores.shards = [item('root', { contextId: 'c', nodes })];
    let pages = 0;
    world.afterPage = () => {
      const id = `new-${++pages}`;
      if (kind === 'ledger') nodes.push({ ...named(id), number: pages, parent: 0 });
      else world.stores.shards.push(item(id, { origins: [named('root')], atMs: world.clock.now() }));
    };
    await world.documents.create(erasureOf({ isDryRun: true }));

    const erasure = await world.run(({ state }) => state === 'done' || pages > 50);

    expect(erasure.state).toBe('done');
    expect(erasure.tasks).toBeGreaterThan(1);
  });

  test('an erasure that fails after the scrub does not hold up the others', async () => {
    const world = new World();
    await world.documents.create(erasureOf({ id: 'e1', namespace: 'failing', state: 'scrubbing' }));
    await world.documents.create(erasureOf({ id: 'e2', state: 'scrubbing' }));
    world.stores.shards = [
      item('t', { task: { mailbox: qualified('failing', 'm'), id: 't' }, contextId: 'c' }),
    ];
    world.blocked = () => 'shard 3 is full';
    world.onScrub = () => (world.scrubs.size > 1 ? 'the second scrub' : undefined);

    await world.run(({ waitingFor }) => waitingFor === 'shard 3 is full');
    await world.run(({ waitingFor }) => waitingFor === 'the second scrub');

    expect(world.documents.all().map(({ state }) => state)).toEqual(['scrubbing', 'done']);
  });

  test('erasures that start at the same time count against the limit of their namespace', async () => {
    const { documents } = new World();
    const starts = Array.from({ length: 101 }, (_, index) => documents.create(erasureOf({ id: `${index}` })));

    const outcomes = await Promise.allSettled([...starts, documents.create(erasureOf({ namespace: 'a' }))]);

    expect(outcomes.filter(({ status }) => status === 'rejected')).toMatchObject([
      { reason: { code: 'exhausted' } },
    ]);
    expect(documents.all()).toHaveLength(101);
  });

  test('a conversation that goes on does not keep its erasure busy', async () => {
    const world = new World();
    let count = 0;
    world.afterPage = () =>
      world.stores.shards.push(item(`new-${count++}`, { contextId: 'c', atMs: world.clock.now() }));
    world.stores.history = [item('old', { contextId: 'c' })];

    await world.run();

    expect(world.stores.history).toEqual([]);
    expect(world.stores.shards).not.toEqual([]);
  });

  test('a late write is deleted and scrubbed, and a new task with an erased id stays', async () => {
    const world = new World();
    world.stores.shards = [item('t', { contextId: 'c' })];
    world.onScrub = () => 'the disk';
    await world.run(({ waitingFor }) => waitingFor === 'the disk');
    world.stores.history = [item('t', { contextId: 'c' })];
    world.stores.shards = [item('t', { contextId: 'c', atMs: world.clock.now() + 1 })];
    world.onScrub = () => undefined;

    await world.run();

    expect([world.stores.history.length, world.stores.shards.length, world.scrubs.size]).toEqual([0, 1, 2]);
  });

  test('the status has the error of a failing store, and warns of lost findings', async () => {
    const world = new World();
    world.stores.shards = [item('t', { contextId: 'c' })];
    world.afterPage = () => {
      if (world.ids.length === 0) throw new HubError('unavailable', 'shard 3 has no owner');
    };
    const { progress } = await world.run(({ waitingFor }) => waitingFor === 'shard 3 has no owner');
    await world.uploads.delete(progress!.parts[0]!.name);
    world.afterPage = () => {};
    world.restart();

    expect((await world.run()).warnings).toEqual([expect.stringContaining('was lost')]);
  });
});

describe('erasures at the same time', () => {
  const inNamespace = (namespace: string, id: string) => ({ mailbox: qualified(namespace, 'm'), id });

  test('a hundred erasures in four namespaces need at most one more scan and scrub than one', async () => {
    const erase = async (count: number) => {
      const world = new World();
      const tasks = Array.from({ length: count }, (_, index) => inNamespace(`n${index % 4}`, `t${index}`));
      world.stores.history = tasks.flatMap((task) => [
        item('', { task }),
        item('', { task: { ...task, id: `${task.id}-child` }, parent: task }),
        item('', { task: { ...task, id: `${task.id}-other` } }),
      ]);
      const erasures = await world.runAll(
        tasks.map((task, index) =>
          erasureBy(task.id, { kind: 'task', ...task }, { namespace: `n${index % 4}` }, `salt-${index % 3}`),
        ),
      );
      expect(erasures.map((erasure) => erasure.tasks)).toEqual(Array(count).fill(2));
      expect(world.ids).toEqual(tasks.map(({ id }) => `${id}-other`).sort());
      return { scans: world.scans, scrubs: world.scrubs.size };
    };

    const [one, hundred] = [await erase(1), await erase(100)];

    expect(hundred.scans).toBeLessThanOrEqual(one.scans + 1);
    expect(hundred.scrubs).toBeLessThanOrEqual(one.scrubs + 1);
  });

  test.each([1, 2, 3, 4, 5, 6, 7, 8])(
    'seed %i: none reports its tasks as deleted while a descendant exists, despite crashes',
    async (seed) => {
      const random = new SeededRandom(seed);
      const world = new World();
      const chain = Array.from({ length: 12 }, (_, depth) => `t${depth}`);
      for (const [depth, id] of chain.entries())
        world.stores[random.chance(0.5) ? 'shards' : 'history'].push(
          item(id, { parent: depth > 0 ? named(chain[depth - 1]!) : undefined }),
        );
      const selected = [3 + random.below(3), 0, random.below(12)].map((depth) => chain[depth]!);
      const early: string[] = [];
      let faults = 6;
      world.afterPage = () => {
        for (const { id, state } of world.documents.all()) {
          const left = chain
            .slice(chain.indexOf(selected[Number(id)]!))
            .filter((one) => world.ids.includes(one));
          if (state !== 'deleting' && left.length > 0) early.push(`${id} leaves ${left.join()}`);
        }
        if (faults === 0 || !random.chance(0.1)) return;
        if (faults-- % 2 === 0) world.restart();
        throw new HubError('unavailable', 'the response was lost');
      };

      await world.runAll(selected.map((id, index) => erasureBy(`${index}`, byId(id))));

      expect([world.ids, early]).toEqual([[], []]);
    },
  );

  test('a blocked erasure does not hold up another namespace', async () => {
    const world = new World();
    world.stores.shards = ['a', 'b'].map((name) =>
      item('', { task: inNamespace(name, name), contextId: 'c' }),
    );
    world.blocked = ({ task }) => (task.id === 'a' ? 'shard 3 is full' : undefined);
    for (const namespace of ['a', 'b']) await world.documents.create(erasureOf({ id: namespace, namespace }));

    await world.run(() => world.documents.all()[1]!.state === 'done');

    expect(world.documents.all()[0]).toMatchObject({ state: 'deleting', waitingFor: 'shard 3 is full' });
    expect(world.ids).toEqual(['a']);
  });

  test('a dry run beside an erasure deletes nothing, and only an erased parent prevents the warning', async () => {
    const world = new World();
    world.stores.history = ['a', 'b'].flatMap((id) => [item(id), item(`${id}-child`, { parent: named(id) })]);

    const erasures = await world.runAll([
      ...['a-child', 'a', 'b-child'].map((id) => erasureBy(id, byId(id))),
      erasureBy('b', byId('b'), { isDryRun: true }),
    ]);

    expect(world.ids).toEqual(['b']);
    expect(erasures.map(({ warnings }) => warnings.length)).toEqual([0, 0, 1, 0]);
  });

  test('a repeated erasure waits for the first one', async () => {
    const world = new World();
    world.stores.history = [item('t')];

    const erasures = await world.runAll([erasureBy('first', byId('t')), erasureBy('again', byId('t'))]);

    expect(erasures.map(({ tasks }) => tasks)).toEqual([1, 0]);
  });

  test('sweeps that exceed one message take turns', async () => {
    const scanned: string[][] = [];
    const store = (note: (sweeps) => unknown) => ({
      sweep: (sweeps) => (note(sweeps), Promise.resolve(NOTHING_SWEPT)),
    });
    const scanner = new Scanner(
      {
        shards: store((sweeps) => scanned.push(sweeps.map(({ namespace }) => namespace))),
        history: store(() => {}),
        flushHistory: () => Promise.resolve(),
      },
      new SweepPacer(systemClock, () => 0, new AbortController().signal),
    );
    const job = (namespace: string, digests: number) =>
      scanner.share(async (sweepStores) => {
        await Promise.resolve();
        const sweep = { ...BLOB_LISTING, namespace, recorded: '-'.repeat(digests * DIGEST_LENGTH) };
        for (let round = 0; round < 2; round++) await sweepStores(sweep, () => {});
      });

    await Promise.all([job('full', SCAN_DIGESTS), job('a', 1), job('b', SCAN_DIGESTS / 2)]);

    expect(scanned).toEqual([['full'], ['a', 'b'], ['full'], ['a', 'b']]);
  });
});

test.each([
  [0, 1000, 20],
  [0.5, 1000, 100],
  [1, 1000, 180],
  [1, 5, 60],
  [1, 0, 20],
])(
  'at a utilization of %d, pages of %i items and 20 ms begin every %i ms',
  async (utilization, visited, intervalMs) => {
    const clock = new VirtualClock({ start: 0 });
    const pacer = new SweepPacer(clock, () => utilization, new AbortController().signal);
    const starts: number[] = [];
    const sweep = async () => {
      starts.push(clock.elapsed());
      await sleep(clock, 20);
      return { findings: [], visited };
    };
    void Promise.all([pacer.run(sweep), pacer.run(sweep)]);
    while (starts.length < 2) {
      await new Promise(setImmediate);
      if (starts.length < 2) clock.advance(clock.nextTimer - clock.elapsed());
    }
    expect(starts).toEqual([0, intervalMs]);
  },
);

describe('the limits', () => {
  const TEN_MINUTES = 600_000;
  const many = (count: number, fields: Partial<ErasureDocument>) =>
    Array.from({ length: count }, (_, index) => ({ ...base, id: `${index}`, ...fields }));
  const base = erasureOf();
  const finished = { state: 'done', doneAtMs: 0 } as const;
  const idsAt = (now: number, ...erasures: ErasureDocument[]) => expired(erasures, now).map(({ id }) => id);
  const dryRun = erasureOf({ ...finished, id: 'dry', isDryRun: true });

  test('a namespace has 100 unfinished erasures at most, and keeps its latest 200 for 30 days', () => {
    const others = many(200, { ...finished, namespace: 'a' });
    expect(() => requireRoom([...many(99, {}), ...many(5, finished)], 0)).not.toThrow();
    expect(() => requireRoom(many(100, {}), 0)).toThrow('100 erasures are in progress');
    expect(idsAt(TEN_MINUTES, ...many(201, finished), ...others, dryRun)).toEqual(['0']);
    expect(idsAt(3_600_001, ...many(1, finished), dryRun)).toEqual(['dry']);
    expect(idsAt(31 * 86_400_000, ...many(1, finished), erasureOf())).toEqual(['0']);
  });

  test('a namespace starts 500 erasures in ten minutes, whose status stays that long', () => {
    const dryRuns = many(500, { ...finished, isDryRun: true });
    expect(() => requireRoom(dryRuns.slice(1), 0)).not.toThrow();
    expect(() => requireRoom(dryRuns, TEN_MINUTES - 1)).toThrow('500 erasures and dry runs');
    expect(idsAt(TEN_MINUTES - 1, ...dryRuns)).toEqual([]);
    expect(() => requireRoom(dryRuns, TEN_MINUTES)).not.toThrow();
  });

  test('a cluster keeps 5,000 finished erasures, and the namespaces with the most give way', () => {
    const large = Array.from({ length: 25 }, (_, index) =>
      many(200, { ...finished, namespace: `n${index}` }),
    );
    expect(idsAt(TEN_MINUTES, ...large.flat())).toEqual([]);
    expect(idsAt(TEN_MINUTES, ...many(25, finished), ...large.flat())).toEqual(Array(25).fill('0'));
  });
});
