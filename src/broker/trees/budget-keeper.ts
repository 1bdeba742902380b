import { z } from 'zod';
import { stepRefusal } from '../../core/shard/tree-limits.ts';
import { HubError } from '../../std/errors.ts';
import type { Owner } from '../owner/owner.ts';
import type { BudgetUpdate } from '../owner/trees/budget-updates.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { json, nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { withTree } from '../tasks/live-task.ts';

const taskName = z.object({ mailbox: z.string(), id: z.string() });

const UPDATE_BUDGET: RpcMethod<BudgetUpdate, undefined> = {
  name: 'UpdateBudget',
  request: json(
    'update of a budget',
    z.object({
      root: taskName,
      replays: z.number().default(0),
      task: taskName,
      running: z.object({ reported: z.number(), reserved: z.number(), version: z.number() }),
      needed: z.number(),
      isLate: z.boolean(),
    }),
  ),
  response: nothing,
};

/** Counts the cost of running descendants in the budget of their root, whichever broker owns the root. */
export class BudgetKeeper {
  private readonly rpc: TaskRpc<BudgetUpdate, undefined>;

  constructor(router: Router, broker: MailboxLocator) {
    this.rpc = new TaskRpc(router, broker, UPDATE_BUDGET, (call, done) =>
      withTree(call, call.argument.task, done, (owner, slot) => {
        const { budget } = owner.trees.writer.budgetOf(slot);
        if (budget === 0 && !call.argument.isLate) return done(undefined, { presence: Presence.here });
        const error = apply(owner, slot, call.argument);
        // Also confirms that no later owner knows more of the tree.
        owner.log.logWriter.confirm(() =>
          error ? done(error, undefined) : done(undefined, { presence: Presence.here }),
        );
      }),
    );
  }

  /** See `UpdateBudget`. After the end of a root, only its survivors have a budget: the others are being cancelled. */
  update(update: BudgetUpdate, done: (error: HubError | undefined) => void): void {
    this.rpc.call(
      update.root,
      update,
      (error, _response) => done(error?.code === 'invalid' ? undefined : error),
      { isExpected: true },
    );
  }
}

/** Writes an update to the ledger of the root in this slot, or returns why that is not possible. */
function apply({ trees }: Owner, slot: number, update: BudgetUpdate): HubError | undefined {
  const { task, replays = 0, running, needed, isLate } = update;
  const ledger = trees.writer.ledgerOf(slot);
  const node = ledger?.find(task.mailbox, task.id, replays);
  if (!ledger || !node) return undefined;
  if (isLate) {
    if (node.outcome === 0)
      return new HubError('aborted', 'the end of the sub-task has not reached its root yet');
    if (running.reported > node.cost)
      trees.writer.change(slot, { nodes: [{ ...node, cost: running.reported, costReported: true }] });
    return undefined;
  }
  if (node.outcome !== 0) return undefined;
  const refusal = stepRefusal(trees.writer.budgetOf(slot), node, running, needed);
  if (!refusal && running.version > (node.running?.version ?? 0))
    trees.writer.change(slot, { nodes: [{ ...node, running }] });
  return refusal;
}
