import { clearField, create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { RerunMarks } from '../../broker/repair/rerun-marks.ts';
import { checkTaskId, taskNotFound } from '../../broker/tasks/views.ts';
import { BROADCAST } from '../../core/mailbox-name.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { promised } from '../../std/done.ts';
import type { ErrorCode } from '../../std/errors.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import type { TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { derivedFrom } from '../../wire/native/tasks/task-lineage.ts';
import { OPTION_LIST } from '../../wire/native/tasks/task-options.ts';
import { TRACEPARENT, TRACESTATE } from '../../wire/native/tasks/trace-context.ts';
import { isUnfinished } from '../../wire/native/tasks/task-state.ts';
import { SUBSCRIPTION_HEADER } from '../webhooks/subscription.ts';
import type { TaskHistory } from './history.ts';
import { mayReadOutput, refuseOutput } from './output-access.ts';
import { publishTask } from './publish-task.ts';
import type { Publisher } from './publisher.ts';
import { mayChangeTask } from './task-access.ts';

/** The headers that belong to one publish, and not to the work. */
const OMITTED_HEADERS: ReadonlySet<string> = new Set([TRACEPARENT, TRACESTATE, SUBSCRIPTION_HEADER]);

/** After any other error of a publish, the copy may exist. */
const REFUSALS: readonly ErrorCode[] = [
  'invalid',
  'not_found',
  'conflict',
  'precondition',
  'permission',
  'exhausted',
];

/** What a caller has read about a task, with unqualified names: its view, its record in the history, or both. */
export interface KnownTask {
  readonly task?: TaskView | undefined;
  readonly record?: TaskRecord | undefined;
}

/** Names an ended task, and the task that repeats it. */
export interface RerunRequest {
  readonly mailbox: string;
  readonly taskId: string;
  /** The id of the new task. If empty, the broker generates one. */
  readonly newId: string;
}

/** The dependencies of {@link rerunTask}. */
export interface RerunServices {
  readonly history: TaskHistory;
  readonly publisher: Publisher;
  readonly rerunMarks: RerunMarks;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Publishes a copy of an ended task. The copy keeps the requester, so the same principals may read both tasks.
 *
 * @throws HubError `not_found`, `permission`, `precondition`, or the refusal of the publish.
 */
export async function rerunTask(
  { history, publisher, rerunMarks, clock, random }: RerunServices,
  request: RerunRequest,
  caller: Caller,
): Promise<{ id: string; mailbox: string }> {
  if (request.newId === request.taskId)
    throw invalid('idempotency-key', 'must differ from the id of the task that has ended');
  if (request.newId !== '') checkTaskId(request.newId);
  const known = await readTask(history, request, caller);
  const task = rerunnableTask(known);
  if (task instanceof HubError) throw task;
  const refusal = rerunRefusal(caller, task);
  if (refusal) caller.refuse(refusal);
  const id = request.newId || publisher.namePartition(caller, task.to, random.token(12));
  const copy = copyOf(task, id, clock.now());
  const publish = (): Promise<unknown> =>
    publishTask((batch, done) => publisher.publishAuthorized(caller, batch, done), copy, {
      hasGeneratedId: request.newId === '',
    });
  const original = { mailbox: caller.names.qualify(task.to, 'mailbox'), id: request.taskId };
  const needsMark = known.task?.state === TaskState.DEAD;
  await (needsMark ? publishMarked(rerunMarks, original, id, publish) : publish());
  return { id, mailbox: task.to };
}

/** Marks the dead letter first, so that neither a crash nor a concurrent replay can leave a copy without a mark. */
async function publishMarked(
  marks: RerunMarks,
  original: TaskName,
  rerunId: string,
  publish: () => Promise<unknown>,
): Promise<void> {
  const earlier = await promised<string | undefined>((done) => marks.set(original, { rerunId }, done));
  if (earlier === undefined) throw impossible('it has just been replayed or deleted');
  try {
    await publish();
  } catch (error) {
    // If this fails too, the mark stays, and a replay only needs a confirmation.
    if (REFUSALS.includes(toHubError(error).code))
      await new Promise<void>((resolve) =>
        marks.set(original, { rerunId: earlier, replaces: rerunId }, () => resolve()),
      );
    throw error;
  }
}

/** Why the caller may not rerun a task that it has read, or `undefined` if it may. */
export function rerunRefusal(caller: Caller, task: Task): HubError | undefined {
  const { names, principal } = caller;
  const permissions = caller.currentPermissions();
  const mailbox = names.qualify(task.to, 'mailbox');
  const requester = names.qualify(task.requester, 'requester');
  const refusal = permissions.refusal(
    { verb: 'publish', resource: mailbox, type: task.type, requester: '' },
    'task.to',
  );
  if (refusal || requester === '' || mayChangeTask(permissions, { mailbox, requester })) return refusal;
  const message = `${principal.name} may not rerun a task of ${task.requester}: that takes permission to be its requester, or to manage ${task.to}; publish the payload as a new task instead`;
  return new HubError('permission', message, { field: 'mailbox' });
}

function readTask(
  history: TaskHistory,
  { mailbox, taskId }: RerunRequest,
  caller: Caller,
): Promise<KnownTask> {
  const request = create(GetTaskRequestSchema, { mailbox, taskId, includeTask: true, includeHistory: true });
  return caller.names.call(request, async (qualified) => {
    const response = await history.get(qualified, caller);
    const { task: view, record } = response;
    if (!view) throw taskNotFound(qualified);
    if (view.task || record) return response;
    // The response also lacks a record that is withheld from the caller, or that the history could not return.
    const stored = await history.find(qualified.mailbox, taskId);
    if (!stored?.result) return response;
    if (!mayReadOutput(caller.currentPermissions(), qualified.mailbox, stored.result.requester))
      refuseOutput(caller, qualified.mailbox, stored.result.requester);
    return { ...response, record: stored };
  });
}

/** The whole task that a rerun would copy, or the `precondition` error that says why there can be no rerun. */
export function rerunnableTask({ task: view, record }: KnownTask): Task | HubError {
  if (isUnfinished(view))
    return impossible(
      view?.repeat ? 'it is a schedule; to run it now, use agenthub schedule run' : 'it has not ended',
    );
  // A dead letter is whole, whatever the history keeps of it.
  const task = view?.task ?? record?.task;
  if (!task) return impossible('the history does not have it');
  if (task.noReplay) {
    const isSubtask = task.parent?.detached === false;
    return impossible(
      isSubtask
        ? 'it is a sub-task; replay its dead letter, or rerun the root of its tree'
        : 'it has no_replay',
    );
  }
  if (task.to === BROADCAST) return impossible('it is a copy of a broadcast');
  if (!view?.task && task.payloadRef) return impossible('the history does not keep its large payload');
  if (!view?.task && task.payload.length < record!.payloadBytes)
    return impossible(
      `the history has only ${task.payload.length} of its ${record!.payloadBytes} payload bytes` +
        (task.payload.length === 0 ? '; see history.omitPayloads and cluster.poolPayloads' : ''),
    );
  if (!view?.task && record!.metadataOmitted) return impossible('the history has only some of its headers');
  return task;
}

/** Lists only what changes, so that the copy also keeps the fields that this release does not know. */
function copyOf(task: Task, id: string, now: number): Task {
  const rerun = {
    ...task,
    id,
    headers: Object.fromEntries(Object.entries(task.headers).filter(([name]) => !OMITTED_HEADERS.has(name))),
    continuation: undefined,
    // The requester has had its result. The result of the copy is read from the history.
    retain: true,
    noReply: true,
  };
  for (const { name, copy } of OPTION_LIST) {
    if (copy === 'never' || (copy === 'unless-passed' && Number(task[name]) <= now))
      clearField(rerun, TaskSchema.field[name]);
  }
  return derivedFrom(rerun, task);
}

function impossible(cause: string): HubError {
  return new HubError('precondition', `the task can't be rerun: ${cause}`);
}
