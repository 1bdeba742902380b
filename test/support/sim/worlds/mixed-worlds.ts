import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { Throttle } from '../../../../src/core/throttles.ts';
import { BusyPolicy } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { SeededRandom } from '../../random.ts';
import { ArrivalChecker } from '../checkers/arrival-checker.ts';
import type { Backup } from '../backup.ts';
import { takeBackups } from '../backup.ts';
import type { ClusterPlan } from './cluster-plan.ts';
import { FAULTS, MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { KeyTraffic } from '../traffic/key-traffic.ts';
import { runWithKeys } from './key-worlds.ts';
import { MovingKeyChecker } from '../checkers/moving-key-checker.ts';
import { agePacks } from './offload-worlds.ts';
import { together } from '../bugs/planted.ts';
import { runRestored } from './restore-world.ts';
import { observeAll } from '../checkers/shadows.ts';
import { StepWorkload } from '../traffic/steps/step-workload.ts';
import type { StreamEnvironment } from '../traffic/stream-environment.ts';
import { withoutWriterLease } from '../checkers/task-view.ts';
import type { TreeMix, TreeTraffic } from '../traffic/tree-traffic.ts';
import { TreeWorkload } from '../traffic/tree-workload.ts';
import type { WorldOptions } from './world.ts';
import { World } from './world.ts';

type Trace = (line: string) => void;

/** The probability that a seed uses a feature. Without one feature, the others get further. */
const FEATURE_SHARE = 0.7;

/** A file log has 16 segments. In smaller ones, the headers alone would make the log copy its records forever. */
const MIN_LOG_BYTES = 24_000;

const TREES_BESIDE_STEPS = 3;

/** Frequent changes of the rules, without the faults that keep brokers from agreeing on them for long. */
const MIGRATIONS: Partial<ClusterPlan> = {
  logLoss: 0,
  weights: {
    ...(Object.fromEntries(FAULTS.map((fault) => [fault, 0])) as ClusterPlan['weights']),
    ...{ rules: 4, admin: 2, move: 1, cut: 1, die: 1, repeats: 1 },
  },
};

/**
 * Runs a seed of one broker whose tasks mix all features, and then restores its backup.
 *
 * @param replayVersion adds tasks with steps
 * @param hasAnswerers restricts who may answer their waits
 * @throws InvariantViolation
 */
export function runMixed(seed: number, trace?: Trace, replayVersion?: 1 | 2, hasAnswerers = false): void {
  // Long enough for a root to fail and to be replayed, and in some seeds for several runs of a schedule.
  const steps = seed % 4 === 0 ? 8000 : 3000;
  run(seed, trace, 1, (options) => new World(seed, options, { steps, segmentBytes: 2048 }), {
    replayVersion,
    hasAnswerers,
  });
}

/** Like {@link runMixed}, for a cluster, where placement rules also migrate tasks. @throws InvariantViolation */
export function runClusterMixed(
  seed: number,
  trace?: Trace,
  replayVersion?: 1 | 2,
  hasAnswerers = false,
): void {
  const migrates = seed % 3 === 0;
  const plan = { checksDuplicates: seed % 2 === 0, dedupCapacity: MANY_IDS, ...(migrates && MIGRATIONS) };
  run(seed, trace, 10, (options) => new ClusterWorld(seed, { ...options, plan }), {
    replayVersion,
    hasAnswerers,
    checksMovingKeys: migrates,
  });
}

/** Each world checks liveness: after its faults have stopped, its shards must come to hold only ended tasks. */
function run(
  seed: number,
  trace: Trace | undefined,
  slowdown: number,
  createWorld: (options: WorldOptions) => World | ClusterWorld,
  {
    replayVersion,
    hasAnswerers,
    checksMovingKeys = false,
  }: { replayVersion: 1 | 2 | undefined; hasAnswerers: boolean; checksMovingKeys?: boolean },
): void {
  const random = new SeededRandom(~seed);
  const uses = (): boolean => random.chance(FEATURE_SHARE);
  // These features would take most of the time and of the quota from the tasks with steps.
  const usesRarely = (): boolean => uses() && (!replayVersion || random.chance(0.3));
  const features = {
    keys: uses() || checksMovingKeys,
    streams: usesRarely(),
    repeats: uses(),
    offloading: uses(),
    ...(usesRarely() && { maxLogBytes: MIN_LOG_BYTES + random.below(MIN_LOG_BYTES) }),
  };
  trace?.(JSON.stringify(features));
  const trees = new TreeWorkload(
    random,
    slowdown,
    drawTreeMix(random, features),
    uses() ? drawRates(random) : [],
  );
  const arrivals: ArrivalChecker = new ArrivalChecker(() => world, withoutWriterLease);
  const keys: MovingKeyChecker | undefined = checksMovingKeys ? new MovingKeyChecker(() => world) : undefined;
  const workload = { ...trees, observe: observeAll(trees.observe, arrivals.observe, keys?.observe) };
  const steps = replayVersion && drawSteps(random, slowdown, features, replayVersion, hasAnswerers);
  const world = createWorld({
    ...features,
    workload: steps?.addTo(workload, trees) ?? workload,
    ...(trace && { trace }),
  });
  let backup: Backup | undefined;
  takeBackups(world, arrivals.states, 20 * slowdown, (taken) => {
    if (taken.entries.length > (backup?.entries.length ?? 0)) backup = taken;
  });
  administerTrees(world, trees.traffic, 40 * slowdown);
  const remove = together(
    arrivals.watch(),
    keys?.watch() ?? (() => {}),
    agePacks(world.clock, 300 / slowdown),
  );
  try {
    if (!steps) trees.runIn(world, () => runWithKeys(world));
    else
      steps.runIn(world, () => {
        steps.start();
        trees.runIn(world, () => runWithKeys(world), TREES_BESIDE_STEPS);
      });
  } finally {
    remove();
  }
  if (!backup) return;
  trace?.('*** the largest backup is restored into a new broker');
  const offloading = uses() || steps?.options.sealBytes !== undefined;
  runRestored(random.below(2 ** 30), backup, world.ledger, { offloading, ...(trace && { trace }) }, steps);
}

/** Gives the tasks of trees keys, few attempts, and payloads that fill logs and caches. */
function drawTreeMix(random: SeededRandom, features: WorldOptions): TreeMix {
  const keys = new KeyTraffic(random);
  // In some seeds the roots alone fill a small log.
  const rootBytes = random.chance(0.4) ? 12_000 : 3000;
  const decorate: TreeMix['decorate'] = (plain, depth) => {
    const padded = {
      ...plain,
      maxAttempts: random.below(3),
      payload: `${plain.id} ${'.'.repeat(random.below(depth === 0 ? rootBytes : 1000))}`,
    };
    if (!features.keys || random.chance(0.5)) return padded;
    const fields = keys.addKeys(padded);
    if (depth === 0 || !fields.serialKey) return fields;
    // A sub-task can't be rejected, and would wait forever for the serial key of an ancestor.
    const ifBusy = fields.ifBusy === BusyPolicy.REJECT ? BusyPolicy.UNSPECIFIED : fields.ifBusy!;
    return { ...fields, serialKey: `${fields.serialKey} at ${depth}`, ifBusy };
  };
  return {
    decorate,
    waitsForRoom: random.chance(FEATURE_SHARE),
    mayExceedQuota: features.streams === true || features.maxLogBytes !== undefined,
  };
}

/** Gives the roots of tasks with steps keys, and the steps results that are offloaded if the log has room for them. */
function drawSteps(
  random: SeededRandom,
  slowdown: number,
  features: WorldOptions,
  replayVersion: 1 | 2,
  hasAnswerers: boolean,
): StepWorkload {
  const keys = new KeyTraffic(random);
  return new StepWorkload(random, {
    replayVersion,
    hasAnswerers,
    slowdown,
    maxResultBytes: features.maxLogBytes === undefined ? 2000 : 600,
    mayExceedQuota: features.streams === true || features.maxLogBytes !== undefined,
    sealBytes: features.offloading && random.chance(FEATURE_SHARE) ? 200 << random.below(4) : undefined,
    decorate: (fields) => (features.keys && random.chance(0.3) ? keys.addKeys(fields) : fields),
  });
}

function drawRates(random: SeededRandom): Throttle[] {
  return [
    { mailboxes: '*', max: 5 + random.below(20), perMs: 100 },
    { mailboxes: 'type:*', max: 20 + random.below(80), perMs: 100, countsCost: true },
  ];
}

/** Replays the dead letters of roots, and purges those of any task in a tree, about every `everyMs`. */
function administerTrees(world: StreamEnvironment, traffic: TreeTraffic, everyMs: number): void {
  const { clock, random, ledger } = world;
  clock.after(random.float() * 2 * everyMs, () => {
    if (world.faultsStopped) return;
    for (const { state, tasks } of world.brokers.flatMap(({ owners }) => owners)) {
      for (const slot of state.tasks.slots()) {
        if (state.tasks.state[slot] !== State.dead || state.tasks.kind[slot] !== Kind.task) continue;
        const task = traffic.tasks.get(fieldsOf(state, slot).id);
        if (!task) continue;
        const isReplayable = !task.parent && task.openBatches === 0;
        if (random.chance(0.2)) task.history.purgeRequested ||= tasks.repairs.purge(slot, clock.now());
        else if (isReplayable && tasks.repairs.redrive(slot, clock.now())) ledger.redriving(task.history);
      }
    }
    administerTrees(world, traffic, everyMs);
  });
}
