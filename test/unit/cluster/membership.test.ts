import { describe, expect, test } from '@jest/globals';
import { UNASSIGNED } from '../../../src/core/placement/assignment.ts';
import { LEVEL_HOLD_MS } from '../../../src/cluster/level-holds.ts';
import { Membership } from '../../../src/cluster/membership.ts';
import { HubError } from '../../../src/std/errors.ts';
import {
  readMember,
  readHeartbeat,
  readPools,
  writeAssignment,
  writePools,
} from '../../../src/wire/documents/cluster-documents.ts';
import { FEATURE_LEVEL, MIN_FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { SimCluster } from '../../support/sim/fakes/sim-cluster.ts';

/** The longest time to detect a crash: the timeout, plus up to two heartbeat intervals. */
const NOTICED_MS = 1750 + 500;

describe('reachability', () => {
  test('a broker is not reachable just after a suspension', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    expect(a!.cluster.isReachable).toBe(true);
    a!.life.pause();
    world.clock.advance(5000);
    expect(a!.cluster.isReachable).toBe(false);
    a!.life.resume();
    world.clock.advance(1000);
    expect(a!.cluster.isReachable).toBe(true);
  });

  test('reachability lasts when the wall clock is set back', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    a!.life.skewMs = -3_600_000;
    world.clock.advance(1000);
    expect(a!.cluster.isReachable).toBe(true);
  });

  test('reachability ends with the connection', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    a!.bus.connect(false);
    world.clock.advance(10);
    expect(a!.cluster.isReachable).toBe(false);
    a!.bus.connect(true);
    world.clock.advance(1000);
    expect(a!.cluster.isReachable).toBe(true);
  });
});

