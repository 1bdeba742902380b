import { State } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { ByteReader, ByteWriter } from '../../wire/codec/bytes.ts';
import { readTaskName, writeTaskName } from '../../wire/records/tree-message.ts';
import { fieldsOf } from '../owner/base/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { ledgerSlotOf } from '../tasks/views.ts';

/** The request is a list of names, and the response has one byte for each. */
const NEEDED_RESULTS: RpcMethod<readonly TaskName[], readonly boolean[]> = {
  name: 'NeededResults',
  request: {
    write(tasks) {
      const writer = new ByteWriter(256);
      for (const task of tasks) writeTaskName(writer, task);
      return writer.written();
    },
    read(bytes) {
      const reader = new ByteReader(bytes);
      const tasks: TaskName[] = [];
      while (!reader.done) tasks.push(readTaskName(reader));
      return tasks;
    },
  },
  response: {
    write: (flags) => Uint8Array.from(flags, Number),
    read: (bytes) => Array.from(bytes, Boolean),
  },
};

/** Asks the owner of a root which results of its descendants may still be requested. */
export class NeededResults {
  private readonly rpc: TaskRpc<readonly TaskName[], readonly boolean[]>;

  constructor(router: Router, broker: MailboxLocator) {
    this.rpc = new TaskRpc(router, broker, NEEDED_RESULTS, checkLocally);
  }

  /** The flags are in the order of `tasks`. An ended root needs only those for its survivors, unless a replay may keep its tree. */
  check(root: TaskName, tasks: readonly TaskName[], done: Done<readonly boolean[]>): void {
    const none = tasks.map(() => false);
    this.rpc.call(
      root,
      tasks,
      (error, response) =>
        // An imported result may name a root that can't exist.
        error && error.code !== 'invalid' ? done(error, undefined) : done(undefined, response?.value ?? none),
      { isExpected: true },
    );
  }
}

/** Only committed state counts, because a pending end may be lost. */
function checkLocally(
  call: TaskCall<readonly TaskName[]>,
  done: Done<TaskResponse<readonly boolean[]>>,
): void {
  const found = call.find();
  if (!found) return done(undefined, { presence: Presence.unknown });
  const slot = ledgerSlotOf(found);
  // An ended root needs no search in other shards.
  if (slot === undefined) return done(undefined, { presence: Presence.here });
  const { owner } = found;
  const { state, log } = owner;
  const [order, tag] = [state.tasks.order[slot]!, state.tasks.tag[slot]!];
  // This owner may have been replaced by one that has added the descendants, or has replayed the root.
  log.readBarrier.waitForEnd((error) => {
    if (error) return done(error, undefined);
    if (state.find(order, tag, slot) !== slot) return checkLocally(call, done);
    const ledger = state.streams.get(slot)?.ledger;
    // A descendant whose end is not reported yet may have steps.
    const mayHaveSteps = (): boolean =>
      state.hasSteps(slot) ||
      ledger?.mustStay === true ||
      ledger?.nodes.some(({ outcome }) => outcome === 0) === true;
    const isOver =
      state.tasks.state[slot] === State.dead &&
      (state.isKept(slot) || fieldsOf(state, slot).noReplay || !mayHaveSteps());
    const value = call.argument.map(
      ({ mailbox, id }) =>
        (isOver ? ledger?.survivorNeedsResultOf(mailbox, id) : ledger?.needsResultOf(mailbox, id)) === true,
    );
    done(undefined, { presence: Presence.here, value });
  });
}
