import { z } from '@hono/zod-openapi';
import type { UnfinishedTask } from '../../../api/tasks/query/task-lists.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { GetTaskResponse, TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended, TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Result, Task } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import {
  causeName,
  END_NAMES,
  isUnfinished,
  outcomeName,
  STATES_BY_NAME,
  UNFINISHED_NAMES,
} from '../../../wire/native/tasks/task-state.ts';
import { optionFields, optionsDocument } from '../task-options.ts';
import { parentDocument, parentSchema } from '../task-parent.ts';
import { contentSchema, payloadDocument } from './content.ts';
import { priorityName, prioritySchema } from './priority.ts';
import { failuresDocument, failuresSchema } from './failures.ts';
import {
  questionDocument,
  questionSchema,
  subtaskQuestionDocument,
  subtaskQuestionSchema,
} from './question.ts';
import { timeOf, timeSchema } from './time.ts';
import { waitDocument, waitSchema } from './wait.ts';

/** How a task has ended. */
export const endSchema = z.object({
  state: z.enum([...END_NAMES, 'finished']),
  result: contentSchema.optional(),
  error: z.string().optional(),
  executor: z.string().optional().describe('The agent to which the task is leased, or was leased last.'),
  attempts: z.int(),
  finishedAt: timeSchema.optional(),
});

/** A task in any state. */
export const taskSchema = z
  .object({
    id: z.string(),
    mailbox: z.string(),
    ...endSchema.shape,
    state: z
      .enum([...UNFINISHED_NAMES, ...END_NAMES, 'finished'])
      .describe(
        '`suspended` waits for input. `finished` has ended in a way that the broker no longer knows.',
      ),
    attempts: z.int().optional().describe('Absent if the broker knows only the last state of the task.'),
    erased: z.literal(true).optional().describe('An erasure has deleted the data of the task.'),
    incomplete: z
      .literal(true)
      .optional()
      .describe('The response lacks the result or the streamed output of the ended task.'),
    type: z.string().optional(),
    requester: z.string().optional(),
    context: z.string().optional(),
    priority: prioritySchema.optional(),
    maxAttempts: z.int().optional(),
    schedule: z
      .literal(true)
      .optional()
      .describe('The task is never delivered, but creates a run at `notBefore`.'),
    cron: z.string().optional().describe('The cron expression of a schedule.'),
    timeZone: z.string().optional().describe('The time zone of a schedule.'),
    unfinishedRun: z
      .string()
      .optional()
      .describe(
        'For a schedule: the id of its latest scheduled task, if that has not ended. Occurrences are skipped until it ends.',
      ),
    skippedSince: timeSchema
      .optional()
      .describe('Since when occurrences are skipped, because of `unfinishedRun` or else a busy serial key.'),
    ...optionFields,
    cost: optionFields.cost.describe("The publisher's estimate."),
    reportedCost: z
      .int()
      .optional()
      .describe('What the attempts of an ended task have reported, without its sub-tasks.'),
    parent: parentSchema.optional(),
    headers: z.record(z.string(), z.string()).optional(),
    payload: contentSchema.optional(),
    question: z.object({ number: z.int(), ...questionSchema.shape }).optional(),
    subtaskQuestions: z
      .array(z.object({ number: z.int(), ...subtaskQuestionSchema.shape }))
      .optional()
      .describe('The open questions of the descendants of a root, oldest first. Lists of tasks omit them.'),
    hasSteps: z.literal(true).optional().describe('The task is unfinished or a dead letter, and has steps.'),
    hold: z
      .object({ reason: z.string().optional(), since: timeSchema.optional() })
      .optional()
      .describe(
        'The task is held, because its handler has changed or decides outside a step. The reason needs access to its events.',
      ),
    replayWarnings: z
      .array(z.object({ kind: z.string(), message: z.string() }))
      .optional()
      .describe(
        'Why a run of the handler may have differed from an earlier one. Lists of tasks may omit them.',
      ),
    progress: z
      .object({ percent: z.int().optional(), message: z.string().optional() })
      .optional()
      .describe('The latest progress of an unfinished task.'),
    actions: z
      .array(z.enum(['cancel', 'answer', 'wake', 'rerun', 'run']))
      .optional()
      .describe('With `?actions=true`: what the caller may do, and the state allows.'),
    wait: waitSchema.optional(),
    failures: failuresSchema.optional(),
    deadLetter: z
      .object({
        reason: z.string(),
        stack: z.string().optional(),
        rerunId: z.string().optional().describe('The id of the latest copy, if the task was run again.'),
      })
      .optional(),
    acceptedAt: timeSchema.optional(),
    notBefore: timeSchema.optional(),
    deadline: timeSchema.optional(),
    startedAt: timeSchema.optional(),
  })
  .openapi('Task');