describe('joining', () => {
  test('the first broker is assigned every shard by the time it has joined', () => {
    const world = new SimCluster({ shards: 4 });
    const a = world.start('a');
    world.until(() => a.joined);
    expect(a.notifications).toEqual([]);
    expect([0, 1, 2, 3].map((shard) => a.cluster.assigned(shard)?.broker)).toEqual(['a', 'a', 'a', 'a']);
    expect(a.visibleMembers).toEqual(['a']);
    world.clock.advance(1);
    expect(a.notifications).toEqual(['members', 'assignment']);
  });

  test('three brokers that join in sequence agree on equal shares', () => {
    const world = new SimCluster({ shards: 8 });
    const all = world.join('a', 'b', 'c');
    expect(Object.values(world.counts).sort()).toEqual([2, 3, 3]);
    for (const { cluster, visibleMembers: sees } of all) {
      expect(sees).toEqual(['a', 'b', 'c']);
      expect(world.owners.map((_, shard) => cluster.assigned(shard)?.broker)).toEqual(world.owners);
      expect(cluster.loadReport('b')).toEqual(expect.objectContaining({ loadScore: 0 }));
    }
  });

  test('many brokers that join at once agree on equal shares despite delays', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const world = new SimCluster({ seed, shards: 12 });
      world.store.delayMs = () => world.random.float() * 300;
      world.store.watchDelayMs = () => world.random.float() * 800;
      world.bus.delayMs = () => world.random.float() * 100;
      for (const id of ['a', 'b', 'c', 'd']) world.start(id);
      world.until(() => [...world.members.values()].every(({ joined }) => joined));
      world.clock.advance(5000);
      expect(world.counts).toEqual({ a: 3, b: 3, c: 3, d: 3 });
    }
  });

  test('joining waits for a store and a bus that are not available yet', () => {
    const world = new SimCluster();
    const a = world.start('a');
    a.connect(false);
    world.clock.advance(20_000);
    expect(a.joined).toBe(false);
    a.store.connect(true);
    world.clock.advance(20_000);
    expect(a.joined).toBe(false);
    a.bus.connect(true);
    world.until(() => a.joined, 6000);
  });

  test('a broker is refused only once the feature level of the cluster exceeds its own', () => {
    const world = new SimCluster();
    const b = world.start('b', { level: MIN_FEATURE_LEVEL });
    world.until(() => b.joined);
    const a = world.start('a');
    world.until(() => a.joined);
    world.clock.advance(2000);
    // So a new broker writes no record that the old one could not read.
    expect([world.store.entries.get('level')?.value, a.cluster.level]).toEqual([
      `${MIN_FEATURE_LEVEL}`,
      MIN_FEATURE_LEVEL,
    ]);
    b.stop();
    world.until(() => a.cluster.level === FEATURE_LEVEL);
    const old = world.start('c', { level: MIN_FEATURE_LEVEL });
    world.until(() => old.error !== undefined);
    expect(old.error).toMatchObject({
      code: 'precondition',
      message: expect.stringContaining(`level ${FEATURE_LEVEL}`),
    });
    expect(old.joined).toBe(false);
  });

  test('a broker must exit if the feature level was raised above its own while it was suspended', () => {
    const world = new SimCluster();
    const old = world.start('old', { level: MIN_FEATURE_LEVEL });
    world.until(() => old.joined);
    const newer = world.start('newer');
    world.until(() => newer.joined);
    old.connect(false);
    world.until(() => world.store.entries.get('level')?.value === `${FEATURE_LEVEL}`, 2 * LEVEL_HOLD_MS);
    expect(old.notifications).not.toContain('outgrown');
    old.connect(true);
    world.until(() => old.notifications.includes('outgrown'));
    expect(old.error).toMatchObject({
      code: 'precondition',
      message: expect.stringContaining(`level ${FEATURE_LEVEL}`),
    });
    expect(newer.notifications).not.toContain('outgrown');
    // It is still a member, but gets no shards.
    world.clock.advance(5000);
    expect(newer.visibleMembers).toContain('old');
    expect(world.counts).toEqual({ newer: world.shards });
  });

  test('joining fails if the store refuses the member document', () => {
    const world = new SimCluster();
    const a = world.start('a');
    a.store.refusal = new HubError('permission', 'not you');
    world.clock.advance(1000);
    expect(a.error?.code).toBe('permission');
    expect(a.joined).toBe(false);
  });

  test('joining survives lost requests, lost responses and concurrent writers', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const world = new SimCluster({ seed });
      world.store.lostCalls = 0.2;
      world.store.lostAnswers = 0.2;
      world.store.rivals = 0.2;
      world.bus.loss = 0.1;
      for (const id of ['a', 'b']) world.start(id);
      world.until(() => [...world.members.values()].every(({ joined }) => joined), 300_000);
      world.until(() => world.counts.a === 4 && world.counts.b === 4, 300_000);
    }
  });

  test('a broker id must be valid as part of a subject', () => {
    const world = new SimCluster();
    expect(() => world.start('a b')).toThrow("the broker's id a b may have letters");
    expect(() => world.start('a.*')).toThrow(HubError);
    expect(world.start('agenthub-0_x7.k').cluster).toBeInstanceOf(Membership);
  });
});

