import type { Context } from '@opentelemetry/api';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { checkUnambiguous } from '../../core/task-name.ts';
import { HubError } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { checkHandler, checkIsTask, checkSignal, checkTimeout, name } from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';
import type { Session } from '../session/session.ts';
import type { TaskStreamDependencies } from '../events/task-stream.ts';
import type { Cancellation, OutgoingTask, TaskInput, TaskResult } from '../tasks/messages.ts';
import { cancellationOf, fieldsOf } from '../tasks/messages.ts';
import type { TaskLookups } from '../queries/task-lookups.ts';
import type { TaskSelector } from '../tasks/task-address.ts';
import { selectedMailbox } from '../tasks/task-address.ts';
import type { ClientTraces } from '../tasks/traces.ts';
import { TaskUploads } from './task-uploads.ts';
import type { Inboxes } from './inboxes.ts';
import type { BatchOutcome, RetryPredicate, TaskHandle } from '../session/publisher.ts';
import type { RequestOptions } from './request.ts';
import { abortError, GENERATED_NAME_PREFIX } from './request.ts';
import { Requests } from './requests.ts';

/** Returns the id of a validated task. It counts as chosen by the caller. */
export type IdDerivation = (task: OutgoingTask) => string;

interface TaskSenderDependencies extends TaskStreamDependencies {
  /** The default requester; empty: none. */
  readonly agent: string;
  readonly traces?: ClientTraces | undefined;
  readonly broker: UnaryCaller;
  readonly inboxes: Inboxes;
  readonly lookups: TaskLookups;
}

/** Validates, uploads, publishes and cancels the tasks of a connection, including those of its handlers. */
export class TaskSender {
  readonly requests: Requests;
  readonly uploads: TaskUploads;
  private readonly deps: TaskSenderDependencies;
  private readonly session: Session;

  constructor(deps: TaskSenderDependencies) {
    this.deps = deps;
    this.session = deps.session;
    this.requests = new Requests({
      ...deps,
      inboxOf: (requester) => deps.inboxes.of(requester),
      publish: (task, durability, retry, parent) => this.publish(task, durability, retry, parent),
      lookUp: ({ to, id }, includeResult) => deps.lookups.get({ mailbox: to, id, includeResult }),
    });
    this.uploads = new TaskUploads(deps.session.transfers, deps.clock);
  }

  get defaultRequester(): string {
    return this.deps.agent || this.session.ownRequester;
  }

  /** The agent that gets the results: the given one, that of the connection, or a name unique to the connection. */
  requester(agent: string | undefined): string {
    return agent || this.defaultRequester || `${GENERATED_NAME_PREFIX}${this.session.taskIds.token}`;
  }

  prepare(task: TaskInput, idOf?: IdDerivation): OutgoingTask {
    checkIsTask(task);
    if (task.id) this.deps.inboxes.addChosenId(task.id);
    const outgoing = fieldsOf(task, this.session.taskIds, this.defaultRequester);
    if (idOf === undefined) return outgoing;
    if (outgoing.upload === undefined) return this.withDerivedId(outgoing, idOf);
    return { ...outgoing, deriveId: (stored) => this.withDerivedId(stored, idOf) };
  }

  prepareRequest(task: TaskInput, options: RequestOptions, idOf?: IdDerivation): OutgoingTask {
    checkIsTask(task);
    const { signal } = options;
    checkSignal(signal, 'signal');
    checkTimeout(options.timeoutMs, 'timeoutMs');
    if (options.onProgress) checkHandler(options.onProgress, 'onProgress');
    if (options.onQuestion !== undefined) checkHandler(options.onQuestion, 'onQuestion');
    if (signal?.aborted) throw abortError(signal, false);
    if (task.keepResult && !task.id && idOf === undefined) {
      const message = 'task.id: a kept result needs an explicit id, to request it again';
      throw new HubError('invalid', message, { field: 'task.id' });
    }
    if (task.repeat) {
      const message = 'task.repeat: a task that repeats has many results; publish it and read results()';
      throw new HubError('invalid', message, { field: 'task.repeat' });
    }
    return this.prepare({ ...task, requester: this.requester(task.requester) }, idOf);
  }

