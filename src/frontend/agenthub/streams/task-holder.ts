import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import type { TaskContext } from '../../../client/job/task-context.ts';
import type { ReceivedTask } from '../../../client/tasks/messages.ts';
import { PRIORITIES } from '../../../wire/native/tasks/task-options.ts';
import type { Clock } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import { decode } from '../../../wire/codec/decode.ts';
import { CancelTaskRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import { AgentEventSchema } from '../../../wire/gen/compat/agenthub_pb.ts';
import { traceContextOf, TRACEPARENT } from '../../../wire/native/tasks/trace-context.ts';
import { taskWithId, updateWithId } from '../tasks/agent-ids.ts';
import { encodeEvent, eventIdOf } from '../events.ts';
import type { HeldTaskInfo } from './held-task.ts';
import { failureText, HeldTask, savedState, settle } from './held-task.ts';
import { MAX_RUNS, runId, taskIdOf } from '../names.ts';
import { eventTypeOf, messageOf, messageOfInput, priorityOf } from '../mapping/stored-message.ts';
import { addMessage, appendRun, submittedTask } from '../mapping/task-fold.ts';
import { readRun } from '../tasks/task-reader.ts';
import type { Update } from '../mapping/updates.ts';
import { brokerStatus } from '../mapping/updates.ts';

/** The reason for which the broker aborts a cancelled task. */
const CANCELLED = /^cancelled(?:: (.*))?$/s;
/** What gRPC clients accept by default. A larger event ends the stream of the agent. */
const MAX_EVENT_BYTES = 4 * 1024 * 1024;
/** The memory of one stream for updates that are too large for chunks, and so count towards no quota of the log. */
const MAX_UNSTORED_BYTES = 64 * 1024 * 1024;
/** Smaller updates are always accepted, so that the agent can end its tasks. */
const LARGE_UPDATE_BYTES = 64 * 1024;

/** The dependencies of a {@link TaskHolder}. */
export interface TaskHolderOptions {
  readonly client: Client;
  readonly clock: Clock;
  readonly agent: string;
  /** Calls `encode` when the stream has room, and writes the event unless it is `undefined`. */
  readonly write: (encode: () => Buffer | undefined) => Promise<void>;
  /** Called when a task that the agent executes was cancelled. */
  readonly cancelled: (task: Task, reason: string) => void;
}

interface Entry {
  readonly held: HeldTask;
  readonly info: HeldTaskInfo;
}

/** Sends the tasks of one stream to its agent, and applies the agent's updates to their leases. */
export class TaskHolder {
  readonly #options: TaskHolderOptions;
  /** By agent id, oldest first. */
  readonly #entries = new Map<string, Set<Entry>>();
  #isAbandoned = false;

  constructor(options: TaskHolderOptions) {
    this.#options = options;
  }

  /** The handler for the agent's mailbox. */
  readonly handle = async (received: ReceivedTask, lease: TaskContext): Promise<object> => {
    const { client, agent } = this.#options;
    const task = await this.#restore(received, lease);
    const saved = savedState(lease);
    if (saved === undefined) await this.#execute(task, received, lease);
    else if (task.status?.state !== saved)
      task.status = brokerStatus(task, saved, [], this.#options.clock.now());
    if (task.status?.state === TaskState.CANCELLED) {
      const request = { mailbox: agent, taskId: received.id, reason: failureText(task.status) };
      await client.cancelTask(create(CancelTaskRequestSchema, request));
    }
    return settle(task, lease);
  };

  /** Handles the serialized `AgentEvent` of an update, if this stream holds its task. */
  readonly report = (event: Buffer): Promise<Buffer> | undefined => {
    const update = decode(AgentEventSchema, event).payload as Update;
    const entry = targetOf([...(this.#entries.get(update.value.taskId) ?? [])], update);
    if (entry && event.length > LARGE_UPDATE_BYTES && this.#unstoredBytes() >= MAX_UNSTORED_BYTES) {
      const message = `the unfinished tasks of this stream hold ${MAX_UNSTORED_BYTES} bytes of large updates; end some tasks first`;
      return Promise.reject(new HubError('exhausted', message));
    }
    return entry?.held
      .record(updateWithId(update, entry.held.task.id))
      .then(() => Buffer.from(JSON.stringify(entry.info)));
  };

  /** Fails the attempts of all unfinished tasks, because the agent has gone. */
  abandon(): void {
    this.#isAbandoned = true;
    for (const entries of this.#entries.values()) for (const { held } of entries) held.abandon();
  }

  #unstoredBytes(): number {
    const entries = this.#entries.values().flatMap((shared) => shared);
    return entries.reduce((sum, { held }) => sum + held.unstoredBytes, 0);
  }

  /** Sends the task, and waits until the agent has finished or interrupted it. */
  async #execute(task: Task, received: ReceivedTask, lease: TaskContext): Promise<void> {
    const { client, clock, agent, write, cancelled } = this.#options;
    const { type, requester } = received;
    const shown = await this.#withEarlierRuns(task, received);
    const held = new HeldTask(task, lease, clock);
    if (this.#isAbandoned) held.abandon();
    const entry = { held, info: { type, requester } };
    const entries = this.#entries.get(shown.id) ?? new Set();
    this.#entries.set(shown.id, entries.add(entry));
    client.notices.remember(task.id, agent);
    // The task may end while the stream is full.
    void write(() => (held.isOpen && !held.isFinal ? this.#fittingEvent(shown, task, received) : undefined));
    try {
      await held.ended;
    } catch (error) {
      const cancellation = lease.signal.aborted && CANCELLED.exec((error as Error).message);
      if (cancellation && !held.isFinal) cancelled(taskWithId(task, shown.id), cancellation[1] ?? '');
      throw error;
    } finally {
      entries.delete(entry);
      if (entries.size === 0) this.#entries.delete(shown.id);
    }
  }

  /** The task with its inputs, and with the artifacts of earlier deliveries that still count. */
  async #restore(received: ReceivedTask, lease: TaskContext): Promise<Task> {
    const { client, agent } = this.#options;
    const task = submittedTask(messageOf(received), lease.acceptedAtMs);
    for (const input of lease.inputs) addMessage(task, messageOfInput(input.id, input, task), input.atMs);
    const isSettled = savedState(lease) !== undefined;
    if (!isSettled && lease.inputs.length === 0) return task;
    const stored = (await readRun(client, agent, received.id))?.task;
    return isSettled ? (stored ?? task) : { ...task, artifacts: stored?.artifacts ?? [] };
  }

  /**
   * The task as the agent sees it: with its agent id, and with the history of the requester's earlier runs. Those of
   * other requesters stay out, because the output goes to this one. A message that repeats the id of the first one is a
   * separate request from an agent whose ids collide, and such agents execute only the first message of a history.
   */
  async #withEarlierRuns(task: Task, { id: nativeId, requester }: ReceivedTask): Promise<Task> {
    const { client, agent } = this.#options;
    let joined: Task | undefined;
    let agentId: string | undefined;
    let isPlainIdTaken = false;
    for (let run = 1; run <= MAX_RUNS && runId(task.id, run) !== nativeId; run++) {
      const earlier = await readRun(client, agent, runId(task.id, run));
      // Another requester may still publish the plain id.
      if (!earlier && run === 1) return taskWithId(task, nativeId);
      // Without a history, the requester of an ended run is not known.
      if (!earlier?.view.acceptedAtMs) continue;
      isPlainIdTaken ||= earlier.view.requester !== requester;
      if (earlier.view.requester !== requester) continue;
      agentId ??= isPlainIdTaken ? earlier.view.id : task.id;
      if (joined) appendRun(joined, earlier.task);
      else if (earlier.task.history[0]?.messageId === task.history[0]?.messageId) break;
      else joined = earlier.task;
    }
    if (joined) appendRun(joined, task);
    return taskWithId(joined ?? task, agentId ?? (isPlainIdTaken ? nativeId : task.id));
  }

  /** The event for a task. If it is too large, it has neither earlier runs nor the copy of the message in its status. */
  #fittingEvent(shown: Task, own: Task, received: ReceivedTask): Buffer {
    const event = this.#taskEvent(shown, received);
    if (event.length <= MAX_EVENT_BYTES) return event;
    const status = own.status && { ...own.status, update: undefined };
    return this.#taskEvent(taskWithId({ ...own, status }, shown.id), received);
  }

  #taskEvent(task: Task, received: ReceivedTask): Buffer {
    const { clock, agent } = this.#options;
    const atMs = clock.now();
    const routing = {
      fromAgentId: received.requester,
      toAgentId: received.mailbox === '*' ? '' : agent,
      eventType: eventTypeOf(received, 'task_message'),
      priority: priorityOf(PRIORITIES.indexOf(received.priority) + 1),
    };
    return encodeEvent(
      {
        eventId: eventIdOf('task', taskIdOf(received.id), atMs),
        payload: { case: 'task', value: task },
        routing,
      },
      { atMs, trace: traceContextOf(received.headers[TRACEPARENT] ?? '') },
    );
  }
}

/** Of several runs with one agent id, a status is for the oldest unfinished one, and an artifact for the one that awaits it. */
function targetOf(entries: readonly Entry[], update: Update): Entry | undefined {
  const open = entries.filter(({ held }) => held.isOpen);
  const awaiting =
    update.case === 'artifactUpdate'
      ? open.find(({ held }) => held.isFinal && !held.hasLastChunk)
      : undefined;
  return awaiting ?? open.find(({ held }) => !held.isFinal) ?? open.at(-1);
}
