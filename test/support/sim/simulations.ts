import type { ClusterPlan, Fault } from './cluster-plan.ts';
import { FAULTS } from './cluster-plan.ts';

/** Runs one seed. `trace` gets a line for every event. @throws InvariantViolation */
export type Live = (seed: number, trace?: (line: string) => void) => void;

/** A simulation that is run with many seeds. */
export interface Simulation {
  /** The title of its tests. */
  readonly who: string;
  /** How many seeds are run by default. */
  readonly usual: number;
  /** How many seeds make up one test: few enough to show progress, and enough to keep the list short. */
  readonly chunk: number;
  readonly load: () => Promise<Live>;
}

/** All simulations. The names of their test files begin with these names. */
export const SIMULATIONS = {
  worlds: {
    who: 'one broker with faults of its process, disk and clients',
    usual: 2000,
    chunk: 2000,
    load: async () => {
      const { World } = await import('./world.ts');
      return (seed, trace) => new World(seed, trace && { trace }).run();
    },
  },
  clusters: {
    who: 'a cluster with faults of every kind',
    usual: 2000,
    chunk: 2000,
    load: () => clusters({}),
  },
  'full-logs': {
    who: 'a cluster whose logs fill up before any worker attaches',
    usual: 50,
    chunk: 50,
    load: () => clusters({ heaps: true }),
  },
  'lost-tails': {
    who: 'a cluster whose NATS servers lose unflushed records',
    usual: 50,
    chunk: 50,
    load: () => clusters({ plan: { faultMs: 300, weights: LOSSES } }),
  },
  duplicates: {
    who: 'a cluster with faults, whose acks report duplicates',
    usual: 50,
    chunk: 50,
    load: () => clusters({ plan: { checksDuplicates: true } }),
  },
  throttles: {
    who: 'a throttled broker whose workers are slow to stop after an abort',
    usual: 100,
    chunk: 100,
    load: async () => {
      const { ThrottleWorld } = await import('./throttle-world.ts');
      return (seed, trace) => new ThrottleWorld(seed, trace).run();
    },
  },
  poison: {
    who: 'a broker whose workers crash on poison tasks',
    usual: 100,
    chunk: 100,
    load: async () => {
      const { PoisonWorld } = await import('./poison-world.ts');
      return (seed, trace) => new PoisonWorld(seed, trace).run();
    },
  },
  watched: {
    who: 'a broker with faults that must behave the same when its mailboxes are watched',
    usual: 50,
    chunk: 50,
    load: async () => (await import('./watched-world.ts')).runWatched,
  },
  schedules: {
    who: 'a broker with schedules that crashes repeatedly',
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
