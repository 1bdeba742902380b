import { Readable } from 'node:stream';
import { create } from '@bufbuild/protobuf';
import { capabilityOf } from '../../core/mailbox-name.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { PayloadRef, Progress, Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Outcome, ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { outcomeName } from '../../wire/native/tasks/task-state.ts';
import type { ReadTaskFields, TaskFields } from '../../wire/native/tasks/task.ts';
import {
  BUSY_POLICIES,
  PRIORITIES,
  TASK_OPTIONS,
  unmetPrerequisite,
} from '../../wire/native/tasks/task-options.ts';
import { brand, shared } from '../base/brand.ts';
import {
  checkHeaders,
  checkOptionNames,
  count,
  invalidField,
  mailboxFor,
  name,
  optionNames,
  enumNumber,
  text,
  time,
} from '../base/checks.ts';
import { Content } from '../values/content.ts';
import { parseJson } from '../values/json.ts';
import { decodeText, encodePayload } from '../values/payload.ts';
import type { ParentInput, TaskParent } from './task-parent.ts';
import { parentFieldsOf, parentOf } from './task-parent.ts';
import { Upload } from '../values/upload.ts';

/** A mailbox hands out higher priorities first; `urgent` is the highest. */
export type Priority = (typeof PRIORITIES)[number];

export const DURABILITIES = ['memory', 'stored', 'replicated', 'synced'] as const;
/** What an acknowledged task survives: nothing, a crash of the process, the loss of a machine, a power failure. */
export type Durability = (typeof DURABILITIES)[number];

/** Bytes are sent as they are, text as UTF-8, anything else as JSON. Content that JSON would lose is refused. */
export type Payload = Uint8Array | string | object | number | boolean | null | undefined;

/**
 * What a new task does if an earlier one with its serial key has not ended. `queue`: it waits. `replace`: it cancels
 * the earlier tasks that have not started. `interrupt`: it cancels all of them. `reject`: it is refused as a `conflict`.
 */
export type BusyPolicy = (typeof BUSY_POLICIES)[number];

/** The keys that decide when and where a task runs. Each applies within one mailbox; an empty key is no key. */
export interface TaskKeys {
  /**
   * Tasks with the same serial key run one at a time, in the order of their acceptance, and preferably on the worker
   * that had the key last.
   */
  readonly serialKey?: string | undefined;
  /** What to do if the serial key is busy. Default `queue`. */
  readonly ifBusy?: BusyPolicy | undefined;
  /** Within a priority, fairness keys take turns, so the backlog of one does not hold up the others. */
  readonly fairnessKey?: string | undefined;
  /** Deliveries per turn of the fairness key, from 1 to 1,000. Default 1. */
  readonly fairnessWeight?: number | undefined;
  /** Prefers the worker that had this key last, without ordering the tasks. Ignored if there is a serial key. */
  readonly affinityKey?: string | undefined;
}

