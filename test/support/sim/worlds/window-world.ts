import { LOCAL_LEAD_MS } from '../../../../src/core/lending/backlog.ts';
import { Priority } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimBroker } from '../fakes/sim-brokers.ts';
import type { Job, Work } from '../traffic/split-capability.ts';
import { SplitCapability } from '../traffic/split-capability.ts';

/** Enough for a few round trips between brokers, and a few tasks of {@link WORK_MS}. */
const PROMPT_MS = 150;
const WORK_MS = 25;
const FAULTS = 6;
/** The time in which a cluster recovers from faults and ends its tasks. */
const RECOVERY_MS = 30_000;

/**
 * A cluster whose workers share their windows among the partitions of a capability. The last broker has no workers. Each
 * worker checks its window at every delivery.
 */
export class WindowWorld {
  private readonly world: SplitCapability;
  private readonly trace: (line: string) => void;
  private readonly served: readonly SimBroker[];
  private readonly unserved: SimBroker;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    const world = (this.world = new SplitCapability({ seed }));
    this.trace = (line) => trace(`${world.clock.now() % 1_000_000} ${line}`);
    this.served = world.brokers.slice(0, 2);
    this.unserved = world.brokers[2];
    for (const gateway of this.served)
      for (let left = 1 + world.random.below(2); left > 0; left--)
        world.addWorker(gateway, this.pick([1, 2, 4]));
    this.trace(world.workers.map(({ gateway, window }) => `${window} at ${gateway.broker.id}`).join(', '));
  }

  /** @throws InvariantViolation */
  run(): void {
    this.checkLocality();
    this.checkWholeWindows();
    this.checkOverload();
    this.injectFaults();
    // Finds credit that a fault has lost.
    this.checkWholeWindows();
  }

  /** While its own workers have credit for quick tasks, a partition uses no others. */
  private checkLocality(): void {
    for (let left = 6; left > 0; left--) {
      const owner = this.pick(this.served);
      const [job] = this.world.publish(owner, 1, { workMs: 1 });
      this.world.pass(WORK_MS);
      if (job.worker?.gateway !== owner)
        throw new InvariantViolation(`${job.id} has not gone to an idle local worker`);
    }
  }

  /** One partition can fill all windows. */
  private checkWholeWindows(): void {
    const { world } = this;
    const owner = this.pick(world.brokers.filter(({ broker }) => broker.owners.length > 0));
    const total = this.totalWindow();
    this.trace(`${total + 1} endless tasks at ${owner.broker.id}`);
    world.publish(owner, total + 1);
    world.pass(PROMPT_MS);
    const idle = world.workers.find(({ held, window }) => held.size < window);
    if (idle)
      throw new InvariantViolation(`tasks wait while a worker holds ${idle.held.size} of ${idle.window}`);
    this.finishAll();
  }

  /** Local tasks keep all workers busy. They stay local, and delay the tasks of the other broker only for a while. */
  private checkOverload(): void {
    const { world, served, unserved } = this;
    const owners = new Map<Job, SimBroker>();
    const publish = (owner: SimBroker, count: number): void => {
      for (const job of world.publish(owner, count, { workMs: WORK_MS })) owners.set(job, owner);
    };
    world.delivered = (job) => owners.has(job) && publish(owners.get(job)!, 1);
    for (const owner of served) publish(owner, 3 * this.totalWindow(owner));
    world.pass(PROMPT_MS);
    const earlier = owners.size;
    this.expectDelivery('an urgent task', { priority: Priority.URGENT }, PROMPT_MS);
    this.expectDelivery('a task with a deadline', { ttlMs: 400n }, 400);
    this.expectDelivery('a task', {}, LOCAL_LEAD_MS + 2 * PROMPT_MS);
    world.delivered = () => {};
    const strays = [...owners]
      .slice(earlier)
      .filter(([{ worker }, owner]) => worker && worker.gateway !== owner);
    if (strays.length > 0)
      throw new InvariantViolation(`${strays.length} tasks have left brokers with equal backlogs`);
    this.trace(`${unserved.broker.id} was served`);
    this.finishAll();
  }

  private expectDelivery(what: string, work: Work, withinMs: number): void {
    const [job] = this.world.publish(this.unserved, 1, { ...work, workMs: 1 });
    for (let ms = 0; !job.worker; ms += 10) {
      if (ms > withinMs) throw new InvariantViolation(`${what} starves at a broker without workers`);
      this.world.pass(10);
    }
  }

  private injectFaults(): void {
    const { world } = this;
    const { random, bus, brokers } = world;
    for (let left = FAULTS; left > 0; left--) {
      for (const owner of brokers.filter(
        ({ broker }) => broker.phase === 'ready' && broker.owners.length > 0,
      ))
        world.publish(owner, 1 + random.below(4), { workMs: this.pick([1, 20, 1500]) });
      // Often while requests and loans are in flight.
      world.pass(random.float() * 6);
      this.fault();
      world.pass(random.float() * 800);
    }
    bus.heal();
    bus.loss = 0;
    for (const { broker } of brokers) broker.undrain();
    world.pass(5000);
    this.finishAll();
  }

  private fault(): void {
    const { bus, brokers, workers, random, clock } = this.world;
    const [one, other] = [this.pick(brokers), this.pick(brokers)];
    const { id } = one.broker;
    const fault = this.pick(['cut', 'loss', 'drain', 'reconnect']);
    this.trace(`*** ${fault}: ${id}, ${other.broker.id}`);
    if (fault === 'cut' && one !== other) {
      bus.cut(id, other.broker.id, { back: random.chance(0.5) });
      clock.after(random.float() * 3000, () => bus.heal());
    } else if (fault === 'loss') {
      bus.loss = 0.3;
      clock.after(20, () => (bus.loss = 0));
    } else if (fault === 'drain' && brokers.every(({ broker }) => broker.phase === 'ready'))
      one.broker.drain();
    else if (fault === 'reconnect' && one.broker.phase === 'ready') this.pick(workers).connect(one);
  }

  private finishAll(): void {
    const { world } = this;
    for (let ms = 0; [...world.jobs.values()].some(({ isDone }) => !isDone); ms += 50) {
      if (ms > RECOVERY_MS) throw new InvariantViolation('tasks wait although all workers are idle');
      for (const worker of world.workers) worker.finish();
      world.pass(50);
    }
    world.pass(50);
  }

  private totalWindow(at?: SimBroker): number {
    return this.world.workers.reduce(
      (sum, { gateway, window }) => sum + (!at || gateway === at ? window : 0),
      0,
    );
  }

  private pick<T>(options: readonly T[]): T {
    return options[this.world.random.below(options.length)];
  }
}
