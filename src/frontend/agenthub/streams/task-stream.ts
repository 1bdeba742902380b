import type { Notice } from '../../../api/notices/audience.ts';
import type { Hub } from '../../../client/hub/hub.ts';
import type { TaskResult } from '../../../client/tasks/messages.ts';
import type { Task } from '../../../wire/gen/compat/a2a_pb.ts';
import { TaskState } from '../../../wire/gen/compat/a2a_pb.ts';
import type { SubscribeToTasksRequest } from '../../../wire/gen/compat/agenthub_pb.ts';
import { cancellationEvent } from '../tasks/cancel-task.ts';
import type { CallContext } from '../context.ts';
import { EndPairs } from './end-pairs.ts';
import type { EventStream } from './event-stream.ts';
import { filterOf, matches, stateFilterOf } from '../filters.ts';
import type { Labels } from '../labels.ts';
import { isCapability } from '../names.ts';
import { endedTask, resultEvents } from './result-events.ts';
import { TaskHolder } from './task-holder.ts';
import { readRun } from '../tasks/task-reader.ts';
import { cancelledStatus, isTerminal } from '../mapping/updates.ts';

const NAME = 'agenthub tasks';
/** The unfinished tasks that one stream holds. These agents start every task at once, and acknowledge none. */
const WINDOW = 1000;
/** How long the tasks of a closed stream may take to collect their artifacts, in milliseconds. */
const GRACE_MS = 10_000;

/** One call of `SubscribeToTasks`: the agent's tasks, the results of its own requests, and the updates of all tasks. */
export class TaskStream {
  readonly #context: CallContext;
  readonly #stream: EventStream;
  readonly #agent: string;
  readonly #types: ReadonlySet<string>;
  readonly #states: ReadonlySet<number>;
  readonly #ends = new EndPairs();

  constructor(context: CallContext, stream: EventStream, request: SubscribeToTasksRequest) {
    this.#context = context;
    this.#stream = stream;
    this.#agent = request.agentId;
    this.#types = filterOf('task_types', request.taskTypes);
    this.#states = stateFilterOf(request.states);
  }

  /** Resolves when the stream is active. */
  async open(): Promise<void> {
    const { client, clock } = this.#context;
    const [stream, agent] = [this.#stream, this.#agent];
    await client.notices.listen(
      {
        name: NAME,
        agent,
        accepts: (notice) => this.#accepts(notice),
        missed: (notice) => this.#missed(notice),
      },
      stream,
    );
    const holder = new TaskHolder({
      client,
      clock,
      agent,
      write: (encode) => stream.writeWhenReady(encode),
      cancelled: (task, reason) => this.#tellCancelled(task, reason),
    });
    const hub = await client.connect({ name: NAME, peer: stream.peer, onClosed: (why) => stream.fail(why) });
    let release = (): void => {};
    stream.onClose(() => {
      // If the broker ends the stream, the tasks return to the mailbox without using an attempt.
      const closed = hub.close({ graceMs: stream.hasFailed ? 0 : GRACE_MS });
      if (!stream.hasFailed) holder.abandon();
      void closed.catch(() => {}).then(() => release());
    });
    if (matches(this.#states, TaskState.SUBMITTED)) {
      release = await client.notices.hold(agent, holder.report);
      if (!stream.isOpen) return release();
      const types = [...this.#types];
      const worker = await hub.work(agent, holder.handle, { window: WINDOW, types, agent: '' });
      worker.closed.catch((error: unknown) => stream.fail(error));
    }
    if (!isCapability(agent)) this.#forwardResults(hub).catch((error: unknown) => stream.fail(error));
  }

  #accepts({ labels, subject }: Notice): boolean {
    const { streams, taskType = '', taskId = '', agentId, state } = labels as Labels;
    if (streams !== 'tasks') return false;
    // The executor would take the plain id for another requester's task. It learns of a cancellation from its lease.
    if (agentId !== undefined && subject.kind === 'task' && subject.mailbox === this.#agent) return false;
    const number = Number(state) as TaskState;
    if (subject.kind === 'task' && isTerminal(number)) {
      const isAlsoInLog =
        subject.requester === this.#agent ||
        (subject.mailbox === this.#agent && number === TaskState.CANCELLED);
      if (isAlsoInLog && !this.#ends.isNew('notice', subject.mailbox, taskId)) return false;
    }
    return matches(this.#types, taskType) && (state === undefined || matches(this.#states, number));
  }

  #missed({ labels, subject }: Notice): void {
    if (subject.kind === 'task' && [subject.requester, subject.mailbox].includes(this.#agent))
      this.#ends.miss(subject.mailbox, (labels as Labels).taskId ?? '');
  }

  async #forwardResults(hub: Hub): Promise<void> {
    const results = hub.results(this.#agent);
    // Asking for the next result acknowledges the last one, and so would leaving a `for await` loop.
    while (this.#stream.isOpen) {
      const next = await results.next();
      if (next.done) return;
      for (const event of await this.#eventsOf(next.value)) await this.#stream.writeAndFlush(event);
    }
  }

  async #eventsOf(result: TaskResult): Promise<Buffer[]> {
    const task = endedTask(result);
    const mailbox = result.mailbox === '*' ? result.executor : result.mailbox;
    if (!this.#ends.isNew('log', mailbox, task.id) || !matches(this.#types, result.type)) return [];
    if (result.outcome === 'succeeded' && task.artifacts.length === 0)
      task.artifacts = await this.#streamedArtifacts(mailbox, result.taskId);
    const { status, artifacts } = resultEvents(task, result);
    return matches(this.#states, task.status!.state) ? [status, ...artifacts] : artifacts;
  }

  /** The answer of a worker that only streams. If it can't be read now, the status must still get through. */
  async #streamedArtifacts(mailbox: string, id: string): Promise<Task['artifacts']> {
    const run = await readRun(this.#context.client, mailbox, id).catch(() => undefined);
    return run?.task.artifacts ?? [];
  }

  #tellCancelled(task: Task, reason: string): void {
    if (!this.#ends.isNew('log', this.#agent, task.id) || !matches(this.#states, TaskState.CANCELLED)) return;
    const atMs = this.#context.clock.now();
    void this.#stream.writeWhenReady(() =>
      cancellationEvent(task, cancelledStatus(task, reason, atMs), { atMs }),
    );
  }
}
