import { beforeEach, describe, expect, test } from '@jest/globals';
import { KubeError } from '../../../operator/kube/errors.ts';
import { Informer } from '../../../operator/kube/informer.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { CONFIG_MAP, configMap, ScriptedKube, flushPromises } from '../../support/operator/scripted-kube.ts';

const expired = (): KubeError => new KubeError('aborted', 'too old', { status: 410, reason: 'Expired' });
const refused = (retryAfterMs?: number): KubeError =>
  new KubeError('unavailable', 'not now', { status: 503, retryAfterMs });

let clock: VirtualClock;
let kube: ScriptedKube;
let informer: Informer<ReturnType<typeof configMap>>;
let notifications: string[];

beforeEach(() => {
  clock = new VirtualClock();
  kube = new ScriptedKube();
  notifications = [];
  informer = new Informer({
    kube,
    type: CONFIG_MAP,
    selection: { namespace: 'default', labelSelector: 'app=agenthub' },
    clock,
    random: new SeededRandom(1),
    logger: silent,
    silenceMs: 60_000,
  });
  informer.subscribe({
    added: ({ metadata }) => notifications.push(`+${metadata.name}@${metadata.resourceVersion}`),
    updated: ({ metadata }, before) =>
      notifications.push(`~${metadata.name}@${before.metadata.resourceVersion}→${metadata.resourceVersion}`),
    deleted: ({ metadata }) => notifications.push(`-${metadata.name}`),
  });
  informer.start();
});

async function synced(): Promise<void> {
  await kube.page([configMap('a', '5'), configMap('b', '6')], '10');
  notifications.length = 0;
}

describe('an informer that lists', () => {
  test('reads page by page, and exposes nothing until the list is complete', async () => {
    const first = await kube.page([configMap('a', '5')], '10', 'more');
    expect([first.limit, first.continue, first.labelSelector]).toEqual([500, undefined, 'app=agenthub']);
    expect([informer.synced, informer.list(), notifications]).toEqual([false, [], []]);
    const second = await kube.page([configMap('b', '6')], '10');
    expect(second.continue).toBe('more');
    expect([informer.synced, notifications]).toEqual([true, ['+a@5', '+b@6']]);
    expect(kube.watching.options).toMatchObject({ resourceVersion: '10', labelSelector: 'app=agenthub' });
  });

  test('restarts a list that expires between pages, and finally drops pagination', async () => {
    for (let attempt = 1; attempt <= 2; attempt++) {
      await kube.page([configMap('a', '5')], '10', 'more');
      await kube.take('list').fail(expired());
      expect(informer.list()).toEqual([]);
      clock.advance(30_000);
    }
    const options = await kube.page([configMap('b', '6')], '12');
    expect([options.limit, options.continue, notifications]).toEqual([undefined, undefined, ['+b@6']]);
  });

  test('retries indefinitely, and exposes the failure', async () => {
    const waits: number[] = [];
    for (let attempt = 1; attempt <= 12; attempt++) {
      await kube.take('list').fail(refused());
      expect(informer.failure?.message).toBe('not now');
      waits.push(clock.nextTimer - clock.now());
      clock.advance(waits.at(-1) ?? 0);
    }
    expect(Math.max(...waits)).toBeLessThanOrEqual(30_000);
    expect(waits.slice(-3).every((wait) => wait >= 15_000)).toBe(true);
    await synced();
    expect([informer.synced, informer.failure]).toEqual([true, undefined]);
  });

  test('honors Retry-After', async () => {
    await kube.take('list').fail(refused(20_000));
    clock.advance(19_999);
    expect(kube.calls).toEqual([]);
    clock.advance(1);
    await synced();
  });
});

