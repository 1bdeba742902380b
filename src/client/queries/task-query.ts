import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type {
  ListTasksRequestSchema,
  ListTasksResponse,
  TaskState as WireState,
  TaskView,
  TaskWait as WireWait,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord as WireRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Result, Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema, TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { CAUSES_BY_NAME } from '../../wire/native/tasks/task-state.ts';
import { causeName, isUnfinished, STATES_BY_NAME } from '../../wire/native/tasks/task-state.ts';
import { count, invalidField, name, optionNames, requiredName } from '../base/checks.ts';
import { Content } from '../values/content.ts';
import type { QuestionTerms, SubtaskQuestionEvent } from '../tasks/stream-event.ts';
import { subtaskQuestionOf, termsOf } from '../tasks/stream-event.ts';
import type { Downloader, Priority, Repetition } from '../tasks/messages.ts';
import { PRIORITIES } from '../../wire/native/tasks/task-options.ts';
import { ReceivedTask, TaskProgress, TaskResult } from '../tasks/messages.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

/**
 * State of a task. `suspended`: it waits for the answer to a question. `dead`: it is a dead letter. `finished`: it has
 * ended, but the broker no longer knows the outcome.
 */
export type TaskState = keyof typeof STATES_BY_NAME | 'unknown';

const NAMES = new Map<WireState, TaskState>(
  Object.entries(STATES_BY_NAME).map(([name, state]) => [state, name as TaskState]),
);

/** The name of an `agenthub.v1.TaskState`. */
export function stateOf(state: WireState): TaskState {
  return NAMES.get(state) ?? 'unknown';
}

/** Whether a task in this state has ended. A state that only a later release knows counts as unfinished. */
export function hasEnded(state: TaskState): boolean {
  return state !== 'unknown' && !isUnfinished({ state: STATES_BY_NAME[state] });
}

/**
 * What a task waits for: its `turn`; the end of a `delay`, a `backoff` or a `sleep`; any worker (`no-worker`); a worker
 * that accepts its `type`; a worker whose SDK supports steps (`old-workers`); a worker with a free slot (`credit`); a
 * worker that has no other suspected poison task (`suspect`); a `throttle`; a `paused` mailbox; its `serial-key`; the
 * end of an `outage`; or the broker (`log`, `owner`). A running task waits for the `work`, its `subtasks` or a cost
 * limit (`step-cost`), and then for its `ending` to be stored. A suspended task waits for `input`. A `held` task
 * waits for its next trial run.
 */
export type TaskCause = keyof typeof CAUSES_BY_NAME;

/** Why a task has not ended. */
export interface TaskWait {
  readonly cause: TaskCause;
  /**
   * If the task waits for sub-tasks, or for a task that does: the tasks that it waits for, each for the next one. The
   * last one is the task that really waits.
   */
  readonly chain: readonly { readonly mailbox: string; readonly id: string; readonly cause: TaskCause }[];
  /** The last task of `chain` is this task or an earlier one of `chain`, so none of them can ever end. */
  readonly cycle: boolean;
}

/** Which tasks to list. */
export interface TaskQuery {
  /** Only the tasks and dead letters of this mailbox. Default: all mailboxes. */
  readonly mailbox?: string | undefined;
  /**
   * Only tasks in these states, out of `queued`, `delayed`, `running`, `suspended` and `dead`. Default: all of these.
   * `succeeded` and `cancelled` list the tasks whose results are kept.
   */
  readonly states?: readonly Exclude<TaskState, 'unknown'>[] | undefined;
  readonly type?: string | undefined;
  readonly requester?: string | undefined;
  /** Only the tasks of this conversation. */
  readonly contextId?: string | undefined;
  /** Only the tasks with this fairness key. It must not be empty. */
  readonly fairnessKey?: string | undefined;
  /** If true, only held tasks. */
  readonly held?: boolean | undefined;
  /** Tasks per page, at most 1000. */
  readonly pageSize?: number | undefined;
  /** Whether to include the tasks themselves, with their payloads. */
  readonly includeTask?: boolean | undefined;
}

/** The names in a {@link TaskQuery}. */
export const QUERY = optionNames<TaskQuery>({
  mailbox: true,
  fairnessKey: true,
  states: true,
  type: true,
  requester: true,
  contextId: true,
  held: true,
  pageSize: true,
  includeTask: true,
});

/** The question of a suspended task. */
export interface OpenQuestion extends QuestionTerms {
  /** Its event number. */
  readonly number: number;
  /** Undefined if the caller may not read the task's events. */
  readonly content: Content | undefined;
  /** Unix milliseconds. */
  readonly atMs: number;
}

/** What the broker knows about a task. Times are in Unix milliseconds, and undefined if there is none. */
export class TaskInfo {
  readonly id: string;
  readonly mailbox: string;
  readonly state: TaskState;
  /** Whether an erasure has deleted its data. */
  readonly erased: boolean;
  readonly type: string;
  readonly requester: string;
  readonly priority: Priority;
  /** For a task whose result is kept, use those of `result`. */
  readonly attempts: number;
  readonly maxAttempts: number;
  readonly acceptedAtMs: number;
  readonly notBeforeMs: number | undefined;
  readonly deadlineMs: number | undefined;
  /** The session and agent with its lease, if it is running. For a dead letter, `executor` made the last attempt. */
  readonly sessionId: string;
  readonly executor: string;
  readonly heldSinceMs: number | undefined;
  /** What it waits for, if it is queued, delayed or suspended. */
  readonly waitsFor: TaskCause | undefined;
  /** Undefined if it has no such key. */
  readonly serialKey: string | undefined;
  readonly fairnessKey: string | undefined;
  /** Set for a schedule, which was last due at `acceptedAtMs` and is next due at `notBeforeMs`. */
  readonly repeat: Repetition | undefined;
  /** Why the task was dead-lettered. */
  readonly deadReason: string;
  readonly deadError: string;
  /** The stack trace of the last error, if the worker sent one. */
  readonly deadStack: string;
  readonly deadAtMs: number | undefined;
  readonly payloadBytes: number;
  readonly shard: number;
  readonly progress: TaskProgress | undefined;
  /** The task itself, if `includeTask` was set. */
  readonly task: ReceivedTask | undefined;
  /** Its result, if `includeResult` was set and it is kept. */
  readonly result: TaskResult | undefined;
  /** Set if it is suspended, or asks while it runs. */
  readonly question: OpenQuestion | undefined;
  /** The open questions of its descendants, oldest first. Only `getTask` has them, and only for a root. */
  readonly subtaskQuestions: readonly SubtaskQuestionEvent[];
  /** Whether it has steps. False once it has ended, unless it is a dead letter. */
  readonly hasSteps: boolean;
  /** Set while its handler does not repeat its earlier calls. The reason is empty if the caller may not read its events. */
  readonly hold: { readonly reason: string; readonly sinceMs: number } | undefined;
  /** Where a run of its handler may have differed from an earlier one. For an ended task, set `includeHistory`. */
  readonly replayWarnings: readonly ReplayWarning[];
  /** Set if `includeHistory` was set, the task has ended, and the history has it. */
  readonly record: TaskRecord | undefined;
  /** Set if `explain` was set and the task has not ended. */
  readonly wait: TaskWait | undefined;

  constructor(
    view: TaskView,
    result?: Result,
    record?: WireRecord,
    wait?: WireWait,
    downloader?: Downloader,
  ) {
    this.id = view.id;
    this.mailbox = view.mailbox;
    this.state = stateOf(view.state);
    this.erased = view.erased;
    this.type = view.type;
    this.requester = view.requester;
    this.priority = PRIORITIES[view.priority - 1] ?? 'medium';
    this.attempts = view.attempts;
    this.maxAttempts = view.maxAttempts;
    this.acceptedAtMs = Number(view.acceptedAtMs);
    this.notBeforeMs = Number(view.notBeforeMs) || undefined;
    this.deadlineMs = Number(view.deadlineMs) || undefined;
    this.sessionId = view.sessionId;
    this.executor = view.executor;
    this.heldSinceMs = Number(view.heldSinceMs) || undefined;
    this.waitsFor = view.waitsFor === WaitCause.UNSPECIFIED ? undefined : causeName(view.waitsFor);
    this.serialKey = view.serialKey || undefined;
    this.fairnessKey = view.fairnessKey || undefined;
    this.repeat = view.repeat && { cron: view.repeat.cron, timeZone: view.repeat.timeZone || 'UTC' };
    this.deadReason = view.deadReason;
    this.deadError = view.deadError;
    this.deadStack = view.deadStack;
    this.deadAtMs = Number(view.deadAtMs) || undefined;
    this.payloadBytes = view.payloadBytes;
    this.shard = view.shard;
    this.progress = view.progress && new TaskProgress(view.progress);
    this.task = view.task && receivedTask(view.task, this.acceptedAtMs, downloader);
    this.result = result && new TaskResult(result, downloader);
    this.question = view.question && {
      number: view.questionNumber,
      content: view.question.content && new Content(view.question.content),
      atMs: Number(view.question.atMs),
      ...termsOf(view.question),
    };
    this.subtaskQuestions = view.subtaskQuestions.flatMap(({ question, number }) =>
      question ? [subtaskQuestionOf(question, number)] : [],
    );
    this.hasSteps = view.hasSteps;
    this.hold = view.hold && { reason: view.hold.reason, sinceMs: Number(view.hold.sinceMs) };
    const { replayWarnings } = view.replayWarnings.length > 0 ? view : (record ?? view);
    this.replayWarnings = replayWarnings.map(({ kind, message }) => ({ kind, message }));
    this.record = record && new TaskRecord(record, downloader);
    this.wait = wait && waitOf(wait);
  }
}

function waitOf({ cause, chain, cycle }: WireWait): TaskWait {
  const steps = chain.map((step) => ({
    mailbox: step.mailbox,
    id: step.taskId,
    cause: causeName(step.cause),
  }));
  return { cause: causeName(cause), chain: steps, cycle };
}

/** An ended task, as the history stores it. */
export class TaskRecord {
  /** Its payload is truncated if it is shorter than {@link payloadBytes}. */
  readonly task: ReceivedTask;
  /** How and when the task ended. Its payload is truncated if it is shorter than {@link resultBytes}. */
  readonly result: TaskResult;
  /** Unix milliseconds. */
  readonly acceptedAtMs: number;
  /** Unix milliseconds at which the last worker received the task; undefined if it was not leased when it ended. */
  readonly startedAtMs: number | undefined;
  /** The full size of the task's payload. */
  readonly payloadBytes: number;
  /** The full size of the result's payload. */
  readonly resultBytes: number;
  /** The number of events before the end. */
  readonly eventCount: number;
  /** What its attempts have reported, without its sub-tasks; undefined without a report. `task.cost` is the estimate. */
  readonly reportedCost: number | undefined;

  constructor(record: WireRecord, downloader?: Downloader) {
    this.acceptedAtMs = Number(record.acceptedAtMs);
    this.task = receivedTask(record.task ?? create(TaskSchema), this.acceptedAtMs, downloader);
    this.result = new TaskResult(record.result ?? create(ResultSchema), downloader);
    this.startedAtMs = Number(record.startedAtMs) || undefined;
    this.payloadBytes = record.payloadBytes;
    this.resultBytes = record.resultBytes;
    this.eventCount = record.eventCount;
    this.reportedCost = record.reportedCost === undefined ? undefined : Number(record.reportedCost);
  }
}

/**
 * Yields all tasks that match the query, loading each page when the one before has been read. `missing` is called
 * with the pools whose tasks can't be listed.
 */
export async function* listAllTasks(
  fetchPage: (request: MessageInitShape<typeof ListTasksRequestSchema>) => Promise<ListTasksResponse>,
  query: TaskQuery,
  onMissingPools: (pools: readonly string[]) => void,
  downloader?: Downloader,
): AsyncGenerator<TaskInfo, undefined, undefined> {
  const { mailbox = '', states = [], type = '', requester = '', pageSize = 0, includeTask = false } = query;
  const wanted = {
    mailbox: name(mailbox, 'mailbox'),
    type: name(type, 'type'),
    requester: name(requester, 'requester'),
    contextId: name(query.contextId ?? '', 'contextId'),
    fairnessKey: query.fairnessKey === undefined ? '' : requiredName(query.fairnessKey, 'fairnessKey'),
    pageSize: count(Number(pageSize), 'pageSize'),
    includeTask,
    held: Boolean(query.held),
    states: [...states].map(stateNumber),
  };
  let pageToken = '';
  do {
    const page = await fetchPage({ ...wanted, pageToken });
    if (page.missingPools.length > 0) onMissingPools(page.missingPools);
    // A broker of the previous release ignores this filter.
    const views = page.tasks.filter(
      ({ fairnessKey }) => wanted.fairnessKey === '' || fairnessKey === wanted.fairnessKey,
    );
    for (const view of views) yield new TaskInfo(view, undefined, undefined, undefined, downloader);
    pageToken = page.nextPageToken;
  } while (pageToken !== '');
}

/**
 * The `agenthub.v1.TaskState` for a name. Also catches a string that was passed instead of a list, and spread into
 * letters.
 *
 * @throws HubError `invalid`.
 */
export function stateNumber(state: keyof typeof STATES_BY_NAME): WireState {
  if (!Object.hasOwn(STATES_BY_NAME, state))
    throw invalidField('states', `must be a list, of any of ${Object.keys(STATES_BY_NAME).join(', ')}`);
  return STATES_BY_NAME[state];
}

/** Converts the task in a lookup response or a task event. */
export function receivedTask(task: Task, acceptedAtMs: number, downloader?: Downloader): ReceivedTask {
  const { deadlineMs, notBeforeMs, delayMs, ttlMs } = task;
  const times = {
    deadlineMs: Number(deadlineMs),
    notBeforeMs: Number(notBeforeMs),
    delayMs: Number(delayMs),
    ttlMs: Number(ttlMs),
  };
  return new ReceivedTask({ ...task, ...times, budget: Number(task.budget) }, acceptedAtMs, downloader);
}
