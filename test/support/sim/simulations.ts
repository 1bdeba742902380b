import type { Fault } from './worlds/cluster-plan.ts';
import { FAULTS } from './worlds/cluster-plan.ts';
import type { ClusterWorldOptions } from './worlds/cluster-world.ts';

/** Runs one seed. `trace` gets a line for every event. @throws InvariantViolation */
export type RunSeed = (seed: number, trace?: (line: string) => void) => void;

/** A simulation that is run with many seeds. */
export interface Simulation {
  /** The title of its tests. */
  readonly title: string;
  /** How many seeds are run by default. */
  readonly defaultSeeds: number;
  /** How many seeds make up one test: few enough to show progress, and enough to keep the list short. */
  readonly chunk: number;
  readonly load: () => Promise<RunSeed>;
}

/** All simulations. The names of their test files begin with these names. */
export const SIMULATIONS = {
  worlds: {
    title: 'one broker with faults of its process, disk and clients',
    defaultSeeds: 2000,
    chunk: 2000,
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, trace && { trace }).run();
    },
  },
  clusters: {
    title: 'a cluster with faults of every kind',
    defaultSeeds: 1200,
    chunk: 2000,
    load: () => clusters({}),
  },
  'full-logs': {
    title: 'a cluster whose logs fill up before any worker attaches',
    defaultSeeds: 50,
    chunk: 50,
    load: () => clusters({ fullLogs: true }),
  },
  'lost-tails': {
    title: 'a cluster whose NATS servers lose unflushed records',
    defaultSeeds: 50,
    chunk: 50,
    load: () => clusters({ plan: { faultMs: 300, weights: LOSSES } }),
  },
  duplicates: {
    title: 'a cluster with faults, whose acks report duplicates',
    defaultSeeds: 50,
    chunk: 50,
    load: () => clusters({ plan: { checksDuplicates: true } }),
  },
  streams: {
    title: 'one broker with faults, whose tasks stream and ask questions',
    defaultSeeds: 30,
    chunk: 100,
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, { streams: true, ...(trace && { trace }) }).run();
    },
  },
  'cluster-streams': {
    title: 'a cluster with faults, whose tasks stream and ask questions',
    defaultSeeds: 30,
    chunk: 100,
    load: () => clusters({ streams: true }),
  },
  broadcasts: {
    title: 'a shard that changes owners and is compacted between the slices of broadcasts',
    defaultSeeds: 50,
    chunk: 1000,
    load: async () => {
      const { BroadcastWorld } = await import('./worlds/broadcast-world.ts');
      return (seed, trace) => new BroadcastWorld(seed, trace).run();
    },
  },
  'sliced-broadcasts': {
    title: 'one broker with faults, whose broadcasts have one copy per slice',
    defaultSeeds: 12,
    chunk: 100,
    load: async () => {
      const { World } = await import('./worlds/world.ts');
      return (seed, trace) => new World(seed, { slices: true, ...(trace && { trace }) }).run();
    },
  },
  'cluster-broadcasts': {
    title: 'a cluster with faults, whose broadcasts have one copy per slice',
    defaultSeeds: 8,
    chunk: 100,
    load: () => clusters({ slices: true }),
  },
  throttles: {
    title: 'a throttled broker whose workers are slow to stop after an abort',
    defaultSeeds: 100,
    chunk: 100,
    load: async () => {
      const { ThrottleWorld } = await import('./worlds/throttle-world.ts');
      return (seed, trace) => new ThrottleWorld(seed, trace).run();
    },
  },
  'shared-limits': {
    title: 'a cluster with faults, whose mailboxes share limits',
    defaultSeeds: 20,
    chunk: 200,
    load: async () => (await import('./worlds/shared-limit-worlds.ts')).runSharedLimits,
  },
  'shared-overload': {
    title: 'an overloaded cluster without faults, whose mailboxes share limits',
    defaultSeeds: 4,
    chunk: 200,
    load: async () => (await import('./worlds/shared-limit-worlds.ts')).runSharedOverload,
  },
  keys: {
    title: 'one broker with faults, whose tasks have serial and fairness keys',
    defaultSeeds: 60,
    chunk: 500,
    load: async () => (await import('./worlds/key-worlds.ts')).runKeys,
  },
  'cluster-keys': {
    title: 'a cluster with faults, whose tasks have serial and fairness keys',
    defaultSeeds: 24,
    chunk: 200,
    load: async () => (await import('./worlds/key-worlds.ts')).runClusterKeys,
  },
  trees: {
    title: 'one broker with faults, whose tasks have sub-tasks',
    defaultSeeds: 40,
    chunk: 500,
    load: async () => (await import('./worlds/tree-worlds.ts')).runTrees,
  },
  'cluster-trees': {
    title: 'a cluster with faults, whose tasks have sub-tasks',
    defaultSeeds: 20,
    chunk: 200,
    load: async () => (await import('./worlds/tree-worlds.ts')).runClusterTrees,
  },
  offloading: {
    title: 'one broker with faults, which offloads to a blob store with faults',
    defaultSeeds: 20,
    chunk: 500,
    load: async () => (await import('./worlds/offload-worlds.ts')).runOffloading,
  },
  'cluster-offloading': {
    title: 'a cluster with faults, which offloads to a blob store with faults',
    defaultSeeds: 10,
    chunk: 200,
    load: async () => (await import('./worlds/offload-worlds.ts')).runClusterOffloading,
  },
  mixed: {
    title: 'one broker with faults, whose tasks mix all features',
    defaultSeeds: 20,
    chunk: 200,
    load: async () => (await import('./worlds/mixed-worlds.ts')).runMixed,
  },
  'cluster-mixed': {
    title: 'a cluster with faults, whose tasks mix all features',
    defaultSeeds: 10,
    chunk: 100,
    load: async () => (await import('./worlds/mixed-worlds.ts')).runClusterMixed,
  },
  poison: {
    title: 'a broker whose workers crash on poison tasks',
    defaultSeeds: 100,
    chunk: 100,
    load: async () => {
      const { PoisonWorld } = await import('./worlds/poison-world.ts');
      return (seed, trace) => new PoisonWorld(seed, trace).run();
    },
  },
  watched: {
    title: 'a broker with faults that must behave the same when its mailboxes are watched',
    defaultSeeds: 50,
    chunk: 50,
    load: async () => (await import('./worlds/watched-world.ts')).runWatched,
  },
  schedules: {
    title: 'a broker with schedules that crashes repeatedly',
    defaultSeeds: 50,
    chunk: 50,
    load: async () => {
      const { ScheduleWorld } = await import('./worlds/schedule-world.ts');
      return (seed, trace) => new ScheduleWorld(seed, trace).run();
    },
  },
} as const satisfies Record<string, Simulation>;

const LOSSES = Object.fromEntries(FAULTS.map((fault) => [fault, fault === 'lost tail' ? 3 : 1])) as Record<
  Fault,
  number
>;

async function clusters(options: ClusterWorldOptions): Promise<RunSeed> {
  const { ClusterWorld } = await import('./worlds/cluster-world.ts');
  return (seed, trace) => new ClusterWorld(seed, { ...options, ...(trace && { trace }) }).run();
}