describe('an informer that watches', () => {
  beforeEach(synced);

  test('notifies handlers of every change', () => {
    const { handler } = kube.watching;
    handler.added(configMap('c', '11'));
    handler.modified(configMap('a', '12'));
    handler.deleted(configMap('b', '13'));
    expect(notifications).toEqual(['+c@11', '~a@5→12', '-b']);
    expect(
      informer
        .list()
        .map(({ metadata }) => metadata.name)
        .sort(),
    ).toEqual(['a', 'c']);
    expect(informer.get({ namespace: 'default', name: 'a' })?.metadata.resourceVersion).toBe('12');
  });

  test('resumes from the last version when the server ends the watch', () => {
    kube.watching.handler.modified(configMap('a', '12'));
    kube.watching.handler.bookmark('40');
    kube.watching.handler.ended();
    expect(kube.watches.length).toBe(2);
    expect(kube.watching.options.resourceVersion).toBe('40');
  });

  test('backs off when the watch breaks or ends immediately', () => {
    kube.watching.handler.modified(configMap('a', '12'));
    kube.watching.handler.ended(refused());
    expect(kube.watches.length).toBe(1);
    clock.advance(500);
    expect([kube.watches.length, kube.watching.options.resourceVersion]).toEqual([2, '12']);
    for (let attempt = 2; attempt <= 5; attempt++) {
      kube.watching.handler.ended();
      const wait = clock.nextTimer - clock.now();
      expect(wait).toBeGreaterThanOrEqual(250 * 2 ** (attempt - 1));
      clock.advance(wait);
    }
    expect([kube.watches.length, kube.watching.options.resourceVersion]).toEqual([6, '12']);
  });

  test('relists immediately when its version has expired, and reports the missed changes', async () => {
    kube.watching.handler.ended(expired());
    await kube.page([configMap('a', '50'), configMap('c', '51')], '60');
    expect(notifications).toEqual(['-b', '~a@5→50', '+c@51']);
    expect(kube.watching.options.resourceVersion).toBe('60');
  });

  test('backs off when every version expires', async () => {
    kube.watching.handler.ended(expired());
    await kube.page([configMap('a', '5'), configMap('b', '6')], '10');
    kube.watching.handler.ended(expired());
    expect(kube.calls).toEqual([]);
    clock.advance(clock.nextTimer - clock.now());
    await kube.page([configMap('a', '5'), configMap('b', '6')], '10');
    expect(notifications).toEqual([]);
  });

  test('reopens a silent watch, and ignores events of the old one', () => {
    const old = kube.watching;
    old.handler.opened();
    clock.advance(50_000);
    old.handler.bookmark('20');
    clock.advance(60_000);
    expect(kube.watches.length).toBe(1);
    clock.advance(60_000);
    expect(kube.watches.length).toBe(2);
    expect([old.closed, kube.watching.options.resourceVersion]).toEqual([true, '20']);
    old.handler.deleted(configMap('a', '21'));
    old.handler.ended();
    expect([notifications, kube.watches.length]).toEqual([[], 2]);
  });

  test('relists after two watches without any event', async () => {
    kube.watching.handler.opened();
    clock.advance(60_000);
    expect(kube.watches.length).toBe(2);
    kube.watching.handler.opened();
    clock.advance(60_000);
    expect([kube.watches.length, kube.calls.length]).toEqual([2, 1]);
  });

  test('ends its watch when it is stopped', () => {
    const old = kube.watching;
    informer.stop();
    old.handler.added(configMap('c', '11'));
    old.handler.ended();
    clock.advance(1_000_000);
    expect([old.closed, notifications, kube.watches.length, clock.pending]).toEqual([true, [], 1, 0]);
  });
});

describe('a quiet watch', () => {
  const idleTimeout = (): KubeError => new KubeError('unavailable', 'the watch was cut');
  const QUIET_ENDINGS: readonly [string, () => void][] = [
    ['gets no bookmarks', () => clock.advance(60_000)],
    ['is ended by the server', () => endAfter(30_000)],
    ["is cut by a load balancer's idle timeout", () => endAfter(30_000, idleTimeout())],
    ['expires', () => endAfter(30_000, expired())],
  ];

  function endAfter(ms: number, error?: KubeError): void {
    clock.advance(ms);
    kube.watching.handler.ended(error);
  }

  beforeEach(synced);

  test.each(QUIET_ENDINGS)('that %s is reopened at once, and never counts as a failure', async (_, end) => {
    for (let round = 1; round <= 6; round++) {
      kube.watching.handler.opened();
      end();
      expect(informer.failure).toBeUndefined();
      if (kube.calls.length > 0) await kube.page([configMap('a', '5'), configMap('b', '6')], '10');
      expect(kube.watches).toHaveLength(round + 1);
    }
    expect(notifications).toEqual([]);
  });

  test('that the server never accepts counts as a failure', () => {
    clock.advance(60_000);
    expect(informer.failure?.code).toBe('deadline');
  });

  test.each([
    ['ends right after it was accepted', 100, undefined],
    ['is cut right after it was accepted', 100, idleTimeout()],
    ['ends with an error from the server', 30_000, refused()],
  ])('that %s counts as a failure', (_, ms, error) => {
    kube.watching.handler.opened();
    endAfter(ms, error);
    expect([informer.failure?.code, kube.watches.length]).toEqual(['unavailable', 1]);
  });

  test('that cannot be reopened counts as a failure', () => {
    kube.watching.handler.opened();
    endAfter(30_000, idleTimeout());
    kube.watching.handler.ended(new KubeError('unavailable', 'connection refused'));
    expect(informer.failure?.message).toBe('connection refused');
  });
});

