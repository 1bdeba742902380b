import { describe, expect, test } from '@jest/globals';
import { decodeFailures } from '../../../../../src/wire/records/failure-list.ts';
import type { SimBroker, SimClient } from '../../../../support/sim/fakes/sim-brokers.ts';
import { GRACE_MS, SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:pay';
const LOST = 'its worker died, or lost its connection, while it had the task';

const attachAs = (agent: string) => [{ attachment: 1, mailbox: MAILBOX, agent, window: 1 }];

/** Brokers, and the worker `ann`, which has just received the task `invoice`. */
class Scene {
  readonly world = new SimBrokers(4);
  readonly owner: SimBroker;
  readonly gateway: SimBroker;
  readonly ann: SimClient;

  constructor(isRelayed: boolean, task = {}) {
    const { world } = this;
    world.start(...(isRelayed ? ['a', 'b', 'c'] : ['a']));
    this.owner = world.ownerOf(MAILBOX);
    this.gateway = isRelayed ? world.otherThan(this.owner) : this.owner;
    this.ann = this.worker('ann', this.gateway);
    this.ann.send({ publish: [{ batch: 1n, tasks: [{ id: 'invoice', to: MAILBOX, ...task }] }] });
    world.until(() => this.ann.deliveries.length === 1);
  }

  get lease(): Uint8Array {
    return this.ann.deliveries[0]!.lease;
  }

  worker(agent: string, at = this.world.ownerOf(MAILBOX)): SimClient {
    return at.connect({ hello: { incarnation: 1 }, attach: attachAs(agent) });
  }

  settle(verdict: object, client = this.ann): void {
    const { lease } = client.deliveries[0]!;
    client.send({ settle: [{ batch: 2n, settlements: [{ lease, verdict: verdict as never }] }] });
  }

  resume(inFlight: Uint8Array[], at = this.gateway): SimClient {
    const hello = { incarnation: 2, sessionId: this.ann.welcome!.sessionId, inFlight };
    return at.connect({ hello, attach: attachAs('ann') });
  }

  /** Lets time pass, with the checks of liveness that a server makes. */
  pass(seconds: number): void {
    const { clock } = this.world;
    for (let second = 0; second < seconds; second++) {
      clock.advance(1000);
      if (second % 5 === 4)
        for (const one of this.gateway.broker.sessions.values()) one.checkAlive(clock.now());
    }
  }

  stop(one: SimBroker): void {
    const { bus, brokers } = this.world;
    bus.leave(one.broker.id);
    one.store.connect(false);
    one.broker.stop();
    brokers.splice(brokers.indexOf(one), 1);
  }

  /** Stops the broker at once, and returns the next owner. A single broker is started again. */
  crash(crashed: SimBroker): SimBroker {
    const { world } = this;
    this.stop(crashed);
    if (world.brokers.length === 0) world.start('restarted');
    world.until(() => world.ownerOf(MAILBOX)?.broker.ownerOf(MAILBOX)!.isDelivering === true);
    return world.ownerOf(MAILBOX);
  }

  get counted(): string[] {
    return this.world.brokers.flatMap(({ broker }) =>
      [...broker.metrics.requeued.entries()].flatMap(([cause, { value }]) => Array(value).fill(cause)),
    );
  }

  get warnings() {
    return this.world.brokers.flatMap(({ logged }) => logged.filter((line) => 'cause' in line));
  }

  get errors(): string[] {
    const { state, tasks } = this.world.ownerOf(MAILBOX).broker.ownerOf(MAILBOX)!;
    return [...state.tasks.slots()].flatMap((slot) =>
      decodeFailures(tasks.failures.listOf(slot)).map(({ error }) => error),
    );
  }
}

const failed = (value: object) => ({ case: 'failed', value: { error: 'no', ...value } });
const COMPLETED = { case: 'completed', value: {} };
const NAMED = { namespace: 'default', mailbox: MAILBOX, agent: 'ann', tasks: 1, taskIds: ['invoice'] };

describe.each([
  ['a single broker', false],
  ['a cluster', true],
])('in %s', (_, isRelayed) => {
  test.each<[string, string[], (scene: Scene) => unknown, object?]>([
    ['a failure', ['failed'], (scene) => scene.settle(failed({ retryable: true }))],
    [
      'a missing write',
      ['failed'],
      ({ ann, lease }) => ann.send({ write: [{ batch: 3n, writes: [{ lease, number: 2 }] }] }),
    ],
    ['a time limit', ['timeout'], ({ world }) => world.clock.advance(1000), { maxRunMs: 900 }],
    ['a release', ['released'], (scene) => scene.settle({ case: 'released', value: {} })],
    ['a goodbye', ['released'], ({ ann }) => ann.send({ goodbye: {} })],
    ['a delivery that never arrived', ['released'], (scene) => scene.resume([])],
    ['a completion', [], (scene) => scene.settle(COMPLETED)],
    ['a permanent failure', [], (scene) => scene.settle(failed({}))],
    ['the last failure', [], (scene) => scene.settle(failed({ retryable: true })), { maxAttempts: 1 }],
    [
      'a sleep',
      [],
      (scene) => scene.settle({ case: 'released', value: { suspension: { step: 'nap', sleepMs: 10n } } }),
    ],
    ['a reconnection', [], (scene) => scene.resume([scene.lease])],
  ])('%s counts as %j, without a warning', (_name, causes, act, task = {}) => {
    const scene = new Scene(isRelayed, task);
    scene.world.clock.advance(100);
    act(scene);
    scene.world.clock.advance(500);
    expect(scene.ann.settleAcks.flatMap(({ refused }) => refused)).toEqual([]);
    expect(scene.counted).toEqual(causes);
    scene.pass(2);
    expect(scene.warnings).toEqual([]);
  });

  test.each([
    ['closed', 10, ({ ann }: Scene) => ann.disconnect()],
    ['silent', 25, () => {}],
  ])('a session whose connection is %s expires', (connection, seconds, act) => {
    const scene = new Scene(isRelayed);
    act(scene);
    scene.pass(30);
    expect(scene.counted).toEqual(['session_expired']);
    expect(scene.warnings).toMatchObject([{ ...NAMED, cause: 'session_expired', connection }]);
    expect(Math.floor(Number(scene.warnings[0]!.silentMs) / 1000)).toBe(seconds);
    expect(scene.errors).toEqual([`${LOST} (session_expired, connection ${connection})`]);
  });

  test('a task that a lost worker leaves as a dead letter is not reported as requeued', () => {
    const scene = new Scene(isRelayed, { maxAttempts: 1 });
    scene.pass(30);
    expect(scene.owner.broker.metrics.dead.of('attempts').value).toBe(1);
    expect([scene.counted, scene.warnings]).toEqual([[], []]);
  });

  test('a worker does not return after the failure of its broker', () => {
    const scene = new Scene(isRelayed);
    scene.world.clock.advance(100);
    scene.crash(scene.gateway);
    scene.world.clock.advance(6 * GRACE_MS);
    expect(scene.counted).toEqual(['broker_failed']);
    // The log has only the session of a lease.
    const agent = isRelayed ? 'ann' : undefined;
    expect(scene.warnings).toMatchObject([
      { ...NAMED, agent, cause: 'broker_failed', session: scene.ann.welcome!.sessionId },
    ]);
    expect(scene.errors).toEqual([`${LOST} (broker_failed)`]);
  });

  describe('when the owner fails before it has logged a lease', () => {
    /** The worker's own broker can't report the lease. */
    function crashed(): [Scene, SimBroker] {
      const scene = new Scene(isRelayed);
      if (isRelayed) scene.stop(scene.gateway);
      return [scene, scene.crash(scene.owner)];
    }

    test.each([false, true])(
      'the returning worker reveals the repeat (completed meanwhile: %s)',
      (isCompleted) => {
        const [scene, next] = crashed();
        const bob = scene.worker('bob');
        scene.world.until(() => bob.deliveries.length === 1);
        if (isCompleted) scene.settle(COMPLETED, bob);
        scene.world.clock.advance(100);
        const back = scene.resume([scene.lease], next);
        back.send({
          settle: [{ batch: 2n, settlements: [{ lease: scene.lease, verdict: COMPLETED as never }] }],
        });
        scene.world.clock.advance(2000);
        expect(scene.counted).toEqual(['lease_lost']);
        expect(scene.warnings).toMatchObject([{ ...NAMED, cause: 'lease_lost' }]);
      },
    );

    test('a completion that is refused, because its lease was never reported, reveals the repeat', () => {
      const [scene, next] = crashed();
      const hello = { incarnation: 2, sessionId: scene.ann.welcome!.sessionId };
      const settlements = [{ lease: scene.lease, verdict: COMPLETED as never }];
      next.connect({ hello, settle: [{ batch: 2n, settlements }] });
      const bob = scene.worker('bob');
      scene.world.until(() => bob.deliveries.length === 1);
      expect(scene.counted).toEqual(['lease_lost']);
    });

    test('a worker that reclaims its task in time causes no report, even if the task is retried later', () => {
      const [scene, next] = crashed();
      const back = scene.resume([scene.lease], next);
      back.send({
        settle: [
          { batch: 2n, settlements: [{ lease: scene.lease, verdict: failed({ retryable: true }) as never }] },
        ],
      });
      scene.world.until(() => back.deliveries.length === 1);
      back.send({
        settle: [
          { batch: 3n, settlements: [{ lease: scene.lease, verdict: failed({ retryable: true }) as never }] },
        ],
      });
      scene.world.clock.advance(2000);
      expect([scene.counted, scene.warnings]).toEqual([['failed'], []]);
    });
  });
});

test('many sessions that expire together share a line', () => {
  const scene = new Scene(false);
  const others = Array.from({ length: 79 }, (_, index) => scene.worker(`clerk-${index}`));
  scene.ann.send({ publish: [{ batch: 2n, tasks: others.map(() => ({ to: MAILBOX })) }] });
  scene.world.clock.advance(100);
  for (const worker of [scene.ann, ...others]) worker.disconnect();
  scene.pass(30);
  expect(scene.warnings.map(({ tasks }) => tasks)).toEqual([1, 1, 1, 1, 1, 75]);
  expect(scene.warnings.at(-1)).toMatchObject({ cause: 'session_expired', otherSessions: 75 });
});