describe('a broker that crashes or leaves', () => {
  test('a crashed broker loses its claims and its membership, and its shards go to the others', () => {
    const world = new SimCluster({ shards: 6 });
    const [a, b, c] = world.join('a', 'b', 'c');
    const shard = world.owners.indexOf('c');
    c!.cluster.serve(shard, { revision: 1, counter: 1 });
    world.clock.advance(10);
    expect(a!.cluster.claim(shard)).toEqual({ broker: 'c', epoch: { revision: 1, counter: 1 } });

    c!.kill();
    a!.notifications.length = 0;
    const noticed = world.until(() => !a!.visibleMembers.includes('c'));
    expect(noticed).toBeGreaterThan(1750 - 500);
    expect(noticed).toBeLessThanOrEqual(NOTICED_MS);
    expect(a!.cluster.claim(shard)).toBeUndefined();
    expect(a!.cluster.isLive('c')).toBe(false);
    world.clock.advance(1000);
    expect(a!.notifications).toEqual(expect.arrayContaining(['members', `claim ${shard}`, 'assignment']));
    expect(world.counts).toEqual({ a: 3, b: 3 });
    expect(world.store.entries.has('member.c')).toBe(false);
    expect(b!.visibleMembers).toEqual(['a', 'b']);
  });

  test('a crashed coordinator is replaced by the oldest remaining broker', () => {
    const world = new SimCluster({ shards: 6 });
    const [a, b, c] = world.join('a', 'b', 'c');
    a!.kill();
    world.until(() => world.counts.b === 3 && world.counts.c === 3, NOTICED_MS + 100);
    b!.kill();
    world.until(() => world.counts.c === 6, NOTICED_MS + 100);
    expect(c!.visibleMembers).toEqual(['c']);
  });

  test('after all brokers have crashed, their successors remove their documents', () => {
    const world = new SimCluster({ shards: 4 });
    for (const member of world.join('a', 'b')) member.kill();
    const next = world.start('c');
    world.until(() => world.counts.c === 4, NOTICED_MS + 200);
    expect(next.visibleMembers).toEqual(['c']);
    world.clock.advance(100);
    expect([...world.store.entries.keys()].sort()).toEqual(['assignment', 'level', 'member.c']);
  });

  test('a broker that announces its leave is not waited for', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    b!.cluster.serve(3, { revision: 1, counter: 1 });
    world.clock.advance(10);
    b!.stop();
    world.until(() => b!.left && world.counts.a === 4, 50);
    expect(a!.cluster.isLive('b')).toBe(false);
    expect(a!.visibleMembers).toEqual(['a']);
    expect(a!.cluster.claim(3)).toBeUndefined();
    world.clock.advance(5000);
    expect(a!.visibleMembers).toEqual(['a']);
  });

  test('a broker leaves in bounded time if the store does not respond, and the others remove it', () => {
    const world = new SimCluster({ shards: 4 });
    const [, b] = world.join('a', 'b');
    b!.store.connect(false);
    b!.stop();
    world.until(() => b!.left, 1600);
    world.until(() => !world.store.entries.has('member.b') && world.counts.a === 4, 1000);
  });

  test('stopping before the join has completed fails the join', () => {
    const world = new SimCluster();
    const a = world.start('a');
    a.stop();
    world.clock.advance(5000);
    expect(a.error?.code).toBe('cancelled');
    expect(a.left).toBe(true);
    expect([...world.store.entries.keys()]).not.toContain('member.a');
  });
});

describe('a suspended broker', () => {
  test('a suspended broker is declared dead, declares no other dead when it resumes, and rejoins', () => {
    const world = new SimCluster({ shards: 6 });
    const [a, b, c] = world.join('a', 'b', 'c');
    a!.life.pause();
    world.until(() => world.counts.b === 3 && world.counts.c === 3, NOTICED_MS + 100);
    world.clock.advance(10_000);
    expect(world.store.entries.has('member.a')).toBe(false);
    const assignments = b!.notifications.filter((what) => what === 'assignment').length;

    a!.life.resume();
    world.clock.advance(20);
    expect(a!.visibleMembers).toEqual(['a', 'b', 'c']);
    world.until(() => world.counts.a === 2 && world.counts.b === 2, 1000);
    world.clock.advance(10_000);
    // It resumed only once: no broker was removed meanwhile.
    expect(b!.notifications.filter((what) => what === 'assignment').length).toBe(assignments + 1);
    expect(c!.visibleMembers).toEqual(['a', 'b', 'c']);
    expect(readMember(world.store.entries.get('member.a')!.value).id).toBe('a');
  });

  test('a suspension of less than a second causes no failure detection on either side', () => {
    const world = new SimCluster();
    const all = world.join('a', 'b', 'c');
    for (const member of all) {
      member.notifications.length = 0;
      member.life.pause();
      world.clock.advance(1000);
      member.life.resume();
      world.clock.advance(3000);
    }
    expect(all.map(({ notifications: told }) => told)).toEqual([[], [], []]);
  });
});

