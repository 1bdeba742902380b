import type { LeaseTableOptions } from '../../../../src/broker/owner/queues/lease-table.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { runningCostOf } from '../../../../src/core/cost/account.ts';
import { Outcome, ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import type { Limit } from '../../../../src/core/throttles.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace, together } from '../bugs/planted.ts';
import type { Ledger } from './ledger.ts';
import { InvariantViolation } from './ledger.ts';

/** How long after its reservation the body of a step may start without faults, in milliseconds. */
const LAG_MS = 300;

/** A step, whose real cost is at most its estimate. */
export interface CostStep {
  readonly id: string;
  readonly estimate: number;
  readonly cost: number;
}

/** The model of a task: what each of its handlers does, and what has happened to it. */
export interface CostTask {
  readonly fields: TaskFields;
  /** The id of its root. */
  readonly rootId: string;
  /** What it reports outside its steps. */
  readonly ownCost: number;
  /** The steps before and after its sub-tasks. */
  readonly before: readonly CostStep[];
  readonly after: readonly CostStep[];
  readonly children: readonly CostTask[];
  readonly handlers: Handler[];
  hasEnded: boolean;
  /** Set for a root that fails if its budget refuses one of its first steps. A replay gives it this budget. */
  readonly raisedBudget?: number;
  /** Whether that replay is in the log. */
  isRaised?: boolean;
}

/** One delivery of a task. */
export interface Handler {
  readonly task: CostTask;
  readonly isRunning: () => boolean;
  /** The sum of its reports, and the last sum that the broker has acknowledged. */
  cost: number;
  acknowledgedCost: number;
}

/** One run of a step. */
interface Body {
  readonly handler: Handler;
  readonly step: CostStep;
  readonly at: number;
  isOver: boolean;
}

/** Checks what steps really cost against budgets and shared limits. A violation is left in the ledger. */
export class CostChecker {
  /** By id. */
  readonly tasks = new Map<string, CostTask>();
  private readonly clock: Clock;
  private readonly ledger: Ledger;
  private readonly limits: readonly Limit[];
  private readonly bodies: Body[] = [];
  /** The bodies whose cost the broker has acknowledged. */
  private readonly paidBodies: Body[] = [];
  /** The roots of tasks whose workers have come back after their reservations were returned. */
  private readonly reclaimed = new Set<string>();

  /** @param limits those that hold without exceptions, because the world has no faults */
  constructor(
    { clock, ledger }: { readonly clock: Clock; readonly ledger: Ledger },
    limits: readonly Limit[],
  ) {
    this.clock = clock;
    this.ledger = ledger;
    this.limits = limits;
  }

  /** Observes all brokers, until the result is called. */
  watch(): Remove {
    const ended = (state: ShardState, slot: number): void => {
      const task = this.taskAt(state, slot);
      if (task && !task.hasEnded) this.ended(task, state, slot);
    };
    return together(
      replace<ShardState, [number, number]>(ShardState, 'finish', (state, original, args) => {
        if (args[1] !== Outcome.moved) ended(state, args[0]);
        return original(...args);
      }),
      replace<ShardState, [number]>(ShardState, 'deadLetter', (state, original, args) => {
        ended(state, args[0]);
        return original(...args);
      }),
      replace<ShardState, [number]>(ShardState, 'redrive', (state, original, args) => {
        const task = this.taskAt(state, args[0]);
        if (task?.raisedBudget) task.isRaised = true;
        return original(...args);
      }),
      replace<{ options: LeaseTableOptions }, [number]>(
        LeaseTable,
        'reclaim',
        ({ options }, original, args) => {
          const { state } = options;
          const task = this.taskAt(state, args[0]);
          if (task && state.streams.get(args[0])?.ledger) this.reclaimed.add(task.rootId);
          return original(...args);
        },
      ),
    );
  }

  /** Call when the body of a step starts. */
  started(handler: Handler, step: CostStep): Body {
    const body = { handler, step, at: this.clock.now(), isOver: false };
    this.bodies.push(body);
    const running = this.bodies.filter((one) => !one.isOver && one.handler.isRunning());
    for (const limit of this.limits) if (limit.perMs === 0) this.checkLimit(limit, running, 'estimate');
    return body;
  }

  /** Call when the broker has acknowledged the cost of a body. */
  paid(body: Body): void {
    const { rootId } = body.handler.task;
    this.paidBodies.push(body);
    for (const limit of this.limits) {
      const period = this.paidBodies.filter(({ at }) => at <= body.at && at > body.at - limit.perMs + LAG_MS);
      if (limit.perMs > 0) this.checkLimit(limit, period, 'cost');
    }
    const budget = this.budgetOf(rootId);
    const spent = sum(this.handlersOf(rootId), ({ acknowledgedCost }) => acknowledgedCost);
    if (budget > 0 && spent > budget && !this.reclaimed.has(rootId))
      this.fail(`the tree of ${rootId} has spent ${spent} of its budget of ${budget}`);
  }

  /** Call when the budget has refused a step. Other handlers may count with more than they hold, for a moment. */
  refused(handler: Handler, step: CostStep): void {
    const { rootId } = handler.task;
    const budget = this.budgetOf(rootId);
    const members = [...this.tasks.values()].filter((task) => task.rootId === rootId);
    const stepsOf = (one: Handler): CostStep[] => {
      const { before, after } = one.task;
      // A step that has ended since the call was sent may have counted.
      return one === handler ? [...(before.includes(step) ? before : after)] : [...before, ...after];
    };
    const most =
      sum(members, ({ fields }) => fields.cost ?? 0) +
      sum(this.handlersOf(rootId), (one) => one.cost + sum(stepsOf(one), ({ estimate }) => estimate));
    if (budget === 0 || most <= budget)
      this.fail(`a step of ${rootId} is refused, although the tree needs at most ${most} of ${budget}`);
  }

  /** The current budget of a root. */
  private budgetOf(rootId: string): number {
    const { fields, isRaised, raisedBudget } = this.tasks.get(rootId)!;
    return (isRaised ? raisedBudget : fields.budget) ?? 0;
  }

  /** Does not throw, because the broker would catch the error. */
  fail(message: string): void {
    this.ledger.violation ??= new InvariantViolation(message);
  }

  /** A step that is larger than the limit may start when nothing else counts. */
  private checkLimit({ max, perMs }: Limit, bodies: readonly Body[], amount: 'estimate' | 'cost'): void {
    const used = sum(bodies, ({ step }) => step[amount]);
    if (used > max && bodies.filter(({ step }) => step[amount] > 0).length > 1)
      this.fail(`the limit of ${max} cost per ${perMs} ms is exceeded: steps have ${used}`);
  }

  private ended(task: CostTask, state: ShardState, slot: number): void {
    const { id } = task.fields;
    const { reported, reserved } = runningCostOf(state.streams.get(slot)?.ledger ?? {});
    const least = sum(task.handlers, ({ acknowledgedCost }) => acknowledgedCost);
    const most = sum(task.handlers, ({ cost }) => cost);
    task.hasEnded = true;
    if (reported < least || reported > most)
      this.fail(`${id} has reported ${least} to ${most}, and its ledger has ${reported}`);
    if (reserved > 0) this.fail(`${id} has ended, and still reserves ${reserved}`);
  }

  private handlersOf(rootId: string): Handler[] {
    return [...this.tasks.values()].flatMap((task) => (task.rootId === rootId ? task.handlers : []));
  }

  private taskAt(state: ShardState, slot: number): CostTask | undefined {
    return state.tasks.kind[slot] === Kind.task ? this.tasks.get(fieldsOf(state, slot).id) : undefined;
  }
}

function sum<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0);
}
