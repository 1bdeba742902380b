import { expect, test } from '@jest/globals';
import { findTaskIn, stateOf } from '../../../src/broker/tasks/views.ts';
import { TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { SimBroker, SimClient } from '../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

const STEP_MS = 100;
/** How long an innocent task takes, in milliseconds: long enough to be running whenever the poison crashes a worker. */
const WORK_MS = 20_000;

interface Task {
  readonly id: string;
  readonly to: string;
}

/** Three brokers with a mailbox each, and workers at the first broker that serve all three mailboxes. */
class PoisonClusterFixture {
  readonly world = new SimBrokers(12);
  readonly mailboxes: readonly string[];
  private readonly gateway: SimBroker;
  private batch = 0n;

  constructor() {
    const brokers = this.world.start('a', 'b', 'c');
    const names = Array.from({ length: 100 }, (_, index) => `agent-${index}`);
    this.mailboxes = brokers.map((broker) => names.find((name) => this.world.ownerOf(name) === broker)!);
    this.gateway = brokers[0]!;
  }

  publish(tasks: readonly Task[]): void {
    const publisher = this.gateway.connect({ hello: { incarnation: 1 } });
    publisher.send({ publish: [{ batch: 1n, tasks: [...tasks] }] });
    this.world.clock.advance(STEP_MS);
  }

  /** Whether the task has ended without a dead letter. */
  isDone({ id, to }: Task): boolean {
    const found = findTaskIn([this.world.ownerOf(to).broker.ownerOf(to)!], to, id)!;
    return !('slot' in found);
  }

  isDead({ id, to }: Task): boolean {
    const found = findTaskIn([this.world.ownerOf(to).broker.ownerOf(to)!], to, id)!;
    return 'slot' in found && stateOf(found.owner, found.slot, this.world.clock.now()) === TaskState.DEAD;
  }

  /** Runs a worker until it receives the poison task, or until `enough`. */
  work(enough: () => boolean): void {
    const { clock } = this.world;
    const attach = this.mailboxes.map((mailbox, index) => ({ attachment: index + 1, mailbox, window: 100 }));
    const worker = this.gateway.connect({ hello: { incarnation: 1 }, attach });
    const since = new Map<Uint8Array, number>();
    while (!enough() && !hasPoison(worker)) {
      clock.advance(STEP_MS);
      const { deliveries } = worker;
      for (const { lease } of deliveries) if (!since.has(lease)) since.set(lease, clock.now());
      const done = deliveries.filter(({ lease }) => clock.now() - since.get(lease)! === WORK_MS);
      if (done.length > 0) worker.send({ settle: [{ batch: ++this.batch, settlements: done.map(leaseOf) }] });
    }
    worker.disconnect();
    clock.advance(1000);
  }
}

function leaseOf({ lease }: { readonly lease: Uint8Array }): { lease: Uint8Array } {
  return { lease };
}

function hasPoison({ deliveries }: SimClient): boolean {
  return deliveries.some(({ task }) => task?.id === 'poison');
}

test.each([0, 1, 2])(
  'a poison task at broker %d does not get innocent tasks from other brokers dead-lettered',
  (at) => {
    const fixture = new PoisonClusterFixture();
    const poison = { id: 'poison', to: fixture.mailboxes[at]! };
    const others = fixture.mailboxes.flatMap((to) =>
      Array.from({ length: 5 }, (_, index) => ({ id: `${to}/${index}`, to })),
    );
    fixture.publish([poison, ...others]);
    const isOver = (task: Task): boolean => fixture.isDone(task) || fixture.isDead(task);
    let workers = 0;
    while (![poison, ...others].every(isOver)) {
      expect(++workers).toBeLessThan(10);
      fixture.work(() => [poison, ...others].every(isOver));
    }
    expect([poison, ...others].filter((task) => fixture.isDead(task))).toEqual([poison]);
  },
);
