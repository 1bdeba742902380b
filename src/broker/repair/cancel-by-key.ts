import { Kind, State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import { runSliced } from '../../std/slices.ts';
import type { Sliced } from '../../std/slices.ts';
import type { CancelTasksRequest } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { addresseeOf, keysOf } from '../owner/base/task-fields.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { Owner } from '../owner/owner.ts';
import { scanTasks } from '../scans/scan.ts';

/** How many tasks are cancelled in one turn of the event loop. */
const BATCH_SIZE = 1000;

/** Cancels the unfinished tasks of a mailbox that have a fairness key. `done` gets their number once that is committed. */
export function cancelByKey(
  owners: readonly Owner[],
  clock: Clock,
  request: CancelTasksRequest,
  done: Done<number>,
): void {
  const commit = (count: number): void =>
    allOf(
      owners,
      (owner, settled: Done<undefined>) => owner.settled(() => settled(undefined, undefined)),
      onValue(done, () => done(undefined, count)),
    );
  // A task may be acknowledged, but not yet applied from the log.
  waitForAllEnds(owners, (error) =>
    error
      ? done(error, undefined)
      : runSliced(clock, cancelAll(owners, clock, request), onValue(done, commit)),
  );
}

function* cancelAll(
  owners: readonly Owner[],
  clock: Clock,
  { mailbox, fairnessKey, reason }: CancelTasksRequest,
): Sliced<number> {
  const found: { owner: Owner; slot: number; order: number; tag: number }[] = [];
  yield* scanTasks(owners, (owner, slot) => {
    const { state } = owner;
    const { tasks } = state;
    if (tasks.kind[slot] !== Kind.task || tasks.state[slot] === State.dead) return;
    if (keysOf(state, slot).fairnessKey === fairnessKey && addresseeOf(state, slot) === mailbox)
      found.push({ owner, slot, order: tasks.order[slot]!, tag: tasks.tag[slot]! });
  });
  let count = 0;
  // Newest first, so that the slot of a cancelled task does not go to a task that is about to be cancelled.
  for (const [index, { owner, slot, order, tag }] of found.sort((a, b) => b.order - a.order).entries()) {
    if (index % BATCH_SIZE === BATCH_SIZE - 1) yield;
    const isSame = owner.serving && owner.state.find(order, tag, slot) === slot;
    if (isSame && owner.tasks.transitions.cancel(slot, reason, clock.now())) count++;
  }
  return count;
}
