import type { TreeLimits } from '../../../../src/core/shard/tree-limits.ts';
import type { Throttle } from '../../../../src/core/throttles.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import type { SeededRandom } from '../../random.ts';
import type { ClientEnvironment } from './client.ts';
import { together } from '../bugs/planted.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import type { ObserveShard } from '../checkers/shadows.ts';
import { SlotChecker } from '../checkers/slot-checker.ts';
import { TreeChecker } from '../checkers/tree-checker.ts';
import { TreeClient } from './tree-client.ts';
import type { TreeMix } from './tree-traffic.ts';
import { TreeTraffic } from './tree-traffic.ts';
import type { Workload } from '../worlds/world.ts';

/** Adds trees to a world: their traffic, their workers and their checkers. */
export class TreeWorkload implements Workload {
  readonly traffic: TreeTraffic;
  readonly limits: TreeLimits;
  readonly throttles: Throttles;
  readonly store: SimRecordStore;
  private readonly slowdown: number;
  private readonly hasNarrowWindows: boolean;
  private readonly trees: TreeChecker;
  private readonly slots: SlotChecker;
  private world: ClientEnvironment | undefined;

  /**
   * @param slowdown how many times slower everything is than in the single-broker simulation
   * @param rates the throttles besides the limit of running tasks, which is drawn here
   */
  constructor(random: SeededRandom, slowdown: number, mix?: TreeMix, rates: readonly Throttle[] = []) {
    const concurrency = [1, 1, 2, Infinity][random.below(4)]!;
    const fail = (violation: Error): void => void (this.world!.ledger.violation ??= violation);
    this.slowdown = slowdown;
    this.hasNarrowWindows = random.chance(0.5);
    this.traffic = new TreeTraffic(random, mix);
    this.limits = this.traffic.limits;
    this.trees = new TreeChecker(this.traffic, fail);
    this.slots = new SlotChecker({ concurrency, states: this.trees.states, fail });
    const running = concurrency < Infinity ? [{ mailboxes: '*', max: concurrency, perMs: 0 }] : [];
    this.throttles = new Throttles([...running, ...rates]);
    this.store = new SimRecordStore(random, 3 * slowdown);
  }

  readonly observe: ObserveShard = (shard, state) => this.trees.observe(shard, state);

  readonly createClient: Workload['createClient'] = (...client) =>
    new TreeClient(...this.clientArguments(...client));

  /** The arguments for a client that works on these trees. */
  clientArguments(
    ...[name, behavior, world, streams]: Parameters<Workload['createClient']>
  ): ConstructorParameters<typeof TreeClient> {
    const { traffic, slots, hasNarrowWindows } = this;
    const subscriptions = behavior.subscriptions.map((one) =>
      hasNarrowWindows ? { ...one, window: 1 } : one,
    );
    return [{ traffic, slots }, name, { ...behavior, subscriptions }, world, streams];
  }

  /** Publishes and checks trees while `run` runs the world that has this workload. @throws InvariantViolation */
  runIn(world: ClientEnvironment, run: () => void, roots?: number): void {
    this.world = world;
    this.traffic.start(world, this.slowdown, roots);
    const stopWatching = together(this.trees.watch(), this.slots.watch());
    try {
      run();
    } finally {
      stopWatching();
    }
    this.trees.close();
  }
}
