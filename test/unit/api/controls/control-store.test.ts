import { expect, test } from '@jest/globals';
import { withPause } from '../../../../src/api/controls/changes.ts';
import { ControlStore } from '../../../../src/api/controls/control-store.ts';
import { LocalStore } from '../../../../src/cluster/local-store.ts';
import type { Store } from '../../../../src/cluster/store.ts';
import { succeeded } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { until } from '../../../support/inbox.ts';

function open(store: LocalStore, overrides: Partial<Store> = {}): ControlStore {
  const methods: Store = {
    get: store.get.bind(store),
    put: store.put.bind(store),
    remove: store.remove.bind(store),
    watch: store.watch.bind(store),
  };
  return new ControlStore({ ...methods, ...overrides }, systemClock, silent);
}

function pause(controls: ControlStore, mailbox: string) {
  return controls.update((current) => withPause(current, '', mailbox, true));
}

function pausedIn(controls: ControlStore): string[] {
  return (controls.current.get('')?.paused ?? []).toSorted();
}

test('concurrent changes of several brokers are all kept', async () => {
  const store = new LocalStore();
  const brokers = [open(store), open(store), open(store)];
  const names = Array.from('abcdefghi');
  await Promise.all(names.map((name, at) => pause(brokers[at % 3]!, name)));
  expect(brokers.map(pausedIn)).toEqual([names, names, names]);
});

test('whenFresh waits through failed reads for a change that the watch has missed', async () => {
  const store = new LocalStore();
  let failures = 1;
  const late = open(store, {
    watch: () => ({ stop() {} }),
    get: (key, done) =>
      failures-- > 0 ? done(new HubError('unavailable', 'no leader'), undefined) : store.get(key, done),
  });
  await pause(open(store), 'a');
  expect(pausedIn(late)).toEqual([]);
  await new Promise<void>((resolve) => late.whenFresh(resolve));
  expect(pausedIn(late)).toEqual(['a']);
});

test('a stale read does not end a pause', async () => {
  const store = new LocalStore();
  const stale = open(store, { get: (_key, done) => done(undefined, undefined) });
  await pause(open(store), 'a');
  await stale.refresh();
  expect(pausedIn(stale)).toEqual(['a']);
});

test.each([1, Infinity])('a change after %d stale reads applies to the latest document', async (count) => {
  const store = new LocalStore();
  let staleReads = count;
  const controls = open(store, {
    get: (key, done) => (staleReads-- > 0 ? done(undefined, undefined) : store.get(key, done)),
  });
  await pause(open(store), 'a');
  const { changed } = await controls.update((current) => withPause(current, '', 'a', false));
  expect([changed, pausedIn(controls)]).toEqual([true, []]);
});

test('an unreadable document keeps the pauses, and a removed one ends them', async () => {
  const store = new LocalStore();
  const controls = open(store);
  const { revision } = await pause(controls, 'a');
  await succeeded((done) => store.put('controls', '{', revision, done));
  expect(pausedIn(controls)).toEqual(['a']);
  await succeeded((done) => store.remove('controls', controls.revision, done));
  await until(() => controls.revision === 0);
  expect(pausedIn(controls)).toEqual([]);
});
