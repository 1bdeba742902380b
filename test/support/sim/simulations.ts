import type { ClusterPlan, Fault } from './cluster-plan.ts';
import { FAULTS } from './cluster-plan.ts';

/** Runs one seed. `trace` gets a line for everything that happens. @throws Broken if a promise is broken. */
export type Live = (seed: number, trace?: (line: string) => void) => void;

/** A kind of world that is run with many seeds. */
export interface Simulation {
  /** Who must keep their promises, for the names of the tests. */
  readonly who: string;
  /** How many seeds are run by default. */
  readonly usual: number;
  /** How many seeds make up one test: few enough to show progress, and enough to keep the list short. */
  readonly chunk: number;
  /** Loads it. */
  readonly load: () => Promise<Live>;
}

/** All simulations. The names of their test files begin with these names. */
export const SIMULATIONS = {
  worlds: {
    who: 'a broker, its disk and its clients, in trouble of every kind',
    usual: 2000,
    chunk: 2000,
    load: async () => {
      const { World } = await import('./world.ts');
      return (seed, trace) => new World(seed, trace && { trace }).run();
    },
  },
  clusters: {
    who: 'brokers that share a log, and their clients, in trouble of every kind',
    usual: 2000,
    chunk: 2000,
    load: () => clusters({}),
  },
  'full-logs': {
    who: 'brokers whose logs have filled up while nobody worked, and which settle all that is in them once somebody does,',
    usual: 50,
    chunk: 50,
    load: () => clusters({ heaps: true }),
  },
  'lost-tails': {
    who: 'clusters whose servers lose power before they flush, and which keep all that they accept from then on,',
    usual: 50,
    chunk: 50,
    load: () => clusters({ plan: { faultMs: 300, weights: LOSSES } }),
  },
  duplicates: {
    who: 'clusters with faults, whose acks say which tasks are duplicates,',
    usual: 50,
    chunk: 50,
    load: () => clusters({ plan: { checksDuplicates: true } }),
  },
  throttles: {
    who: 'a broker with a throttle, whose workers are slow to stop after an abort,',
    usual: 100,
    chunk: 100,
    load: async () => {
      const { ThrottleWorld } = await import('./throttle-world.ts');
      return (seed, trace) => new ThrottleWorld(seed, trace).run();
    },
  },
  poison: {
    who: 'a broker whose workers die of some tasks, and do all others,',
    usual: 100,
    chunk: 100,
    load: async () => {
      const { PoisonWorld } = await import('./poison-world.ts');
      return (seed, trace) => new PoisonWorld(seed, trace).run();
    },
  },
  watched: {
    who: 'a broker in trouble of every kind, whose mailboxes are watched, and to which the same happens as to one alone,',
    usual: 50,
    chunk: 50,
    load: async () => (await import('./watched-world.ts')).runWatched,
  },
  schedules: {
    who: 'a broker that dies again and again, and its tasks that repeat,',
    usual: 50,
    chunk: 50,
    load: async () => {
      const { ScheduleWorld } = await import('./schedule-world.ts');
      return (seed, trace) => new ScheduleWorld(seed, trace).run();
    },
  },
} as const satisfies Record<string, Simulation>;

const LOSSES = Object.fromEntries(FAULTS.map((fault) => [fault, fault === 'lost tail' ? 3 : 1])) as Record<
  Fault,
  number
>;

async function clusters(options: { heaps?: boolean; plan?: Partial<ClusterPlan> }): Promise<Live> {
  const { ClusterWorld } = await import('./cluster-world.ts');
  return (seed, trace) => new ClusterWorld(seed, { ...options, ...(trace && { trace }) }).run();
}
