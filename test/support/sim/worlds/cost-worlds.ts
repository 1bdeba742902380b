import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { replay } from '../../../../src/broker/repair/bulk.ts';
import type { Throttle } from '../../../../src/core/throttles.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import type { CostStep, CostTask } from '../checkers/cost-checker.ts';
import { CostChecker } from '../checkers/cost-checker.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { SimClient } from '../traffic/client.ts';
import { CostWorker } from '../traffic/cost-worker.ts';
import type { ClusterPlan } from './cluster-plan.ts';
import { MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { faultsWithin, WARM_UP_MS, WITHOUT_FAULTS } from './shared-limit-worlds.ts';
import type { Workload } from './world.ts';

type Trace = (line: string) => void;
type Script = Partial<Pick<CostTask, 'ownCost' | 'before' | 'after' | 'children'>>;

/** The clients of the world don't work on these. */
const MAILBOXES = ['type:turn', 'type:tool'];
const SHARED = { mailboxes: '*', countsCost: true, shared: 'model' } as const;

/**
 * Runs a seed of a cluster whose tasks have steps with estimates, sub-tasks and budgets, and are cancelled. An even seed
 * adds faults, under which only the budgets are exact. @throws InvariantViolation
 */
export function runStepCosts(seed: number, trace?: Trace): void {
  const random = new SeededRandom(~seed);
  const hasFaults = seed % 2 === 0;
  const limits = [
    { ...SHARED, max: 1000, perMs: 1000 },
    { ...SHARED, max: 150 + random.below(300), perMs: 0 },
  ];
  const slots = random.chance(0.5) ? [{ mailboxes: '*', max: 2, perMs: 0, shared: 'model' }] : [];
  const faults = hasFaults ? faultsWithin(random) : WITHOUT_FAULTS;
  const world = createWorld(seed, trace, [...limits, ...slots], {
    ...faults,
    faultPhaseMs: WARM_UP_MS + 4000,
  });
  const roots = Array.from({ length: 8 }, (_, index) => drawTask(random, `r${index}`, `r${index}`, 0));
  for (const root of roots.filter(() => random.chance(0.2)))
    world.clock.after(WARM_UP_MS + random.below(2000), () => cancel(world, root));
  run(world, roots, hasFaults ? [] : limits);
}

/**
 * Runs a seed of a cluster with faults, whose roots fail for their budget and are replayed with a higher one. Their later steps
 * and their sub-tasks must get that budget, and no more. @throws InvariantViolation
 */
export function runRaisedBudgets(seed: number, trace?: Trace): void {
  const random = new SeededRandom(~seed);
  const world = createWorld(seed, trace, [], { ...faultsWithin(random), faultPhaseMs: WARM_UP_MS + 4000 });
  const before = [
    { id: 'fits', estimate: 60, cost: 60 },
    { id: 'exceeds', estimate: 110, cost: 100 },
  ];
  const roots = Array.from({ length: 8 }, (_, index) => {
    const root = drawTask(random, `r${index}`, `r${index}`, 0);
    const raisedBudget = random.chance(0.5) ? 170 + random.below(200) : 5000;
    return { ...root, fields: { ...root.fields, cost: 0, budget: 100 }, before, raisedBudget };
  });
  const raiseBudgets = (): void => {
    for (const root of roots.filter(({ hasEnded, isRaised }) => hasEnded && !isRaised))
      if (random.chance(0.3)) raise(world, root);
    if (!world.faultsStopped) world.clock.after(random.below(500), raiseBudgets);
  };
  world.clock.after(WARM_UP_MS, raiseBudgets);
  run(world, roots, []);
}

/**
 * Runs 100 turns, each with a sub-task, that need a quarter of a shared limit per minute. Their estimates exceed it many
 * times. They must end within seconds. @throws InvariantViolation
 */
export function runWaitingParents(seed: number, trace?: Trace): void {
  const limit = { ...SHARED, max: 20_000, perMs: 60_000 };
  const world = createWorld(seed, trace, [limit], { ...WITHOUT_FAULTS, faultPhaseMs: WARM_UP_MS + 100 });
  const roots = Array.from({ length: 100 }, (_, index) => {
    const id = `r${index}`;
    const fields = { id: `${id}.0`, to: MAILBOXES[1]!, cost: 400, parent: parentOf(MAILBOXES[0]!, id) };
    const children = [taskOf(fields, id, { ownCost: 25 })];
    return taskOf({ id, to: MAILBOXES[0]!, cost: 1000 }, id, { ownCost: 25, children });
  });
  const start = world.clock.now() + WARM_UP_MS;
  world.clock.after(WARM_UP_MS + 10_000, () => {
    const left = roots.filter(({ hasEnded }) => !hasEnded).length;
    if (left > 0)
      throw new InvariantViolation(`${left} turns have not ended after ${world.clock.now() - start} ms`);
  });
  run(world, roots, []);
  if (!roots.every(({ children }) => children[0]!.hasEnded))
    throw new InvariantViolation('not all turns have run');
}

function createWorld(
  seed: number,
  trace: Trace | undefined,
  limits: Throttle[],
  plan: Partial<ClusterPlan>,
): ClusterWorld {
  const workload: Workload = {
    limits: {},
    throttles: new Throttles(limits),
    store: new SimRecordStore(new SeededRandom(seed), 30),
    observe: () => NO_LISTENER,
    createClient: (name, behavior, world) => new SimClient(name, behavior, world),
  };
  return new ClusterWorld(seed, {
    workload,
    plan: { clients: 0, dedupCapacity: MANY_IDS, ...plan },
    ...(trace && { trace }),
  });
}

/** Runs until all tasks have ended. */
function run(world: ClusterWorld, roots: readonly CostTask[], exactLimits: readonly Throttle[]): void {
  const { clock, ledger } = world;
  const checker = new CostChecker(world, exactLimits);
  for (const task of roots.flatMap(treeOf)) checker.tasks.set(task.fields.id, task);
  for (const name of ['worker 0', 'worker 1']) new CostWorker(name, MAILBOXES, world, checker);
  clock.after(WARM_UP_MS, () => {
    for (const { fields } of checker.tasks.values()) {
      ledger.publishing(fields, fields.id);
      // A task with steps has more attempts, and the end of a task cancels its descendants.
      ledger.history(fields.id).checkLease = () => {};
      ledger.history(fields.id).cancelRequested = fields.parent !== undefined;
    }
    for (const { fields } of roots) world.publish([{ fields, nonce: fields.id }]);
  });
  const stopWatching = checker.watch();
  try {
    world.run();
  } finally {
    stopWatching();
  }
}

function cancel({ ledger, brokers }: ClusterWorld, { fields: { to, id } }: CostTask): void {
  ledger.history(id).cancelRequested = true;
  brokers[0]?.cancel(to, id, '', () => {});
}

function raise(
  { ledger, brokers, clock }: ClusterWorld,
  { fields: { to, id }, raisedBudget }: CostTask,
): void {
  ledger.redriving(ledger.history(id));
  for (const broker of brokers) {
    const mailbox = broker.mailboxOf(to, id);
    const operation = { mailbox, taskIds: [id], group: '', untilMs: 0n, budget: BigInt(raisedBudget!) };
    if (broker.ownerOf(mailbox)?.serving) replay(broker, clock, operation, () => {});
  }
}

function drawTask(
  random: SeededRandom,
  id: string,
  rootId: string,
  depth: number,
  parent?: TaskFields['parent'],
): CostTask {
  const to = MAILBOXES[random.below(MAILBOXES.length)]!;
  const steps = (phase: string): CostStep[] =>
    Array.from({ length: random.below(3) }, (_, index) => {
      const estimate = random.chance(0.02) ? 1100 : 20 + random.below(130);
      return { id: `${phase}${index}`, estimate, cost: random.below(Math.min(estimate, 100) + 1) };
    });
  const children = Array.from({ length: depth < 2 ? random.below(3 - depth) : 0 }, (_, index) =>
    drawTask(random, `${id}.${index}`, rootId, depth + 1, parentOf(to, id)),
  );
  const budget = !parent && random.chance(0.6) ? 150 + random.below(400) : 0;
  const fields = { id, to, cost: random.below(2) * random.below(150), budget, ...(parent && { parent }) };
  return taskOf(fields, rootId, { before: steps('a'), after: steps('b'), children });
}

function taskOf(fields: Partial<TaskFields> & { id: string }, rootId: string, script: Script): CostTask {
  const empty = { ownCost: 0, before: [], after: [], children: [], handlers: [], hasEnded: false };
  return { ...empty, ...script, fields: taskFields({ ...fields, payload: fields.id }), rootId };
}

function parentOf(mailbox: string, id: string): NonNullable<TaskFields['parent']> {
  return { mailbox, id, detached: false, rootMailbox: '', rootId: '', depth: 0 };
}

function treeOf(task: CostTask): CostTask[] {
  return [task, ...task.children.flatMap(treeOf)];
}