/** A task to publish. Either `to` or `capability` names its mailbox. */
export interface TaskInput extends TaskKeys {
  /** An agent, a mailbox such as `type:summarize`, or `*` for every agent that is attached to its own mailbox. */
  readonly to?: string | undefined;
  /** A capability: the task goes to one of the agents that have it. Short for `to: 'type:<capability>'`. */
  readonly capability?: string | undefined;
  /** Kind of work. Default: the capability. */
  readonly type?: string | undefined;
  /** Bytes, text, or plain data, which is sent as JSON; or `upload(source)` for a large payload. */
  readonly payload?: Payload;
  /** The idempotency key of the task within its mailbox: publishing it again has no effect. Default: a generated id. */
  readonly id?: string | undefined;
  /** The agent that gets the result. Default: the agent of the connection. Empty: no result. */
  readonly requester?: string | undefined;
  /** Default `medium`. */
  readonly priority?: Priority | undefined;
  /**
   * When the task expires, by the broker's clock: a Date or Unix milliseconds. It is not delivered after that, but a
   * running attempt may finish; `maxRunMs` limits that.
   */
  readonly deadline?: Date | number | undefined;
  /** The deadline in milliseconds from now, which is immune to clock skew. Overrides `deadline`. */
  readonly ttlMs?: number | undefined;
  /** Milliseconds to wait before the task is delivered. */
  readonly delay?: number | undefined;
  /**
   * Attempts before the task is dead-lettered, at most 255. With 1 it is never redelivered, even if its worker only
   * lost the connection for a while. Default: the broker's setting.
   */
  readonly maxAttempts?: number | undefined;
  /**
   * Backoff before the second attempt, in milliseconds. It doubles with each attempt, and jitter reduces it by up to
   * half. Default: the broker's setting.
   */
  readonly backoffMs?: number | undefined;
  /** Time limit for an attempt, in milliseconds. Default: the broker's, or none. */
  readonly maxRunMs?: number | undefined;
  /**
   * Estimated cost of one attempt, as a whole number in a unit of your choice, such as tokens. Throttles that count cost
   * reserve it at each delivery, until the handler's `reportCost` corrects it. Default 0.
   */
  readonly cost?: number | undefined;
  /**
   * The most that this task and all its sub-tasks may cost, in the unit of `cost`. A sub-task whose estimate exceeds
   * what remains is refused. Only for a task without a parent, or a detached one. Default, or 0: no budget.
   */
  readonly budget?: number | undefined;
  /** Makes the task a sub-task of an unfinished task. In a handler, `context.request` and `context.publish` set it. */
  readonly parent?: ParentInput | undefined;
  /** Media type of the payload. Default: derived from the payload. */
  readonly contentType?: string | undefined;
  /** Headers, delivered with the payload. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** The conversation that the task belongs to. It is delivered with the task and copied to the result. */
  readonly contextId?: string | undefined;
  /**
   * Keeps the result at the broker, for 24 hours by default, so that each `request` with the same `id` gets it again,
   * even after a crash.
   */
  readonly keepResult?: boolean | undefined;
  /**
   * Keeps the task and its whole result in the history, where `events` and `getTask` find them. A task with output, a
   * question or steps is retained anyway.
   */
  readonly retain?: boolean | undefined;
  /**
   * Makes the task a schedule, which repeats until it is cancelled. Each occurrence creates a separate task, whose id
   * ends with its time: `report@2026-12-24T06:00:00Z`. With an `id`, the program can publish the schedule at every
   * start: that has no effect unless a field has changed.
   */
  readonly repeat?: Repetition | undefined;
}

/** The schedule of a repeating task. */
export interface Repetition {
  /**
   * A cron expression: minute, hour, day of the month, month, weekday; or six fields, with seconds first. `0 7 * * 1-5`
   * is at seven on weekdays.
   */
  readonly cron: string;
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timeZone?: string | undefined;
}

const REPETITION = optionNames<Repetition>({ cron: true, timeZone: true });

const TASK = optionNames<TaskInput>({
  to: true,
  capability: true,
  type: true,
  payload: true,
  id: true,
  requester: true,
  priority: true,
  deadline: true,
  ttlMs: true,
  delay: true,
  maxAttempts: true,
  backoffMs: true,
  maxRunMs: true,
  cost: true,
  budget: true,
  parent: true,
  contentType: true,
  headers: true,
  contextId: true,
  keepResult: true,
  retain: true,
  repeat: true,
  serialKey: true,
  ifBusy: true,
  fairnessKey: true,
  fairnessWeight: true,
  affinityKey: true,
});

/** Reads uploaded payloads. */
export interface Downloader {
  download(ref: PayloadRef): Readable;
}

/** The payload of a task, a result or a progress report. */
export class Body {
  /**
   * The bytes. They share a buffer with other messages: copy them if you keep them for long.
   *
   * @throws HubError `invalid` if the payload is {@link uploaded}, as `text` and `json` do. Use {@link open}.
   */
  readonly payload: Uint8Array;
  readonly contentType: string;

  constructor(payload: Uint8Array, contentType: string, ref?: PayloadRef, downloader?: Downloader) {
    this.payload = payload;
    this.contentType = contentType;
    if (ref !== undefined) markUploaded(this, { ref, downloader });
  }

  /** Whether the payload was sent with `upload`, so that only {@link open} can read it. */
  get uploaded(): boolean {
    return UPLOADED.has(this);
  }

  /** The size of the payload in bytes, inline or uploaded. */
  get size(): number {
    return Number(UPLOADED.get(this)?.ref.size ?? this.payload.length);
  }

  /**
   * Streams the payload from its start, inline or uploaded. A download needs the open connection, and resumes after a
   * network failure. Read the stream to its end, or destroy it.
   *
   * The stream fails with HubError `corrupt` if the checksum is wrong, which shows only at the end, and with `not_found`
   * if the broker has deleted the payload.
   */
  open(): Readable {
    const stored = UPLOADED.get(this);
    if (stored === undefined) return Readable.from([this.payload], { objectMode: false });
    if (stored.downloader === undefined)
      throw new HubError('precondition', "an uploaded payload can't be read without a connection");
    return stored.downloader.download(stored.ref);
  }