  /** See `SubtaskSender.duplicateOf`. */
  duplicateOf({ upload: _upload, deriveId: _deriveId, ...task }: OutgoingTask, id: string): OutgoingTask {
    return this.withDerivedId({ ...task, parent: { ...task.parent!, duplicateOnly: true } }, () => id);
  }

  /** Publishes a task; its span is a child of `parent`. */
  publish(
    outgoing: OutgoingTask,
    durability: number,
    retry: RetryPredicate,
    parent?: Context,
    uploadSignal?: AbortSignal,
  ): Promise<TaskHandle> {
    if (outgoing.upload !== undefined) {
      const stored = this.uploads.store(outgoing, { signal: uploadSignal });
      return stored.then((task) => this.publish(task, durability, retry, parent));
    }
    const { traces } = this.deps;
    const send = (task: OutgoingTask): Promise<TaskHandle> =>
      this.session.publisher.publish(task, durability, retry);
    const published = traces === undefined ? send(outgoing) : traces.publish(outgoing, send, parent);
    if (outgoing.parent !== undefined)
      this.deps.inboxes.get(outgoing.requester)?.dropIfRecreated(outgoing.to, outgoing.id, published);
    return published;
  }

  async publishBatch(tasks: readonly OutgoingTask[], durability: number): Promise<BatchOutcome> {
    const stored = tasks.some(({ upload }) => upload !== undefined)
      ? await this.uploads.storeAll(tasks)
      : tasks;
    const send = (all: readonly OutgoingTask[]): Promise<BatchOutcome> =>
      this.session.publisher.publishBatch(all, durability);
    const { traces } = this.deps;
    return traces === undefined ? send(stored) : traces.publishBatch(stored, send);
  }

  request(
    task: OutgoingTask,
    options: RequestOptions,
    trace?: Context,
    onPublish?: (published: Promise<TaskHandle>) => void,
  ): Promise<TaskResult> {
    if (task.upload !== undefined) {
      const { clock } = this.deps;
      const start = clock.elapsed();
      return this.uploads.store(task, options).then((stored) => {
        const timeoutMs =
          options.timeoutMs && Math.max(1, Math.ceil(start + options.timeoutMs - clock.elapsed()));
        return this.request(stored, { ...options, timeoutMs }, trace, onPublish);
      });
    }
    const { traces } = this.deps;
    const run = (parent?: Context): Promise<TaskResult> =>
      this.requests.run(task, options, parent, onPublish);
    return traces === undefined ? run() : traces.request(task, run, trace);
  }

  async cancel(
    task: TaskSelector & {
      readonly reason?: string | undefined;
    },
  ): Promise<Cancellation> {
    const mailbox = selectedMailbox(task);
    const { reason = '' } = task;
    const id = name(task.id, 'id');
    const candidates = mailbox === undefined ? this.uploads.mailboxesOf(id) : [];
    if (candidates.length > 0) {
      const published = await this.deps.lookups.get({ id });
      if (published) candidates.push(withoutPartition(sourceMailbox(published.mailbox)));
      checkUnambiguous(id, candidates);
    }
    const stopping = this.uploads.cancel(mailbox, id);
    const wasUploading = stopping !== undefined && (await stopping);
    const outcome = await this.cancelAtBroker(mailbox, id, reason);
    return wasUploading && outcome === 'not_found' ? 'cancelled' : outcome;
  }

  private async cancelAtBroker(
    mailbox: string | undefined,
    id: string,
    reason: string,
  ): Promise<Cancellation> {
    if (mailbox !== undefined) {
      // Send buffered publishes first, because the task may be among them.
      this.session.publisher.flush();
      return this.session.cancelCalls.cancel(mailbox, id, reason);
    }
    const { outcome } = await this.deps.broker.call(Broker.method.cancelTask, { taskId: id, reason });
    return cancellationOf(outcome);
  }

  private withDerivedId(outgoing: OutgoingTask, idOf: IdDerivation): OutgoingTask {
    const derivedId = idOf(outgoing);
    this.deps.inboxes.addChosenId(derivedId);
    return { ...outgoing, id: derivedId, hasChosenId: true, hasDerivedId: true };
  }
}
