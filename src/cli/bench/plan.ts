import { mix } from '../../std/hash/murmur3.ts';

/** The parameters of a benchmark. Times are in milliseconds, sizes in bytes. */
export interface BenchPlan {
  readonly publishers: number;
  /** Number of workers; each works on one mailbox. */
  readonly agents: number;
  readonly mailboxes: number;
  /** Connections that publishers and agents share. */
  readonly sessions: number;
  /** Total tasks per second of all publishers; 0: as many as the broker accepts. */
  readonly rate: number;
  readonly warmupMs: number;
  readonly durationMs: number;
  /** Payload sizes, used round-robin. */
  readonly payloadBytes: readonly number[];
  /** Maximum number of tasks in one batch. */
  readonly batch: number;
  /** Maximum number of unfinished tasks, if the rate is 0. */
  readonly unfinished: number;
  /** Unfinished tasks that a worker may hold; 0: adaptive. */
  readonly window: number;
  /** Tasks that are due at the same time, each for another mailbox. */
  readonly fanOut: number;
  /** Whether tasks cycle through all priorities; otherwise all have the same priority. */
  readonly mixedPriorities: boolean;
  /** Interval at which a connection is broken; 0: never. */
  readonly breakMs: number;
  /** Whether publishers want results. Without them, completions are not measured. */
  readonly results: boolean;
  /**
   * Whether agents send requests to each other: the publisher, worker and mailbox with the same number share a name,
   * recipients are random, and a result repeats the whole payload.
   */
  readonly mesh: boolean;
  /** Time that an agent takes for each task. */
  readonly handlerMs: number;
  /** How long to wait for the next of the last tasks, in addition to `handlerMs`. */
  readonly settleMs: number;
}

const BASE: BenchPlan = {
  publishers: 10,
  agents: 10,
  mailboxes: 10,
  sessions: 2,
  rate: 1000,
  warmupMs: 1000,
  durationMs: 10_000,
  payloadBytes: [256],
  batch: 1,
  unfinished: 20_000,
  window: 0,
  fanOut: 1,
  mixedPriorities: false,
  breakMs: 0,
  results: true,
  mesh: false,
  handlerMs: 0,
  settleMs: 30_000,
};

/** Agents that send each other requests, each on its own connection, with one unfinished request per agent. */
export function meshOf(agents: number): BenchPlan {
  const perAgent = { publishers: agents, mailboxes: agents, sessions: agents, unfinished: agents };
  return { ...BASE, ...perAgent, agents, mesh: true, rate: 0, warmupMs: 5000 };
}

/** Predefined plans. */
export const SCENARIOS: Readonly<Record<string, BenchPlan>> = {
  /** A steady, light load. */
  steady: BASE,
  /** The load test of the Go AgentHub. */
  seed: { ...BASE, publishers: 10, rate: 1000, durationMs: 60_000 },
  /** As many tasks as the broker accepts. */
  saturation: { ...BASE, rate: 0, batch: 100 },
  /** Tasks for all agents at once, in bursts. */
  bursts: { ...BASE, rate: 2000, agents: 200, mailboxes: 200, fanOut: 200, batch: 200 },
  /** Many agents with a mailbox each, over many connections. */
  crowd: { ...BASE, rate: 5000, agents: 2000, mailboxes: 2000, sessions: 50, publishers: 50, batch: 10 },
  /** A thousand agents, each on its own connection. */
  mesh: meshOf(1000),
  /** Small to large payloads, in all priorities. */
  mixed: { ...BASE, payloadBytes: [128, 1024, 16_384, 131_072], mixedPriorities: true },
  /** Connections break all the time. */
  flaky: { ...BASE, sessions: 4, breakMs: 500 },
};

/** The number of the mailbox that gets a publisher's task number `task`. */
export function recipientOf({ mesh, mailboxes, fanOut }: BenchPlan, publisher: number, task: number): number {
  if (!mesh) return (publisher + task) % mailboxes;
  // A hash instead of a random number, so that the tasks of one fan-out share an offset and reach different mailboxes.
  const offset = mix(mix(publisher + 1) + Math.floor(task / fanOut)) >>> 0;
  const others = Math.max(fanOut, mailboxes - 1);
  return (publisher + 1 + ((offset + task) % others)) % mailboxes;
}

/** The part of a plan that decides when tasks are due. */
type Schedule = Pick<BenchPlan, 'rate' | 'publishers' | 'fanOut'>;

/** Number of tasks that are due within the first `ms` milliseconds. */
export function due(plan: Schedule, publisher: number, ms: number): number {
  // Publishers are offset from each other, so that not all tasks come at once.
  const perMs = plan.rate / plan.publishers / plan.fanOut / 1000;
  return Math.max(0, Math.floor(ms * perMs - publisher / plan.publishers) + 1) * plan.fanOut;
}

/** When a publisher's task number `task` is due, in milliseconds after the start. The inverse of {@link due}. */
export function dueAt(plan: Schedule, publisher: number, task: number): number {
  const moment = Math.floor(task / plan.fanOut);
  return ((moment + publisher / plan.publishers) * plan.publishers * plan.fanOut * 1000) / plan.rate;
}