  /** The payload as text. @throws HubError `invalid` if it is not UTF-8. */
  text(): string {
    return decodeText(this.payload);
  }

  /**
   * The payload as JSON; undefined if it is empty. An integer that a number would round becomes a bigint.
   *
   * @throws SyntaxError if it is other text; HubError `invalid` if it is not UTF-8.
   */
  json<T = unknown>(): T | undefined {
    return this.payload.length === 0 ? undefined : (parseJson(this.text()) as T);
  }
}

interface StoredPayload {
  readonly ref: PayloadRef;
  readonly downloader: Downloader | undefined;
}

/** Kept outside the messages, so that those with inline payloads stay plain data, and cost no more. */
const UPLOADED = shared('uploaded', () => new WeakMap<Body, StoredPayload>());

function markUploaded(body: Body, stored: StoredPayload): void {
  UPLOADED.set(body, stored);
  Object.defineProperty(body, 'payload', {
    get() {
      const message = `the payload of ${stored.ref.size} bytes was uploaded, and is not in memory; read it with open()`;
      throw new HubError('invalid', message, { field: 'payload' });
    },
  });
}

/** A task as delivered to a worker. */
export class ReceivedTask extends Body {
  /** The same in each attempt. */
  readonly id: string;
  /** The mailbox it was sent to. */
  readonly mailbox: string;
  readonly type: string;
  /** The agent that gets the result; empty if there is none. */
  readonly requester: string;
  readonly priority: Priority;
  /** Unix milliseconds; undefined: none. */
  readonly deadlineMs: number | undefined;
  readonly maxAttempts: number | undefined;
  readonly maxRunMs: number | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly contextId: string;
  /** The keys and their options, as they were published; undefined if not set. */
  readonly serialKey: string | undefined;
  readonly ifBusy: BusyPolicy | undefined;
  readonly fairnessKey: string | undefined;
  readonly fairnessWeight: number | undefined;
  readonly affinityKey: string | undefined;
  /** The publisher's estimate; undefined if it gave none, or 0. */
  readonly cost: number | undefined;
  /** The most that the task and its sub-tasks may cost; undefined if it has no budget of its own. */
  readonly budget: number | undefined;
  /** Set if it is a sub-task. */
  readonly parent: TaskParent | undefined;

  constructor(fields: ReadTaskFields, acceptedAtMs: number, downloader?: Downloader) {
    super(fields.payload, fields.contentType, fields.payloadRef, downloader);
    this.id = fields.id;
    this.mailbox = fields.to;
    this.type = fields.type;
    this.requester = fields.requester;
    this.priority = PRIORITIES[fields.priority - 1] ?? 'medium';
    this.deadlineMs = fields.ttlMs > 0 ? acceptedAtMs + fields.ttlMs : fields.deadlineMs || undefined;
    this.maxAttempts = fields.maxAttempts || undefined;
    this.maxRunMs = fields.maxRunMs || undefined;
    this.headers = fields.headers;
    this.contextId = fields.contextId;
    this.serialKey = fields.serialKey || undefined;
    this.ifBusy = fields.ifBusy === 0 ? undefined : BUSY_POLICIES[fields.ifBusy - 1];
    this.fairnessKey = fields.fairnessKey || undefined;
    this.fairnessWeight = fields.fairnessWeight || undefined;
    this.affinityKey = fields.affinityKey || undefined;
    this.cost = fields.cost || undefined;
    this.budget = fields.budget || undefined;
    this.parent = fields.parent && parentOf(fields.parent);
  }

  /**
   * When a task of a schedule was due, in Unix milliseconds, however late it runs. That time is the end of its id.
   * Undefined for other tasks.
   */
  get occurrenceMs(): number | undefined {
    const [, time] = /@(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)Z$/.exec(this.id) ?? [];
    if (time === undefined) return undefined;
    const due = new Date(`${time}Z`);
    // `Date` turns 30 February into a day of March.
    return due.toJSON() === `${time}.000Z` ? due.getTime() : undefined;
  }

  /**
   * The payload as JSON; undefined if it is empty.
   *
   * @throws HubError `invalid` if it is not JSON. Unless the handler catches that, the task fails permanently, because
   * a retry would get the same payload.
   */
  override json<T = unknown>(): T | undefined {
    try {
      return super.json<T>();
    } catch (cause) {
      if (this.uploaded) throw cause;
      throw new HubError('invalid', `the payload is not JSON: ${messageOf(cause)}`, {
        field: 'task.payload',
        cause,
      });
    }
  }
}

