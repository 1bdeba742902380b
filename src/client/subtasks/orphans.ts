/** Finds the sub-tasks that the end of their parent will cancel. */
import { create } from '@bufbuild/protobuf';
import {
  Broker,
  GetTaskTreeRequestSchema,
  TaskState,
  WaitCause,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Session } from '../session/session.ts';

/** The parent's result waits for the lookup. */
const LOOKUP_MS = 1_000;
const UNFINISHED = new Set<TaskState>([
  TaskState.QUEUED,
  TaskState.DELAYED,
  TaskState.RUNNING,
  TaskState.SUSPENDED,
]);

/** The mailboxes of those of the children that have not ended. Empty if the broker does not tell. */
export async function unfinishedMailboxes(
  session: Session,
  parent: { readonly mailbox: string; readonly id: string },
  childIds: ReadonlySet<string>,
): Promise<Set<string>> {
  const query = create(GetTaskTreeRequestSchema, { mailbox: parent.mailbox, taskId: parent.id });
  const tree = await session.call(Broker.method.getTaskTree, query, LOOKUP_MS).catch(() => {});
  const unfinished = tree?.tasks.filter(
    ({ id, state, waitsFor }) => childIds.has(id) && UNFINISHED.has(state) && waitsFor !== WaitCause.ENDING,
  );
  return new Set(unfinished?.map(({ mailbox }) => mailbox));
}