/** The type of {@link taskSchema}. */
export type TaskDocument = z.infer<typeof taskSchema>;

/** The document for all that the broker and the history know about a task. The payload is included if requested. */
export function taskDocument(
  { task: view, result, record, wait, failures }: GetTaskResponse,
  withPayload: boolean,
): TaskDocument {
  const live = viewDocument(view!);
  // The search index truncates results that the shard may still keep whole.
  const isKeptWhole =
    result !== undefined &&
    Number(result.payloadRef?.size ?? result.payload.length) >= (record?.resultBytes ?? 0);
  const { payload, ...stored }: Partial<TaskDocument> = record ? recordDocument(record) : {};
  return {
    ...live,
    ...stored,
    maxAttempts: live.maxAttempts ?? stored.maxAttempts,
    replayWarnings: live.replayWarnings ?? stored.replayWarnings,
    ...(isKeptWhole ? endDocument(result) : {}),
    ...(isErased({ task: view, result }) && { state: live.state }),
    ...(live.erased && { attempts: undefined }),
    payload: withPayload ? (live.payload ?? payload) : undefined,
    wait: wait && waitDocument(wait),
    failures: failuresDocument(record?.failures.length ? record.failures : failures),
  };
}

/** Whether the kept result of the task was erased. What is left of it is a cancellation, although the task had ended. */
export function isErased({ task: view, result }: Pick<GetTaskResponse, 'task' | 'result'>): boolean {
  return view?.state === TaskState.FINISHED && result !== undefined;
}

/** The document for a task in its shard. */
export function viewDocument(view: TaskView): TaskDocument {
  const { id, attempts, task, question, deadReason } = view;
  const mailbox = withoutPartition(sourceMailbox(view.mailbox));
  const subtaskQuestions = view.subtaskQuestions.map((open) => ({
    number: open.number,
    ...subtaskQuestionDocument(open.question!),
  }));
  return {
    id,
    mailbox,
    state: stateOf(view),
    erased: view.erased || undefined,
    type: view.type || undefined,
    requester: view.requester || undefined,
    serialKey: view.serialKey || undefined,
    fairnessKey: view.fairnessKey || undefined,
    ...(task && publishedFields(task, 0, mailbox)),
    ...deliveryFields(view),
    ...repeatFields(view.repeat),
    unfinishedRun: view.unfinishedRun || undefined,
    skippedSince: timeOf(view.skippedSinceMs),
    question: question && { number: view.questionNumber, ...questionDocument(question) },
    subtaskQuestions: subtaskQuestions.length > 0 ? subtaskQuestions : undefined,
    hasSteps: view.hasSteps || undefined,
    hold: view.hold && { reason: view.hold.reason || undefined, since: timeOf(view.hold.sinceMs) },
    replayWarnings: warningsDocument(view),
    error: view.deadError || undefined,
    deadLetter:
      deadReason === ''
        ? undefined
        : { reason: deadReason, stack: view.deadStack || undefined, rerunId: view.rerunId || undefined },
    executor: view.executor || undefined,
    attempts: view.acceptedAtMs > 0n ? attempts : undefined,
    acceptedAt: timeOf(view.acceptedAtMs),
    notBefore: timeOf(view.notBeforeMs),
    deadline: timeOf(view.deadlineMs),
    startedAt: timeOf(view.heldSinceMs),
    finishedAt: timeOf(view.deadAtMs),
  };
}

/** The document for a task in a list of unfinished ones. */
export function unfinishedDocument({ view, payloadBytes }: UnfinishedTask): TaskDocument {
  return {
    ...viewDocument(view),
    payload: view.task && payloadDocument(view.task, payloadBytes, view.mailbox),
    wait: { cause: causeName(view.waitsFor) },
  };
}