/** How a task ended. `delivered`: to a listener or an event bus stream, which return no result. */
export type TaskOutcome = 'succeeded' | 'failed' | 'cancelled' | 'expired' | 'delivered' | 'unknown';

/** The result of a task. */
export class TaskResult extends Body {
  readonly taskId: string;
  /** The mailbox that the task was sent to. */
  readonly mailbox: string;
  readonly type: string;
  readonly requester: string;
  /** `request` resolves only with `succeeded` or `delivered`; `results` yields all outcomes. */
  readonly outcome: TaskOutcome;
  /** The agent that did the work; empty if the broker ended the task. */
  readonly executor: string;
  /** Why the task did not succeed. */
  readonly error: string;
  /** The part of `error` that end users may see: the message of the handler's `PermanentError`, or ''. */
  readonly publicError: string;
  /** How often it was delivered. */
  readonly attempts: number;
  /** Unix milliseconds. */
  readonly finishedAtMs: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly contextId: string;

  constructor(result: Result, downloader?: Downloader) {
    super(result.payload, result.contentType, result.payloadRef, downloader);
    this.taskId = result.taskId;
    this.mailbox = result.to;
    this.type = result.type;
    this.requester = result.requester;
    this.outcome = outcomeName(result.outcome) ?? 'unknown';
    this.executor = result.executor;
    this.error = result.error;
    this.publicError = result.publicError;
    this.attempts = result.attempts;
    this.finishedAtMs = Number(result.finishedAtMs);
    this.headers = result.headers;
    this.contextId = result.contextId;
  }
}

/** The inverse of the constructor of {@link TaskResult}. */
export function wireResultOf(result: TaskResult): Result {
  const { taskId, type, requester, executor, error, attempts, headers, contextId, contentType } = result;
  const payloadRef = UPLOADED.get(result)?.ref;
  return create(ResultSchema, {
    ...{ taskId, type, requester, executor, error, attempts, headers, contextId, contentType },
    ...(payloadRef ? { payloadRef } : { payload: result.payload }),
    to: result.mailbox,
    publicError: result.publicError,
    outcome: Object.values(Outcome).find((one) => outcomeName(one) === result.outcome) ?? Outcome.UNSPECIFIED,
    finishedAtMs: BigInt(result.finishedAtMs),
  });
}

/** A progress report. */
export class TaskProgress extends Body {
  readonly taskId: string;
  readonly mailbox: string;
  readonly requester: string;
  readonly executor: string;
  /** 0 to 100. */
  readonly percent: number;
  readonly message: string;
  /** Unix milliseconds. */
  readonly updatedAtMs: number;

  constructor(progress: Progress) {
    super(progress.payload, progress.contentType);
    this.taskId = progress.taskId;
    this.mailbox = progress.to;
    this.requester = progress.requester;
    this.executor = progress.executor;
    this.percent = progress.percent;
    this.message = progress.message;
    this.updatedAtMs = Number(progress.updatedAtMs);
  }
}

/** Outcome of a cancellation. `too_late`: the task had already ended. */
export type Cancellation = 'cancelled' | 'too_late' | 'not_found';

const CANCELLATIONS: Record<number, Cancellation> = {
  [CancelOutcome.CANCELLED]: 'cancelled',
  [CancelOutcome.TOO_LATE]: 'too_late',
};

/** Translates an `agenthub.v1.CancelOutcome`. */
export function cancellationOf(outcome: CancelOutcome): Cancellation {
  return CANCELLATIONS[outcome] ?? 'not_found';
}

/** The mailbox that an input names. @throws HubError `invalid` unless it names exactly one. */
export function mailboxOf({ to, capability }: Pick<TaskInput, 'to' | 'capability'>): string {
  if (to !== undefined && capability === undefined) return to;
  if (capability !== undefined && to === undefined) return mailboxFor(capability, 'task.capability');
  throw new HubError('invalid', 'name either `to` or `capability` of the task', { field: 'task.to' });
}

function repeatOf(repeat: Repetition): TaskFields['repeat'] {
  checkOptionNames(repeat, REPETITION, 'task.repeat');
  return {
    cron: text(repeat.cron, 'task.repeat.cron'),
    timeZone: text(repeat.timeZone ?? '', 'task.repeat.timeZone'),
  };
}

