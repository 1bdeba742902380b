import type { ClusterPlan, Fault } from './worlds/cluster-plan.ts';
import { FAULTS } from './worlds/cluster-plan.ts';
import type { ClusterWorldOptions } from './worlds/cluster-world.ts';
import type { PARTIAL_FAULTS } from './worlds/partial-fault.ts';

/** Runs one seed. `trace` gets a line for every event. @throws InvariantViolation */
export type RunSeed = (seed: number, trace?: (line: string) => void) => void | Promise<void>;

/** A simulation that is run with many seeds. */
export interface Simulation {
  /** The title of its tests. */
  readonly title: string;
  /** The number of seeds in `make sim` and `make e2e`, of which CI runs a quarter, and in `make nightly`. */
  readonly seeds: { readonly short: number; readonly nightly: number };
  /** Only `clusters` takes a `plan`, which overrides what a seed would draw. */
  readonly load: (plan?: Partial<ClusterPlan>) => Promise<RunSeed>;
}

/** All simulations, by the name that `make sim SIM=…` takes. */
export const SIMULATIONS = {
  worlds: {
    title: 'one broker with faults of its process, disk and clients',
    seeds: { short: 12, nightly: 1700 },
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, trace && { trace }).run();
    },
  },
  clusters: {
    title: 'a cluster with faults of every kind',
    seeds: { short: 8, nightly: 1700 },
    load: (plan = {}) => clusters({ plan }),
  },
  'full-logs': {
    title: 'a cluster whose logs fill up before any worker attaches',
    seeds: { short: 2, nightly: 50 },
    load: () => clusters({ fullLogs: true }),
  },
  'lost-tails': {
    title: 'a cluster whose NATS servers lose unflushed records',
    seeds: { short: 2, nightly: 50 },
    load: () => clusters({ plan: { faultMs: 300, weights: LOSSES } }),
  },
  'partial-faults': {
    title: 'a cluster with faults, whose brokers hear themselves while they are cut off or slow',
    seeds: { short: 2, nightly: 200 },
    load: () =>
      clusters({ plan: { isolatesPartly: true, faultPhaseMs: 10_000, faultMs: 800, weights: ISOLATIONS } }),
  },
  duplicates: {
    title: 'a cluster with faults, whose acks report duplicates',
    seeds: { short: 2, nightly: 50 },
    load: () => clusters({ plan: { checksDuplicates: true } }),
  },
  'load-moves': {
    title: 'a cluster with faults, whose shards move because of load',
    seeds: { short: 1, nightly: 30 },
    load: async () => (await import('./worlds/load-world.ts')).runLoadMoves,
  },
  silence: {
    title: 'a cluster whose brokers or NATS servers hang, while old and new workers hold tasks',
    seeds: { short: 4, nightly: 100 },
    load: async () => (await import('./worlds/silence-world.ts')).runSilence,
  },
  zones: {
    title: 'a cluster of which one broker is cut off with its NATS server, and still hears itself',
    seeds: { short: 4, nightly: 200 },
    load: () => cutOffs('zone'),
  },
  'one-way-zones': {
    title: 'a cluster of which one broker loses its log, its store, and one direction of the bus',
    seeds: { short: 4, nightly: 100 },
    load: () => cutOffs('one-way zone'),
  },
  'lost-routes': {
    title: 'a cluster whose brokers hear themselves but not each other, while the log and the store work',
    seeds: { short: 6, nightly: 200 },
    load: () => cutOffs('lost route'),
  },
  'lost-logs': {
    title: 'a cluster of which one broker loses its log and its store, while the bus works',
    seeds: { short: 2, nightly: 100 },
    load: () => cutOffs('lost log'),
  },
  'slow-links': {
    title: 'a cluster of which one or all brokers have a round trip of 1.2 s to NATS',
    seeds: { short: 2, nightly: 100 },
    load: () => cutOffs('slow link'),
  },
  overload: {
    title: 'a cluster of slow brokers, of which one fails or stops while its workers hold tasks',
    seeds: { short: 8, nightly: 200 },
    load: async () => (await import('./worlds/overload-world.ts')).runOverload,
  },
  mesh: {
    title: 'two brokers that 300 agents saturate, of which one is killed',
    seeds: { short: 2, nightly: 40 },
    load: async () => (await import('./worlds/mesh-world.ts')).runMesh,
  },
  'planned-stops': {
    title: 'planned stops under plain subscribers and listeners',
    seeds: { short: 6, nightly: 300 },
    load: async () => (await import('./worlds/stop-world.ts')).runPlannedStops,
  },
  upgrades: {
    title: 'a cluster whose last old broker fails and returns',
    seeds: { short: 12, nightly: 200 },
    load: async () => (await import('./worlds/upgrade-world.ts')).runUpgrade,
  },
  streams: {
    title: 'one broker with faults, whose tasks stream and ask questions',
    seeds: { short: 8, nightly: 400 },
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, { streams: true, ...(trace && { trace }) }).run();
    },
  },
  'cluster-streams': {
    title: 'a cluster with faults, whose tasks stream and ask questions',
    seeds: { short: 3, nightly: 400 },
    load: () => clusters({ streams: true }),
  },
  broadcasts: {
    title: 'a shard that changes owners and is compacted between the slices of broadcasts',
    seeds: { short: 8, nightly: 200 },
    load: async () => {
      const { BroadcastWorld } = await import('./worlds/broadcast-world.ts');
      return (seed, trace) => new BroadcastWorld(seed, trace).run();
    },
  },
  'sliced-broadcasts': {
    title: 'one broker with faults, whose broadcasts have one copy per slice',
    seeds: { short: 2, nightly: 50 },
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, { slices: true, ...(trace && { trace }) }).run();
    },
  },
  'cluster-broadcasts': {
    title: 'a cluster with faults, whose broadcasts have one copy per slice',
    seeds: { short: 1, nightly: 50 },
    load: () => clusters({ slices: true }),
  },
  throttles: {
    title: 'a throttled broker whose workers are slow to stop after an abort',
    seeds: { short: 5, nightly: 200 },
    load: async () => {
      const { ThrottleWorld } = await import('./worlds/throttle-world.ts');
      return (seed, trace) => new ThrottleWorld(seed, trace).run();
    },
  },
  'key-throttles': {
    title: 'a broker with a limit for each fairness key, whose workers are slow to stop after an abort',
    seeds: { short: 5, nightly: 200 },
    load: async () => {
      const { ThrottleWorld } = await import('./worlds/throttle-world.ts');
      return (seed, trace) => new ThrottleWorld(seed, trace, true).run();
    },
  },
  outages: {
    title: 'a backlog whose provider is down',
    seeds: { short: 4, nightly: 100 },
    load: async () => {
      const { OutageWorld } = await import('./worlds/outage-world.ts');
      return (seed, trace) => new OutageWorld(seed, trace).run();
    },
  },
  holds: {
    title: 'tasks that a changed handler holds',
    seeds: { short: 3, nightly: 100 },
    load: async () => {
      const { HoldWorld } = await import('./worlds/hold-world.ts');
      return (seed, trace) => new HoldWorld(seed, trace).run();
    },
  },
  'broken-workers': {
    title: 'a capability of which some or all workers fail, or never start their tasks',
    seeds: { short: 12, nightly: 600 },
    load: async () => {
      const { BrokenWorkerWorld } = await import('./worlds/broken-worker-world.ts');
      return (seed, trace) => new BrokenWorkerWorld(seed, trace).run();
    },
  },
  'busy-workers': {
    title: 'healthy workers, of which some are busy for hours, with bad tasks and passing errors',
    seeds: { short: 12, nightly: 600 },
    load: async () => {
      const { BusyWorkerWorld } = await import('./worlds/busy-worker-world.ts');
      return (seed, trace) => new BusyWorkerWorld(seed, trace).run();
    },
  },
  'shared-limits': {
    title: 'a cluster with faults, whose mailboxes share limits',
    seeds: { short: 3, nightly: 200 },
    load: async () => (await import('./worlds/shared-limit-worlds.ts')).runSharedLimits,
  },
  'shared-overload': {
    title: 'an overloaded cluster without faults, whose mailboxes share limits',
    seeds: { short: 1, nightly: 10 },
    load: async () => (await import('./worlds/shared-limit-worlds.ts')).runSharedOverload,
  },
  'split-limits': {
    title: 'a cluster with and without faults, whose throttled capability has partitions',
    seeds: { short: 2, nightly: 100 },
    load: async () => (await import('./worlds/shared-limit-worlds.ts')).runSplitLimits,
  },
  'step-costs': {
    title: 'a cluster whose steps reserve cost in budgets and in shared limits',
    seeds: { short: 1, nightly: 100 },
    load: async () => (await import('./worlds/cost-worlds.ts')).runStepCosts,
  },
  'raised-budgets': {
    title: 'a cluster whose dead roots are replayed with a higher budget',
    seeds: { short: 1, nightly: 50 },
    load: async () => (await import('./worlds/cost-worlds.ts')).runRaisedBudgets,
  },
  'waiting-parents': {
    title: 'a cluster without faults, whose waiting parents have estimates far above a shared limit',
    seeds: { short: 1, nightly: 5 },
    load: async () => (await import('./worlds/cost-worlds.ts')).runWaitingParents,
  },
  keys: {
    title: 'one broker with faults, whose tasks have serial and fairness keys',
    seeds: { short: 8, nightly: 1000 },
    load: async () => (await import('./worlds/key-worlds.ts')).runKeys,
  },
  'cluster-keys': {
    title: 'a cluster with faults, whose tasks have serial and fairness keys',
    seeds: { short: 3, nightly: 400 },
    load: async () => (await import('./worlds/key-worlds.ts')).runClusterKeys,
  },
  partitions: {
    title: 'a cluster with faults, whose clients publish to suggested partitions',
    seeds: { short: 2, nightly: 60 },
    load: async () => (await import('./worlds/partition-worlds.ts')).runPartitions,
  },
  trees: {
    title: 'one broker with faults, whose tasks have sub-tasks',
    seeds: { short: 8, nightly: 300 },
    load: async () => (await import('./worlds/tree-worlds.ts')).runTrees,
  },
  'cluster-trees': {
    title: 'a cluster with faults, whose tasks have sub-tasks',
    seeds: { short: 3, nightly: 200 },
    load: async (plan) => {
      const { runClusterTrees } = await import('./worlds/tree-worlds.ts');
      return (seed, trace) => runClusterTrees(seed, trace, plan);
    },
  },
  'partitioned-trees': {
    title: 'a cluster with faults, whose sub-tasks stay in the shards of their roots',
    seeds: { short: 1, nightly: 40 },
    load: async () => (await import('./worlds/tree-worlds.ts')).runPartitionedTrees,
  },
  'step-replays': {
    title: 'a cluster with faults, whose roots are replayed from a step',
    seeds: { short: 2, nightly: 100 },
    load: async () => {
      const { ContinuedTreeWorld } = await import('./worlds/continued-tree-world.ts');
      return (seed, trace) => new ContinuedTreeWorld(seed, trace, 'steps').run();
    },
  },
  'detached-subtasks': {
    title:
      'a cluster with faults, whose roots handle failed sub-tasks, which are then replayed by themselves',
    seeds: { short: 2, nightly: 150 },
    load: async () => {
      const { ContinuedTreeWorld } = await import('./worlds/continued-tree-world.ts');
      return (seed, trace) => new ContinuedTreeWorld(seed, trace, 'sub-tasks').run();
    },
  },
  'continued-trees': {
    title: 'a cluster with faults, whose idle parents await sub-tasks, and whose roots are replayed',
    seeds: { short: 3, nightly: 150 },
    load: async () => {
      const { ContinuedTreeWorld } = await import('./worlds/continued-tree-world.ts');
      return (seed, trace) => new ContinuedTreeWorld(seed, trace).run();
    },
  },
  offloading: {
    title: 'one broker with faults, which offloads to a blob store with faults',
    seeds: { short: 5, nightly: 700 },
    load: async () => (await import('./worlds/offload-worlds.ts')).runOffloading,
  },
  'cluster-offloading': {
    title: 'a cluster with faults, which offloads to a blob store with faults',
    seeds: { short: 2, nightly: 200 },
    load: async () => (await import('./worlds/offload-worlds.ts')).runClusterOffloading,
  },
  mixed: {
    title: 'one broker with faults, whose tasks mix all features',
    seeds: { short: 4, nightly: 250 },
    load: async () => (await import('./worlds/mixed-worlds.ts')).runMixed,
  },
  'cluster-mixed': {
    title: 'a cluster with faults, whose tasks mix all features',
    seeds: { short: 2, nightly: 170 },
    load: async () => (await import('./worlds/mixed-worlds.ts')).runClusterMixed,
  },
  steps: {
    title: 'one broker with faults, whose tasks have steps and mix all other features',
    seeds: { short: 3, nightly: 200 },
    load: async () => {
      const { runMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runMixed(seed, trace, 1);
    },
  },
  'cluster-steps': {
    title: 'a cluster with faults, whose tasks have steps and mix all other features',
    seeds: { short: 2, nightly: 100 },
    load: async () => {
      const { runClusterMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runClusterMixed(seed, trace, 1);
    },
  },
  waits: {
    title: 'one broker with faults, whose tasks have concurrent steps, several waits and cleanups',
    seeds: { short: 3, nightly: 200 },
    load: async () => {
      const { runMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runMixed(seed, trace, 2);
    },
  },
  'cluster-waits': {
    title: 'a cluster with faults, whose tasks have concurrent steps, several waits and cleanups',
    seeds: { short: 3, nightly: 100 },
    load: async () => {
      const { runClusterMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runClusterMixed(seed, trace, 2);
    },
  },
  handlers: {
    title: 'random handlers in the TypeScript SDK, with crashes, edits and restarts',
    seeds: { short: 300, nightly: 2000 },
    load: async () => (await import('./handlers/run.ts')).runHandler,
  },
  'handler-points': {
    title: 'random handlers in the TypeScript SDK, interrupted at each write and settlement in turn',
    seeds: { short: 10, nightly: 60 },
    load: async () => (await import('./handlers/run.ts')).runAllPoints,
  },
  'handler-replays': {
    title: 'random handlers in the TypeScript SDK, whose dead letters are replayed',
    seeds: { short: 50, nightly: 500 },
    load: async () => (await import('./handlers/run.ts')).runReplays,
  },
  'handler-changes': {
    title: 'random handlers in the TypeScript SDK whose code changes after a crash, an error or a wait',
    seeds: { short: 100, nightly: 2000 },
    load: async () => (await import('./handlers/run.ts')).runChanges,
  },
  answerers: {
    title: 'one broker with faults, whose waits get the inputs of strangers, and answers without a number',
    seeds: { short: 1, nightly: 20 },
    load: async () => {
      const { runMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runMixed(seed, trace, 2, true);
    },
  },
  'cluster-answerers': {
    title: 'a cluster with faults, whose waits get the inputs of strangers, and answers without a number',
    seeds: { short: 1, nightly: 10 },
    load: async () => {
      const { runClusterMixed } = await import('./worlds/mixed-worlds.ts');
      return (seed, trace) => runClusterMixed(seed, trace, 2, true);
    },
  },
  'failing-owners': {
    title: 'a broker or a cluster with faults, whose owners throw while they apply their logs',
    seeds: { short: 1, nightly: 60 },
    load: async () => (await import('./worlds/failing-owner-worlds.ts')).runFailingOwners,
  },
  erasure: {
    title: 'a cluster with faults, in which the tasks of one user are erased',
    seeds: { short: 1, nightly: 50 },
    load: async () => {
      const { ErasureWorld } = await import('./worlds/erasure-world.ts');
      return (seed, trace) => new ErasureWorld(seed, trace).run();
    },
  },
  windows: {
    title: 'a cluster with faults, whose workers share their windows among partitions',
    seeds: { short: 2, nightly: 150 },
    load: async () => {
      const { WindowWorld } = await import('./worlds/window-world.ts');
      return (seed, trace) => new WindowWorld(seed, trace).run();
    },
  },
  poison: {
    title: 'a broker whose workers crash on poison tasks',
    seeds: { short: 5, nightly: 200 },
    load: async () => {
      const { PoisonWorld } = await import('./worlds/poison-world.ts');
      return (seed, trace) => new PoisonWorld(seed, trace).run();
    },
  },
  watched: {
    title: 'a broker with faults that must behave the same when its mailboxes are watched',
    seeds: { short: 2, nightly: 50 },
    load: async () => (await import('./worlds/watched-world.ts')).runWatched,
  },
  ids: {
    title: 'a broker that crashes repeatedly, while publishers reuse the ids that they have chosen',
    seeds: { short: 2, nightly: 50 },
    load: async () => {
      const { IdWorld } = await import('./worlds/id-world.ts');
      return (seed, trace) => new IdWorld(seed, trace).run();
    },
  },
  schedules: {
    title: 'a broker with schedules that crashes repeatedly',
    seeds: { short: 2, nightly: 50 },
    load: async () => {
      const { ScheduleWorld } = await import('./worlds/schedule-world.ts');
      return (seed, trace) => new ScheduleWorld(seed, trace).run();
    },
  },
} as const satisfies Record<string, Simulation>;

const LOSSES = weights({ 'lost tail': 3 });
const ISOLATIONS = weights({ 'lost tail': 0, isolation: 8 });

/** Gives all other faults a weight of 1. */
function weights(special: Partial<ClusterPlan['weights']>): ClusterPlan['weights'] {
  return Object.fromEntries(FAULTS.map((fault) => [fault, special[fault] ?? 1])) as Record<Fault, number>;
}

async function cutOffs(kind: keyof typeof PARTIAL_FAULTS): Promise<RunSeed> {
  const { runCutOff } = await import('./worlds/cut-off-world.ts');
  return (seed, trace) => runCutOff(kind, seed, trace);
}

async function clusters(options: ClusterWorldOptions): Promise<RunSeed> {
  const { ClusterWorld } = await import('./worlds/cluster-world.ts');
  return (seed, trace) => new ClusterWorld(seed, { ...options, ...(trace && { trace }) }).run();
}