/** The document for an ended task in the history. */
export function recordDocument(record: TaskRecord): TaskDocument {
  const { task, result, payloadBytes, resultBytes } = record;
  return {
    ...resultDocument(result!, resultBytes),
    ...(task && publishedFields(task, payloadBytes, result!.to)),
    priority: task && priorityName(task.priority),
    maxAttempts: task?.maxAttempts || undefined,
    schedule: task?.repeat && true,
    ...repeatFields(task?.repeat),
    reportedCost: record.reportedCost === undefined ? undefined : Number(record.reportedCost),
    replayWarnings: warningsDocument(record),
    acceptedAt: timeOf(record.acceptedAtMs),
    startedAt: timeOf(record.startedAtMs),
  };
}

/** The document for the end event of a task. */
export function endedDocument({ result, incomplete }: Ended): TaskDocument {
  return { ...resultDocument(result!), incomplete: incomplete || undefined };
}

/** The document for a task of which only the result is known. */
function resultDocument(result: Result, fullBytes = 0): TaskDocument {
  return {
    id: result.taskId,
    mailbox: result.to,
    ...endDocument(result, fullBytes),
    type: result.type || undefined,
    requester: result.requester || undefined,
    context: result.contextId || undefined,
  };
}

/** How a task has ended. `fullBytes` is the size of the result before the history truncated it. */
export function endDocument(result: Result, fullBytes = 0): z.infer<typeof endSchema> {
  const hasPayload =
    result.payload.length > 0 ||
    result.payloadRef !== undefined ||
    result.contentType !== '' ||
    fullBytes > 0;
  return {
    state: outcomeName(result.outcome) ?? 'finished',
    result: hasPayload ? payloadDocument(result, fullBytes) : undefined,
    error: result.error || undefined,
    executor: result.executor || undefined,
    attempts: result.attempts,
    finishedAt: timeOf(result.finishedAtMs),
  };
}

const STATE_NAMES = new Map<TaskState, TaskDocument['state']>(
  [...UNFINISHED_NAMES, ...END_NAMES].map((name) => [STATES_BY_NAME[name], name]),
);

/** The name of any state but that of a dead letter. */
export function stateName(state: TaskState): TaskDocument['state'] {
  return STATE_NAMES.get(state) ?? 'finished';
}

/** A dead letter has the state of its result, so that a task has one state in its events, its document and searches. */
function stateOf({ state, deadReason }: TaskView): TaskDocument['state'] {
  if (state !== TaskState.DEAD) return stateName(state);
  return deadReason === 'deadline' || deadReason === 'retention' ? 'expired' : 'failed';
}

/** The view of an ended task other than a dead letter is that of its result, which does not have these fields. */
function deliveryFields(
  view: TaskView,
): Pick<TaskDocument, 'priority' | 'maxAttempts' | 'schedule' | 'progress'> {
  if (!isUnfinished(view) && view.state !== TaskState.DEAD) return {};
  const progress = isUnfinished(view) ? view.progress : undefined;
  return {
    priority: priorityName(view.priority),
    maxAttempts: view.maxAttempts || undefined,
    schedule: view.repeat && true,
    progress: progress && { percent: progress.percent || undefined, message: progress.message || undefined },
  };
}

function repeatFields(repeat: Task['repeat']): Pick<TaskDocument, 'cron' | 'timeZone'> {
  return repeat ? { cron: repeat.cron, timeZone: repeat.timeZone || 'UTC' } : {};
}

function warningsDocument({ replayWarnings }: TaskView | TaskRecord): TaskDocument['replayWarnings'] {
  return replayWarnings.length > 0
    ? replayWarnings.map(({ kind, message }) => ({ kind, message }))
    : undefined;
}

function publishedFields(
  task: Task,
  fullBytes: number,
  mailbox: string,
): Pick<TaskDocument, 'context' | 'parent' | 'headers' | 'payload' | keyof typeof optionFields> {
  return {
    context: task.contextId || undefined,
    ...optionsDocument(task),
    parent: task.parent && parentDocument(task.parent),
    headers: Object.keys(task.headers).length > 0 ? task.headers : undefined,
    payload: payloadDocument(task, fullBytes, mailbox),
  };
}