describe("an informer's cache", () => {
  beforeEach(synced);

  test('rejects a list that is older than the last version seen', async () => {
    kube.watching.handler.added(configMap('c', '70'));
    kube.watching.handler.ended(expired());
    await kube.page([configMap('a', '5')], '9');
    expect([notifications, informer.failure?.code]).toEqual([['+c@70'], 'unavailable']);
    clock.advance(1000);
    await kube.page([configMap('a', '5'), configMap('b', '6'), configMap('c', '70')], '71');
    expect([notifications, informer.failure]).toEqual([['+c@70'], undefined]);
  });

  test('accepts an older list that the server repeats, as after a restore from backup', async () => {
    kube.watching.handler.added(configMap('c', '70'));
    kube.watching.handler.ended(expired());
    for (let attempt = 1; attempt <= 4; attempt++) {
      await kube.page([configMap('a', '4')], '9');
      clock.advance(30_000);
    }
    expect(notifications).toEqual(['+c@70', '-b', '-c', '~a@5→4']);
    expect(kube.watching.options.resourceVersion).toBe('9');
  });

  test('ignores an object that is older than the cached one', () => {
    informer.observe(configMap('a', '30'));
    kube.watching.handler.modified(configMap('a', '25'));
    kube.watching.handler.modified(configMap('a', '30'));
    expect(notifications).toEqual(['~a@5→30']);
  });
});

describe('an object that the operator has written', () => {
  beforeEach(synced);

  test('is cached immediately, and reported once', () => {
    informer.observe(configMap('c', '11'));
    expect(informer.get({ namespace: 'default', name: 'c' })).toBeDefined();
    kube.watching.handler.added(configMap('c', '11'));
    expect(notifications).toEqual(['+c@11']);
  });

  test('is not cached if the watch has already reported its deletion', () => {
    kube.watching.handler.added(configMap('c', '11'));
    kube.watching.handler.deleted(configMap('c', '12'));
    informer.observe(configMap('c', '11'));
    expect([notifications, informer.list().length]).toEqual([['+c@11', '-c'], 2]);
  });

  test('is not evicted by an older list that lacks it', async () => {
    kube.watching.handler.ended(expired());
    informer.observe(configMap('c', '61'));
    await kube.page([configMap('a', '5'), configMap('b', '6')], '60');
    expect(notifications).toEqual(['+c@61']);
    kube.watching.handler.added(configMap('c', '61'));
    kube.watching.handler.deleted(configMap('c', '62'));
    expect(notifications).toEqual(['+c@61', '-c']);
  });

  test('counts as a new object if its UID differs', () => {
    informer.observe(configMap('a', '11', { uid: 'second' }));
    kube.watching.handler.deleted(configMap('a', '10'));
    expect(notifications).toEqual(['-a', '+a@11']);
    kube.watching.handler.deleted(configMap('a', '12', { uid: 'second' }));
    expect(notifications).toEqual(['-a', '+a@11', '-a']);
  });
});

test('an informer indexes objects by owner, and updates the index when ownership ends', async () => {
  const owned = (uid: string): object => ({
    ownerReferences: [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'x', uid }],
  });
  await kube.page([configMap('a', '5', owned('x')), configMap('b', '6', owned('x'))], '10');
  kube.watching.handler.modified(configMap('b', '11', owned('y')));
  expect(informer.ownedBy('x').map(({ metadata }) => metadata.name)).toEqual(['a']);
  kube.watching.handler.deleted(configMap('a', '12', owned('x')));
  expect([informer.ownedBy('x'), informer.ownedBy('y').length]).toEqual([[], 1]);
});

test('whenSynced resolves after the first list, even if a handler throws', async () => {
  const order: string[] = [];
  informer.subscribe({
    added() {
      throw new Error('mistake');
    },
  });
  void informer.whenSynced().then(() => order.push(`synced with ${informer.list().length}`));
  await flushPromises();
  order.push('listed');
  await kube.page([configMap('a', '5'), configMap('b', '6')], '10');
  await flushPromises();
  expect([order, notifications]).toEqual([
    ['listed', 'synced with 2'],
    ['+a@5', '+b@6'],
  ]);
});