describe('a partitioned broker', () => {
  test('an isolated broker declares no other dead, and restarts their timeouts when it reconnects', () => {
    const world = new SimCluster({ shards: 6 });
    const [a, b] = world.join('a', 'b', 'c');
    a!.connect(false);
    world.clock.advance(20_000);
    expect(a!.visibleMembers).toEqual(['a', 'b', 'c']);
    expect(b!.visibleMembers).toEqual(['b', 'c']);
    // It receives its own heartbeats, but no others for a while.
    world.bus.isolate('a');
    a!.connect(true);
    world.clock.advance(1500);
    expect(a!.visibleMembers).toEqual(expect.arrayContaining(['a', 'b', 'c']));
    world.bus.heal();
    world.clock.advance(3000);
    expect(a!.visibleMembers).toEqual(['a', 'b', 'c']);
    expect(world.counts).toEqual({ a: 2, b: 2, c: 2 });
  });

  test('a broker without the bus keeps its shards until the others take them', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    b!.bus.connect(false);
    world.until(() => world.counts.a === 4, NOTICED_MS + 200);
    expect(b!.cluster.assigned(0)?.broker).toBe('a');
    expect(b!.visibleMembers).toEqual(['a', 'b']);
    expect(a!.visibleMembers).toEqual(['a']);
    b!.bus.connect(true);
    world.until(() => world.counts.b === 2, 60_000);
  });

  test('a broker that reaches only the store is excluded, and does not keep the store busy', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b, c] = world.join('a', 'b', 'c');
    c!.stop();
    world.bus.isolate('b');
    world.clock.advance(10_000);
    const before = world.store.writes;
    let seen = false;
    a!.react = { membersChanged: () => (seen ||= a!.cluster.isLive('b')) };
    world.clock.advance(60_000);
    expect(seen).toBe(false);
    expect(world.store.writes - before).toBeLessThan(40);
    world.bus.heal();
    world.until(() => world.counts.a === 2 && world.counts.b === 2, 60_000);
    world.clock.advance(1000);
    expect(b!.visibleMembers).toEqual(['a', 'b']);
  });
});

describe('the layout', () => {
  test('a removed layout is written again, so that it outlives the brokers that have cached it', () => {
    const world = new SimCluster({ shards: 4 });
    const pools = [
      { name: 'default', first: 0, shards: 4 },
      { name: 'eu', first: 4, shards: 2 },
    ];
    world.store.write('pools', writePools(pools));
    const [a] = world.join('a', 'b');
    const rules = { version: 0, defaultPool: 'eu', rules: [] };
    a!.cluster.place(rules, () => {});
    world.clock.advance(1000);
    for (const key of ['pools', 'placement']) world.store.write(key, undefined);
    world.clock.advance(2000);
    a!.kill();
    const [c] = world.join('c');
    expect(c!.cluster.layout()).toEqual({ pools, rules: { ...rules, version: 1 } });
  });

  test('a layout whose latest change the store has lost is written again, and can be changed', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    const change = (version: number, agents: string): void => {
      let error: HubError | undefined;
      const rules = [{ pool: 'default', agents }];
      b!.cluster.place({ version, defaultPool: 'default', rules }, (refusal) => (error = refusal));
      world.clock.advance(1000);
      expect(error).toBeUndefined();
    };
    change(0, 'first');
    const kept = world.store.keep();
    change(1, 'second');
    for (const { store } of [a!, b!]) store.connect(false);
    world.store.restore(kept);
    for (const { store } of [a!, b!]) store.connect(true);
    world.clock.advance(1000);
    const [c] = world.join('c');
    expect(c!.cluster.layout()?.rules).toMatchObject({ version: 2, rules: [{ agents: 'second' }] });
    change(2, 'third');
    for (const { cluster } of [a!, b!, c!]) expect(cluster.layout()?.rules.version).toBe(3);
  });
});

describe('the document of a broker', () => {
  test('a removed member document is restored', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    world.store.write('member.b', undefined);
    world.until(() => world.store.entries.has('member.b'), 200);
    world.clock.advance(100);
    expect([a!.visibleMembers, b!.visibleMembers]).toEqual([
      ['a', 'b'],
      ['a', 'b'],
    ]);
  });

  test('a member document is restored even if it was removed before the watch reported it', () => {
    const world = new SimCluster({ shards: 4 });
    world.join('a');
    world.store.watchDelayMs = () => 1000;
    const b = world.start('b');
    world.until(() => world.store.entries.has('member.b'));
    world.clock.advance(100);
    b.store.connect(false);
    world.store.write('member.b', undefined);
    b.store.connect(true);
    world.until(() => world.store.entries.has('member.b'), 6000);
    world.until(() => b.joined, 2000);
  });
});

