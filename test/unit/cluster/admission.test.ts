import { expect, test } from '@jest/globals';
import { LEVEL_HOLD_MS } from '../../../src/cluster/level-holds.ts';
import { writeHeartbeat, writeMember } from '../../../src/wire/documents/cluster-documents.ts';
import { FEATURE_LEVEL, MIN_FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { SimCluster } from '../../support/sim/fakes/sim-cluster.ts';

const TOO_OLD = { version: '0.7.0', level: MIN_FEATURE_LEVEL };
const PREVIOUS = { version: '0.8.0', level: MIN_FEATURE_LEVEL, reachesLog: true };

/** Adds the document and the heartbeats of a broker `old`, in a cluster of this level. Returns what kills that broker. */
function addOld(world: SimCluster, { reachesLog = undefined, ...fields }, clusterLevel = fields.level) {
  const member = { id: 'old', address: '', joinedAt: 0, draining: false, pool: 'default', ...fields };
  world.store.write('member.old', writeMember(member));
  world.store.write('level', `${clusterLevel}`);
  const bus = world.bus.end('old', world.clock);
  const load = { loadScore: 0, agents: 0, sessions: 0, tasksPerSecond: 0, full: [], recipients: [] };
  const vitals = { ...load, reachesLog };
  let timer;
  const pulse = (n: number): void => {
    bus.publish('pulse', writeHeartbeat({ id: 'old', n, leaving: false, claims: [], vitals }));
    timer = world.clock.after(500, () => pulse(n + 1));
  };
  pulse(1);
  return () => timer.cancel();
}

const keysOf = ({ store }: SimCluster): string[] => [...store.entries.keys()].sort();

test.each([
  [
    'of a lower level',
    { version: '0.4.0', level: 5 },
    5,
    'broker old runs 0.4.0, and this version runs only',
  ],
  ['of the same level as the previous release', TOO_OLD, 6, 'broker old runs 0.7.0,'],
  [
    'whose service.version looks new',
    { ...TOO_OLD, version: '3.0.0' },
    6,
    'upgrade all brokers to 0.8.0 first',
  ],
  ['that pins a lower level', { ...PREVIOUS, heldLevel: 5 }, 5, 'broker old has cluster.featureLevel 5,'],
])('a broker refuses to start beside one %s, and writes nothing', (_, old, level, message) => {
  const world = new SimCluster();
  addOld(world, old, level);
  const broker = world.start('new');
  world.clock.advance(10_000);
  expect(broker.error).toMatchObject({ code: 'precondition', message: expect.stringContaining(message) });
  expect([keysOf(world), world.store.entries.get('level').value]).toEqual([
    ['level', 'member.old'],
    `${level}`,
  ]);
});

test.each([
  ['', PREVIOUS],
  [', whose service.version looks old', { ...PREVIOUS, version: '0.1.0' }],
  [', whose pin came too late', { ...PREVIOUS, heldLevel: 5 }],
])('a broker registers beside the previous release%s', (_, old) => {
  const world = new SimCluster();
  addOld(world, old);
  const broker = world.start('new');
  world.clock.advance(10_000);
  expect([broker.error, broker.cluster.isRegistered]).toEqual([undefined, true]);
});

test('a broker gets no shards while the previous release has not raised the level', () => {
  const world = new SimCluster();
  addOld(world, PREVIOUS, 5);
  const broker = world.start('new');
  world.clock.advance(10_000);
  expect([broker.error, broker.cluster.isRegistered]).toEqual([undefined, false]);
  world.store.write('level', `${MIN_FEATURE_LEVEL}`);
  world.until(() => broker.cluster.isRegistered);
});

test.each([
  ['has a lower level', { version: '0.4.0', level: 5 }],
  ['pins a lower level', { ...PREVIOUS, heldLevel: 5 }],
])('a broker does not serve while a killed one that %s may return', (_, old) => {
  const world = new SimCluster();
  addOld(world, old, 5)();
  world.clock.advance(1000);
  const broker = world.start('new', {}, { pool: 'eu', residency: { tags: [], isConfined: true } });
  world.clock.advance(LEVEL_HOLD_MS - 1000);
  expect([broker.joined, broker.error, world.store.entries.has('pools')]).toEqual([false, undefined, false]);
  expect(broker.warnings.at(-1).message).toContain(
    'waiting for feature level 6, which an older broker delays',
  );
  world.until(() => broker.joined, 10_000);
  expect(broker.cluster.level).toBe(FEATURE_LEVEL);
});

test('a waiting broker is refused when the missing one returns', () => {
  const world = new SimCluster();
  const old = { version: '0.4.0', level: 5 };
  addOld(world, old)();
  world.clock.advance(1000);
  const broker = world.start('new');
  world.clock.advance(60_000);
  addOld(world, old);
  world.until(() => broker.error !== undefined);
  expect([broker.joined, broker.error.message]).toEqual([false, expect.stringContaining('runs 0.4.0')]);
});

test('a killed broker of the same level as the previous release delays nothing', () => {
  const world = new SimCluster();
  addOld(world, TOO_OLD)();
  world.clock.advance(1000);
  const broker = world.start('new');
  world.until(() => broker.joined, 5000);
  expect(broker.cluster.level).toBe(MIN_FEATURE_LEVEL);
});

test('a broker that serves reports an outdated one that joins later once, and stays', () => {
  const world = new SimCluster();
  const broker = world.start('new', { heldLevel: MIN_FEATURE_LEVEL });
  world.until(() => broker.joined);
  addOld(world, TOO_OLD);
  world.clock.advance(10_000);
  expect(broker.error).toBeUndefined();
  expect(broker.warnings).toMatchObject([{ message: expect.stringContaining('broker old runs 0.7.0') }]);
});

test('the level does not fall while the store has lost its document', () => {
  const world = new SimCluster();
  const [broker] = world.join('a');
  const levels = new Set();
  world.store.write('level', undefined);
  world.until(() => levels.add(broker.cluster.level) && world.store.entries.has('level'));
  expect([...levels]).toEqual([FEATURE_LEVEL]);
});
