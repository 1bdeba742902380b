import { z } from 'zod';
import { bareName } from '../../core/namespace.ts';
import { State } from '../../core/shard/task-table.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { parentOf } from '../owner/tasks/task-fields.ts';
import { json, nothing } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';
import { findTaskIn } from '../tasks/views.ts';

const RETRY_MS = 200;

const REQUEST = z.object({
  /** The mailbox or partition that the new sub-task goes to. */
  partition: z.string(),
  id: z.string(),
  root: z.object({ mailbox: z.string(), id: z.string() }),
  /** How the earlier sub-task has ended, according to the ledger. */
  outcome: z.number(),
});

/** A sub-task of a root's run before its replay. */
export type EarlierSubtask = z.infer<typeof REQUEST>;

const FREE_ID = { name: 'FreeSubtaskId', request: json('earlier sub-task', REQUEST), response: nothing };

/**
 * Frees the ids of the sub-tasks that a root had before it was replayed, when the root uses them again. Otherwise a
 * sub-task whose id its publisher has chosen would be dropped as a duplicate, and its parent would get the old outcome.
 */
export class EarlierSubtasks {
  private readonly rpc: ShardRpc<EarlierSubtask, undefined>;

  constructor(router: Router) {
    this.rpc = router.defineShardRpc(FREE_ID, true, (task, [owner], done) => {
      owner.log.readBarrier.waitForEnd((error) => {
        const refusal = error ?? free(owner, task);
        if (refusal) done(refusal, undefined);
        else owner.settled(() => done(undefined, undefined));
      });
    });
  }

  /** Calls `done` when the id can be published again in that shard, or turns out to belong to another task. */
  freeId(shard: number, task: EarlierSubtask, done: Done<undefined>): void {
    this.rpc.call(shard, task, done);
  }
}

/** Returns a temporary error if the sub-task is still being cancelled. */
function free(owner: Owner, { partition, id, root, outcome }: EarlierSubtask): HubError | undefined {
  const { state } = owner;
  const { transitions } = owner.tasks;
  const { uncommitted } = owner.log;
  const found = findTaskIn([owner], partition, id);
  if (!found) return undefined;
  if (!('slot' in found)) {
    if (found.outcome === outcome) transitions.forget(partition, id, found.kept);
    return undefined;
  }
  const { slot } = found;
  const parent = parentOf(state, slot);
  if (parent?.rootId !== root.id || parent.rootMailbox !== bareName(root.mailbox)) return undefined;
  if (state.tasks.state[slot] === State.dead && uncommitted.transition[slot] === PendingTransition.none)
    transitions.forget(partition, id, slot);
  else if (!parent.detached)
    return new HubError('unavailable', `the sub-task ${id} of the earlier run has not ended yet`, {
      retryAfterMs: RETRY_MS,
    });
  return undefined;
}
