import { z } from 'zod';
import { State } from '../../core/shard/task-table.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import { isInTree } from '../owner/base/membership.ts';
import type { Codec } from '../rpc/method.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import { findTaskIn } from '../tasks/views.ts';

const RETRY_MS = 200;

const REQUEST = z.object({
  /** The mailbox or partition that may have the earlier sub-task. */
  partition: z.string(),
  id: z.string(),
  root: z.object({ mailbox: z.string(), id: z.string() }),
  /** How the earlier sub-task has ended, according to the ledger. */
  outcome: z.number(),
  /** `TaskParent.replays` of the earlier sub-task. */
  replays: z.number().default(0),
});

/** A sub-task of a root's run before its replay. */
type EarlierSubtask = z.infer<typeof REQUEST>;

/** A mailbox or a partition, and its shard. */
export interface Address {
  readonly partition: string;
  readonly shard: number;
}

/** Whether the id is free. Brokers without steps always respond with no bytes. */
const isFreeCodec: Codec<boolean> = {
  write: (isFree) => (isFree ? Buffer.alloc(0) : Buffer.of(1)),
  read: (bytes) => bytes.length === 0,
};

const FREE_ID = { name: 'FreeSubtaskId', request: json('earlier sub-task', REQUEST), response: isFreeCodec };

/**
 * Frees the ids of the sub-tasks that a root had before it was replayed, when the root uses them again. Otherwise a
 * sub-task of a root with steps, or one whose id its publisher has chosen, would be dropped as a duplicate, and its
 * parent would get the old outcome.
 */
export class EarlierSubtasks {
  private readonly rpc: ShardRpc<EarlierSubtask, boolean>;

  constructor(router: Router) {
    this.rpc = router.defineShardRpc(FREE_ID, true, (task, [owner], done) => {
      owner.log.readBarrier.waitForEnd((error) => {
        const isFree = error ?? free(owner, task, router.options.clock.now());
        if (typeof isFree === 'boolean') owner.settled(() => done(undefined, isFree));
        else done(isFree, undefined);
      });
    });
  }

  /** Frees the id at all these addresses. Calls `done` with the first one at which a task keeps the id, if any. */
  freeId(
    addresses: readonly Address[],
    task: Omit<EarlierSubtask, 'partition'>,
    done: Done<Address | undefined>,
  ): void {
    allOf<Address, boolean>(
      addresses,
      ({ partition, shard }, freed) => this.rpc.call(shard, { ...task, partition }, freed),
      onValue(done, (areFree) =>
        done(
          undefined,
          addresses.find((_, at) => !areFree[at]),
        ),
      ),
    );
  }
}

/** Returns whether the id is free, or a temporary error if the sub-task is still being cancelled. */
function free(owner: Owner, earlier: EarlierSubtask, now: number): boolean | HubError {
  const { partition, id, outcome } = earlier;
  const { state } = owner;
  const { repairs } = owner.tasks;
  const { uncommitted } = owner.log;
  const found = findTaskIn([owner], partition, id);
  if (!found) return true;
  if (!('slot' in found)) {
    if (found.outcome !== outcome) return false;
    repairs.forget(partition, id, found.kept ?? found.ledger, now);
    return true;
  }
  const { slot } = found;
  const parent = parentOf(state, slot);
  if (!isInTree(parent, earlier)) return false;
  if (state.tasks.state[slot] === State.dead && uncommitted.transition[slot] === PendingTransition.none) {
    repairs.forget(partition, id, slot, now);
    return true;
  }
  if (parent.detached) return false;
  return new HubError('unavailable', `the sub-task ${id} of the earlier run has not ended yet`, {
    retryAfterMs: RETRY_MS,
  });
}