describe('heartbeats', () => {
  test('a heartbeat that is older than the last one received is ignored', () => {
    const world = new SimCluster({ shards: 2 });
    const [a, b] = world.join('a', 'b');
    const received: Buffer[] = [];
    const tap = world.bus.end('tap', world.clock);
    tap.subscribe('pulse', (bytes) => received.push(bytes));
    b!.cluster.serve(1, { revision: 1, counter: 1 });
    world.clock.advance(10);
    b!.cluster.release(1);
    world.clock.advance(10);
    const old = received.find((bytes) => readHeartbeat(bytes).claims.length > 0);
    tap.publish('pulse', old!);
    world.clock.advance(5);
    expect(a!.cluster.claim(1)).toBeUndefined();
  });

  test('a malformed heartbeat is ignored', () => {
    const world = new SimCluster({ shards: 2 });
    const [a] = world.join('a');
    for (const text of ['', 'null', '{}', '{"id":"b"}', '{"id":"b","n":1,"claims":[[0]]}']) {
      a!.bus.publish('pulse', Buffer.from(text));
      a!.bus.publish('want.a', Buffer.from(text));
    }
    world.clock.advance(1000);
    expect(a!.visibleMembers).toEqual(['a']);
    expect(a!.cluster.isLive('b')).toBe(false);
  });

  test('changed claims are announced immediately, in one heartbeat per event-loop iteration', () => {
    const world = new SimCluster({ shards: 8 });
    const [a, b] = world.join('a', 'b');
    let heartbeats = 0;
    world.bus.end('tap', world.clock).subscribe('pulse', () => heartbeats++);
    world.bus.delayMs = () => 1;
    world.clock.advance(1);
    heartbeats = 0;
    for (let shard = 0; shard < 8; shard++) b!.cluster.serve(shard, { revision: 1, counter: 1 });
    world.clock.advance(2);
    expect(heartbeats).toBeLessThanOrEqual(2);
    for (let shard = 0; shard < 8; shard++) expect(a!.cluster.claim(shard)?.broker).toBe('b');
  });

  test('the claim with the highest epoch wins when two brokers serve a shard', () => {
    const world = new SimCluster({ shards: 2 });
    const [a, b] = world.join('a', 'b');
    a!.cluster.serve(0, { revision: 5, counter: 1 });
    b!.cluster.serve(0, { revision: 4, counter: 9 });
    world.clock.advance(10);
    expect([a, b].map((each) => each!.cluster.claim(0)?.broker)).toEqual(['a', 'a']);
    a!.cluster.release(0);
    world.clock.advance(10);
    expect([a, b].map((each) => each!.cluster.claim(0)?.broker)).toEqual(['b', 'b']);
  });
});

describe('two coordinators', () => {
  test('two concurrent coordinators converge on one assignment', () => {
    for (let seed = 1; seed <= 5; seed++) {
      const world = new SimCluster({ seed, shards: 9 });
      world.join('a', 'b', 'c');
      // a and c are partitioned from each other, so each believes that the other is dead.
      world.bus.cut('a', 'c');
      world.store.delayMs = () => world.random.float() * 50;
      world.clock.advance(20_000);
      world.bus.heal();
      world.until(() => new Set(Object.values(world.counts)).size === 1, 60_000);
      const { owners } = world;
      world.clock.advance(10_000);
      expect(world.owners).toEqual(owners);
      for (const { cluster } of world.members.values()) {
        expect(owners.map((_, shard) => cluster.assigned(shard)?.broker)).toEqual(owners);
      }
    }
  });
});