/** A validated task. */
export interface OutgoingTask extends TaskFields {
  /** Whether the caller chose the id, which may then be in use already. */
  readonly hasChosenId: boolean;
  /** Whether the id was derived from the parent, so that no task of another tree has it. */
  readonly hasDerivedId?: boolean;
  /** The payload, if it has yet to be uploaded. */
  readonly upload?: Upload | undefined;
  /** Gives a sub-task its id after the upload, because the id depends on the checksum. */
  readonly deriveId?: (task: OutgoingTask) => OutgoingTask;
}

/**
 * Validates a task, and converts it for the protocol. `ids` gives it an id if it has none.
 *
 * @throws HubError `invalid`, naming the field.
 */
export function fieldsOf(
  task: TaskInput,
  ids: { next(mailbox: string): string },
  requester: string,
): OutgoingTask {
  checkOptionNames(task, TASK, 'task');
  if (task.payload instanceof Content)
    throw invalidField('task.payload', 'is a received content; give its text(), its json() or its payload');
  const upload = task.payload instanceof Upload ? task.payload : undefined;
  const { payload, contentType } = encodePayload(upload ? undefined : task.payload, 'task.payload');
  const { deadline, ttlMs, delay, headers } = task;
  const to = name(mailboxOf(task), 'task.to');
  const taskRequester = name(task.requester ?? requester, 'task.requester');
  if (task.keepResult && taskRequester === '') {
    const message = 'task.requester: a kept result needs a requester; name one here or in connect()';
    throw new HubError('invalid', message, { field: 'task.requester' });
  }
  checkHeaders(headers, 'task.headers');
  // A literal, because a loop over the table of options would slow down every publish.
  const outgoing = {
    id: name(task.id || ids.next(to), 'task.id'),
    to,
    type: name(task.type ?? capabilityOf(to), 'task.type'),
    requester: taskRequester,
    priority: enumNumber(PRIORITIES, task.priority, 'task.priority'),
    deadlineMs: deadline === undefined ? 0 : time(Number(deadline), 'task.deadline'),
    notBeforeMs: 0,
    maxAttempts: count(task.maxAttempts, 'task.maxAttempts'),
    backoffMs: count(task.backoffMs, 'task.backoffMs'),
    maxRunMs: count(task.maxRunMs, 'task.maxRunMs'),
    contentType: name(task.contentType ?? upload?.contentType ?? contentType, 'task.contentType'),
    headers,
    contextId: optionalName(task.contextId, 'task.contextId'),
    payload,
    delayMs: delay === undefined ? 0 : time(Math.max(0, delay), 'task.delay'),
    // A TTL of 0 would mean no limit.
    ttlMs: ttlMs === undefined ? 0 : time(Math.max(1, ttlMs), 'task.ttlMs'),
    keepResult: task.keepResult === true,
    repeat: task.repeat && repeatOf(task.repeat),
    retain: task.retain === true,
    serialKey: optionalName(task.serialKey, 'task.serialKey'),
    ifBusy: enumNumber(BUSY_POLICIES, task.ifBusy, 'task.ifBusy'),
    fairnessKey: optionalName(task.fairnessKey, 'task.fairnessKey'),
    fairnessWeight: within(TASK_OPTIONS.fairnessWeight.type, task.fairnessWeight, 'task.fairnessWeight'),
    affinityKey: optionalName(task.affinityKey, 'task.affinityKey'),
    cost: within(TASK_OPTIONS.cost.type, task.cost, 'task.cost'),
    budget: within(TASK_OPTIONS.budget.type, task.budget, 'task.budget'),
    parent: task.parent && parentFieldsOf(task.parent),
    hasChosenId: Boolean(task.id),
    upload,
  };
  const unmet = unmetPrerequisite(outgoing);
  if (unmet) throw invalidField(`task.${unmet.option.name}`, `requires a ${unmet.required.name}`);
  return outgoing;
}

function within(range: { min: number; max: number }, value: number | undefined, field: string): number {
  return value === undefined ? 0 : count(value, field, range.min, range.max);
}

function optionalName(value: string | undefined, field: string): string {
  const given = value ?? '';
  return given === '' ? '' : name(given, field);
}

/** The `agenthub.v1.Durability` for a level; 0, the broker's own, if it is undefined. @throws HubError `invalid`. */
export function durabilityNumber(level: Durability | undefined): number {
  return enumNumber(DURABILITIES, level, 'durability');
}

/** The name of an `agenthub.v1.Durability`; `memory` if it is unknown. */
export function durabilityName(level: number): Durability {
  return DURABILITIES[level - 1] ?? 'memory';
}

brand(Body, 'Body');
brand(ReceivedTask, 'ReceivedTask');
brand(TaskResult, 'TaskResult');
brand(TaskProgress, 'TaskProgress');
