import type { Limit, Throttle } from '../../../../src/core/throttles.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import type { Job } from '../traffic/client.ts';
import { SimClient } from '../traffic/client.ts';
import type { ClusterPlan, Fault } from './cluster-plan.ts';
import { FAULTS, MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { Start } from '../checkers/shared-limit-checker.ts';
import { SharedLimitChecker } from '../checkers/shared-limit-checker.ts';
import { MAILBOXES } from '../traffic/traffic.ts';

type Trace = (line: string) => void;

/** The period is longer than a new divider waits, so that it must learn of earlier usage. */
const RATE: Throttle = { mailboxes: '*', max: 1000, perMs: 5000, countsCost: true, shared: 'model' };
const WORKERS = 3;
const CAPABILITY = 'type:ocr';
/** When the cluster has formed and its dividers grant credit, in milliseconds. */
export const WARM_UP_MS = 6000;
/** For how many periods there is more work than the rate limit allows. */
const PERIODS = 3;
/** How long the last report of a former owner may keep capacity unused, in milliseconds. */
const STALL_MS = 18_000;
const MIN_UTILIZATION = 0.95;
const INJECTED: readonly Fault[] = [
  'crash',
  'stop',
  'move',
  'drain',
  'noise',
  'repeats',
  'cut',
  'partition',
  'isolation',
  'pause',
];

/** The plan of a fast cluster without faults. */
export const WITHOUT_FAULTS = { weights: weightsOf(() => 0), logLoss: 0, busMs: 2, logMs: 2, latencyMs: 2 };

/** Draws the faults whose effects on shared limits are known. */
export function faultsWithin(random: SeededRandom): Partial<ClusterPlan> {
  const weights = weightsOf((fault) => (INJECTED.includes(fault) ? random.below(4) : 0));
  return { weights, faultMs: 700 + random.below(3000), stallMs: STALL_MS };
}

/** What happens in one run. */
interface Scenario {
  readonly plan: Partial<ClusterPlan>;
  /** If set, the limits have no name, and all tasks go to one capability with this many partitions. */
  readonly spread: number | undefined;
  readonly concurrency: number;
  /** The longest time that a task takes, in milliseconds. */
  readonly workMs: number;
  readonly estimate: () => number;
  readonly realCost: (estimate: number) => number;
}

/** Runs a seed of a cluster with faults, whose mailboxes share limits. @throws InvariantViolation */
export function runSharedLimits(seed: number, trace?: Trace, spread?: number): void {
  const random = new SeededRandom(~seed);
  run(seed, trace, {
    spread,
    plan: faultsWithin(random),
    concurrency: 1 + random.below(4),
    workMs: [20, 200, 1000][random.below(3)]!,
    estimate: () => (random.chance(0.02) ? 2 * RATE.max : 20 + random.below(150)),
    realCost: (estimate) => estimate,
  });
}

/**
 * Runs a seed of an overloaded cluster without faults, which must use its shared rate limit and give every mailbox a part.
 * With an even seed, tasks cost half of their estimates, so twice as many must start. @throws InvariantViolation
 */
export function runSharedOverload(seed: number, trace?: Trace, spread?: number): void {
  const random = new SeededRandom(~seed);
  const realCost = (estimate: number): number => (seed % 2 === 0 ? Math.ceil(estimate / 2) : estimate);
  const starts = run(seed, trace, {
    spread,
    plan: WITHOUT_FAULTS,
    concurrency: 3 + random.below(4),
    workMs: 40,
    estimate: () => 10 + random.below(30),
    realCost,
  });
  for (let period = 0; period < PERIODS; period++)
    checkPeriod(starts, starts[0]!.at + period * RATE.perMs, realCost);
}

/** Runs a seed of both simulations above, for the partitions of a capability with limits. @throws InvariantViolation */
export function runSplitLimits(seed: number, trace?: Trace): void {
  const spread = 2 + new SeededRandom(seed).below(15);
  runSharedOverload(seed, trace, spread);
  runSharedLimits(seed, trace, spread);
}

function checkPeriod(all: readonly Start[], from: number, realCost: Scenario['realCost']): void {
  const remaining = all.filter(({ at }) => at >= from);
  const starts = remaining.filter(({ at }) => at < from + RATE.perMs);
  const used = starts.reduce((sum, { estimate }) => sum + realCost(estimate), 0);
  if (used < MIN_UTILIZATION * RATE.max)
    throw new InvariantViolation(`only ${used} of the rate limit of ${RATE.max} is used in a period`);
  const starved = remaining.find((later) => !starts.some(({ mailbox }) => mailbox === later.mailbox));
  if (starved) throw new InvariantViolation(`${starved.mailbox} starts no task for a whole period`);
}

function weightsOf(weight: (fault: Fault) => number): ClusterPlan['weights'] {
  return Object.fromEntries(FAULTS.map((fault) => [fault, weight(fault)])) as ClusterPlan['weights'];
}

/** Runs until all tasks have ended, and returns their starts. */
function run(seed: number, trace: Trace | undefined, scenario: Scenario): readonly Start[] {
  const concurrency: Throttle = { mailboxes: '*', max: scenario.concurrency, perMs: 0, shared: 'model' };
  const { spread, realCost } = scenario;
  const configured = ({ shared, ...own }: Throttle): Throttle =>
    spread || !shared ? own : { ...own, shared };
  const divided = (limit: Throttle): Limit => (spread ? { ...limit, shared: CAPABILITY } : limit);
  const plan = {
    clients: 0,
    faultPhaseMs: WARM_UP_MS + PERIODS * RATE.perMs,
    throttles: new Throttles([RATE, concurrency].map(configured)),
    dedupCapacity: MANY_IDS,
    ...scenario.plan,
  };
  const world = new ClusterWorld(seed, { plan, ...(spread && { spread }), ...(trace && { trace }) });
  const { clock, ledger } = world;
  for (let index = 0; index < WORKERS; index++) new ReportingWorker(`worker ${index}`, world, scenario);
  clock.after(WARM_UP_MS, () => publishBacklog(world, scenario));
  const { shards } = world.plan;
  const checker = new SharedLimitChecker({
    clock,
    ledger,
    shards,
    rate: divided(RATE),
    concurrency: divided(concurrency),
    realCost,
  });
  const stopWatching = checker.watch();
  try {
    world.run();
  } finally {
    stopWatching();
  }
  return checker.starts;
}

/** Publishes more than the rate limit allows in all periods, evenly to all mailboxes. */
function publishBacklog(world: ClusterWorld, { estimate, realCost, spread }: Scenario): void {
  for (let index = 0, total = 0; total < (PERIODS + 1.5) * RATE.max; index++) {
    const nonce = `n${index}`;
    const cost = estimate();
    const to = spread ? CAPABILITY : MAILBOXES[index % MAILBOXES.length]!;
    const fields = taskFields({ id: `t${index}`, to, cost, payload: `${nonce} ${realCost(cost)}` });
    total += Math.min(realCost(cost), RATE.max);
    world.ledger.publishing(fields, nonce);
    world.publish([{ fields, nonce }]);
  }
}

/** A worker for all mailboxes, which completes every task and reports the real cost that its payload names. */
class ReportingWorker extends SimClient {
  constructor(name: string, world: ClusterWorld, scenario: Scenario) {
    const subscriptions = MAILBOXES.map((mailbox) => ({ mailbox, window: 4, types: [], listener: false }));
    const faults = { fails: 0, rejects: 0, releases: 0, stalls: 0 };
    super(name, { subscriptions, actMs: Infinity, workMs: scenario.workMs, ...faults }, world);
  }

  protected override work(lease: string, job: Job): void {
    const { clock, random } = this.world;
    const cost = Number(Buffer.from(job.delivered.task!.payload).toString().split(' ')[1]);
    job.timer = clock.after(random.float() * this.behavior.workMs, () =>
      this.settle(lease, 'completed', '', 0, { cost }),
    );
  }
}