describe('the assignment', () => {
  test('a removed or corrupted assignment is recreated', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a', 'b');
    for (const invalid of [undefined, 'rubbish', '{"owners":7}', writeAssignment(UNASSIGNED)]) {
      world.store.write('assignment', invalid);
      world.until(() => world.owners.length === 4, 1000);
      expect(world.counts).toEqual({ a: 2, b: 2 });
    }
    world.clock.advance(100);
    expect(a!.cluster.assigned(0)?.revision).toBe(world.store.entries.get('assignment')!.revision);
  });

  test('an older assignment is adopted after the store has lost its tail', () => {
    const world = new SimCluster({ shards: 4 });
    const [a] = world.join('a');
    const kept = world.store.keep();
    const [b] = world.join('b');
    expect(a!.cluster.assigned(3)?.broker).toBe('b');
    b!.kill();
    a!.store.connect(false);
    world.store.restore(kept);
    a!.store.connect(true);
    world.clock.advance(100);
    expect(a!.cluster.assigned(3)?.broker).toBe('a');
    expect(a!.cluster.assigned(3)?.revision).toBe(world.store.entries.get('assignment')?.revision);
    world.join('c');
    expect(world.counts).toEqual({ a: 2, c: 2 });
  });

  test('a lagging watch does not roll the assignment back', () => {
    const world = new SimCluster({ shards: 2 });
    const [, b] = world.join('a', 'b');
    world.store.watchDelayMs = () => 1000;
    const owners: string[] = [];
    b!.react = { assignmentChanged: () => owners.push(b!.cluster.assigned(0)!.broker) };
    b!.cluster.move(0, 'b', () => b!.cluster.move(0, 'a', () => {}));
    world.clock.advance(5000);
    expect(owners).toEqual(['b', 'a']);
  });

  test('a read detects that the stored assignment was rolled back', () => {
    const world = new SimCluster({ shards: 2 });
    const [a] = world.join('a');
    const kept = world.store.keep();
    a!.cluster.move(0, 'a', () => {});
    world.clock.advance(100);
    expect(a!.cluster.pinned(0)).toBe('a');
    world.store.restore(kept);
    a!.cluster.unpin(0, () => {});
    world.clock.advance(100);
    expect(a!.cluster.pinned(0)).toBeUndefined();
    a!.cluster.move(1, 'a', () => {});
    world.clock.advance(100);
    expect(a!.cluster.pinned(1)).toBe('a');
  });
});

describe('a stale read from a former leader', () => {
  test('a stale read changes nothing, and the next read is used', () => {
    const world = new SimCluster({ shards: 2 });
    const [a, b] = world.join('a', 'b');
    a!.cluster.move(0, 'b', () => {});
    world.clock.advance(1000);
    world.store.staleReads = 1;
    // Both write, and the second one reads the previous value.
    a!.cluster.move(0, 'a', () => {});
    b!.cluster.move(1, 'a', () => {});
    world.clock.advance(1000);
    const { revision } = world.store.entries.get('assignment')!;
    expect([a, b].map((each) => each!.cluster.assigned(0)?.revision)).toEqual([revision, revision]);
    world.store.staleReads = 0;
    b!.cluster.move(1, 'b', () => {});
    world.clock.advance(1000);
    expect([a, b].map((each) => each!.cluster.assigned(1)?.broker)).toEqual(['b', 'b']);
  });
});

describe('draining', () => {
  test('a drain takes all shards from a broker, and cancelling it returns some', () => {
    const world = new SimCluster({ shards: 4 });
    const [a, b] = world.join('a', 'b');
    b!.cluster.drain(true);
    expect(b!.cluster.members().find(({ id }) => id === 'b')?.draining).toBe(true);
    world.until(() => world.counts.a === 4, 100);
    expect(a!.cluster.members().find(({ id }) => id === 'b')?.draining).toBe(true);
    b!.cluster.drain(false);
    world.until(() => world.counts.b === 2, 100);
  });

  test('shards stay where they are if all brokers drain', () => {
    const world = new SimCluster({ shards: 4 });
    const all = world.join('a', 'b');
    for (const { cluster } of all) {
      cluster.drain(true);
      world.clock.advance(1000);
    }
    expect(world.counts).toEqual({ b: 4 });
  });

  test('a broker that drains before it has joined gets no shards', () => {
    const world = new SimCluster({ shards: 4 });
    world.join('a');
    const b = world.start('b');
    b.cluster.drain(true);
    world.until(() => b.joined);
    world.clock.advance(1000);
    expect(world.counts).toEqual({ a: 4 });
  });
});

describe('the residency of a pool', () => {
  const EU = { tags: ['eu'], isConfined: false };
  const CONFINED = { tags: [], isConfined: true };
  const MARS = { tags: ['mars'], isConfined: false };

  /** A cluster with a broker of the default pool, on a NATS that has no server with the tag `mars`. */
  function residencyWorld() {
    const world = new SimCluster({ shards: 2 });
    const claims: string[] = [];
    const claimTags = ({ residency }, done) => {
      const tags = residency.tags.join();
      claims.push(tags);
      world.clock.soon(() =>
        done(tags === 'mars' ? new HubError('precondition', 'no such servers') : undefined),
      );
    };
    const start = (id, residency, pool = 'eu') => world.start(id, {}, { pool, residency, claimTags });
    const join = (...args: Parameters<typeof start>) => {
      const member = start(...args);
      world.until(() => member.joined);
      return member;
    };
    const stored = (name = 'eu') =>
      readPools(
        world.store.entries.get('pools')?.value ?? writePools([{ name: 'default', first: 0, shards: 2 }]),
      ).find((pool) => pool.name === name);
    const first = world.start('first');
    world.until(() => first.joined);
    return { world, first, claims, start, join, stored };
  }
  const lastWarning = ({ warnings }) => warnings.at(-1)?.message;

  test.each(['eu', 'default'])('is stored before the only broker of the pool %s joins', (pool) => {
    const { first, join, stored } = residencyWorld();
    first.stop();
    join('a', { tags: ['eu'], isConfined: true }, pool);
    expect(stored(pool).residency).toEqual({ tags: ['eu'], isConfined: true });
  });

  test.each([
    ['new tags', undefined, EU, undefined, EU],
    ['other tags', EU, { ...EU, tags: ['ch'] }, EU, { ...EU, tags: ['ch'] }],
    ['removed tags', EU, undefined, EU, { tags: [], isConfined: false }],
    ['a new confinement', undefined, CONFINED, CONFINED, CONFINED],
    ['a removed confinement', CONFINED, undefined, CONFINED, { tags: [], isConfined: false }],
  ])('changes once in a rolling change with %s', (_, before, after, meanwhile, atLast) => {
    const { world, join, stored } = residencyWorld();
    const old = join('old', before);
    const next = join('next', after);
    world.clock.advance(5000);
    expect(stored().residency).toEqual(meanwhile);
    expect([lastWarning(old), lastWarning(next)].filter(Boolean)).toEqual([
      expect.stringContaining('until these brokers have the settings'),
    ]);
    old.stop();
    world.clock.advance(5000);
    expect(stored().residency).toEqual(atLast);
  });

  test('is not changed by a broker that is cut off from the others', () => {
    const { world, join, stored } = residencyWorld();
    join('tagged', EU);
    const other = join('other', undefined);
    other.bus.connect(false);
    world.clock.advance(10_000);
    expect(stored().residency).toEqual(EU);
  });

  test('keeps its tags if NATS refuses the new ones, but is confined, and its broker serves and logs the cause', () => {
    const { world, join, stored, claims } = residencyWorld();
    join('old', EU).stop();
    const next = join('next', { ...MARS, isConfined: true });
    world.clock.advance(5000);
    expect(stored().residency).toEqual({ ...EU, isConfined: true });
    expect(next.warnings.map(({ message }) => message)).toContain(
      'the pool eu keeps cluster.poolTags [eu] and cluster.poolPayloads confined: no such servers',
    );
    expect(claims.length).toBeLessThan(6);
  });

  test('keeps a new pool from being registered if NATS refuses its tags', () => {
    const { world, start, stored } = residencyWorld();
    const broker = start('a', MARS);
    expect(world.until(() => broker.error !== undefined)).toBeGreaterThanOrEqual(20_000);
    expect([broker.error!.message, stored()]).toEqual(['no such servers', undefined]);
  });
});
