import type { DescMessage, DescMethod, Message, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Client } from '../../../api/client.ts';
import type { PublishOutcome } from '../../../api/tasks/publisher.ts';
import { encodeContent } from '../../../client/values/content.ts';
import type {
  AnswerOptions,
  AnswerOutcome,
  Cancellation,
  Payload,
  SessionState,
  StreamEvent,
  TaskHandle,
  TaskInput,
  TaskQuery,
} from '../../../client/index.ts';
import type { UnaryMethod } from '../../../client/connection/link.ts';
import type { Downloader } from '../../../client/tasks/messages.ts';
import { cancellationOf, fieldsOf, TaskProgress } from '../../../client/tasks/messages.ts';
import { streamEventOf } from '../../../client/tasks/stream-event.ts';
import { listAllTasks, TaskInfo } from '../../../client/queries/task-query.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { HubError, unless } from '../../../std/errors.ts';
import type { Exchange } from '../../../transport/http/api/exchange.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Broker,
  CancelTaskRequestSchema,
  GetTaskRequestSchema,
  ListTasksRequestSchema,
  ReadEventsRequestSchema,
  SendInputRequestSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import { Durability } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { Ranges } from '../../../wire/native/frames/client-frame.ts';
import { writeTask } from '../../../wire/native/tasks/task.ts';
import type { BrokerClient, TaskRef, TaskUpdate } from '../broker-client.ts';
import { downloaderOf } from './downloader.ts';

/** The operations of the MCP tools, on the API of this broker and with the rights of one caller. */
export class ApiBroker implements BrokerClient {
  readonly #client: Client;
  readonly #requester: string;
  readonly #exchange: Exchange;
  readonly #downloader: Downloader;

  constructor(client: Client, requester: string, exchange: Exchange) {
    this.#client = client;
    this.#requester = requester;
    this.#exchange = exchange;
    this.#downloader = downloaderOf(client);
  }

  /** A broker that shuts down answers no more calls. */
  get state(): SessionState {
    return this.#exchange.signal.aborted ? 'closed' : 'connected';
  }

  /** Publishes a task whose result goes to no reply mailbox, because no session would take it from there. */
  async publish(task: TaskInput & { readonly id: string }): Promise<Pick<TaskHandle, 'duplicate'>> {
    const client = this.#client;
    const fields = fieldsOf(task, { next: () => task.id }, this.#requester);
    if (task.retain) client.requireOutputAccess(fields.to, fields.requester);
    const writer = new ByteWriter();
    writeTask(writer, { ...fields, noReply: true, keepResult: task.retain === true });
    const bytes = writer.written();
    const tasks = new Ranges();
    tasks.add(0, bytes.length);
    const checked = task.repeat && new Set([0]);
    const { refused, details } = await new Promise<PublishOutcome>((resolve) =>
      client.publish(
        { bytes, tasks, checked, hasGeneratedIds: !task.repeat, durability: Durability.UNSPECIFIED },
        resolve,
      ),
    );
    if (refused[0]) throw refused[0].error;
    return { duplicate: details?.duplicates?.includes(0) };
  }

  releaseResult(task: TaskName): void {
    if (!this.#exchange.signal.aborted) this.#client.releaseResult(task);
  }

  namePartition(mailbox: string, generatedId: string): string {
    return this.#client.namePartition(mailbox, generatedId);
  }

  async cancel({ id: taskId, mailbox = '' }: TaskRef): Promise<Cancellation> {
    const { outcome } = await this.#client.cancelTask(create(CancelTaskRequestSchema, { taskId, mailbox }));
    return cancellationOf(outcome);
  }

  async getTask(task: Parameters<BrokerClient['getTask']>[0]): Promise<TaskInfo | undefined> {
    const { id: taskId, mailbox = '', includeResult = false, includeHistory = false } = task;
    const request = create(GetTaskRequestSchema, { taskId, mailbox, includeResult, includeHistory });
    const { task: view, result, record } = (await unless(['not_found'], this.#client.getTask(request))) ?? {};
    return view && new TaskInfo(view, result, record, undefined, this.#downloader);
  }

  listTasks(query: TaskQuery): AsyncIterable<TaskInfo> {
    const client = this.#administrator();
    return listAllTasks(
      (request) => client.listTasks(create(ListTasksRequestSchema, request)),
      query,
      () => {},
    );
  }

  async *events(task: TaskName, { signal }: { readonly signal: AbortSignal }): AsyncGenerator<StreamEvent> {
    const request = create(ReadEventsRequestSchema, { mailbox: task.mailbox, taskId: task.id });
    for await (const { events, firstNumber } of this.#client.events(request, signal))
      for (const [index, stored] of events.entries()) {
        const event = streamEventOf(stored, firstNumber + index, this.#downloader);
        if (event) yield event;
      }
    if (signal.aborted) throw new HubError('cancelled', `reading the events of task ${task.id} was aborted`);
  }

  async *follow(task: TaskName, signal: AbortSignal): AsyncGenerator<TaskUpdate> {
    const pages = this.#client.follow(task, { signal, progress: true, waitsForRoom: true });
    for await (const { events, firstNumber, count, progress } of pages) {
      const last = events.at(-1);
      yield {
        last: last && streamEventOf(last, firstNumber + count - 1, this.#downloader),
        hasQuestion: events.some(
          ({ event }) => event.case === 'question' || event.case === 'subtaskQuestion',
        ),
        progress: progress && new TaskProgress(progress),
      };
    }
  }

  answer({ mailbox, id: taskId }: TaskName, answer: Payload, options: AnswerOptions): Promise<AnswerOutcome> {
    const { id: inputId = '', question: questionNumber = 0 } = options;
    const content = { value: encodeContent(answer, 'answer') };
    return this.#client.sendInput(
      create(SendInputRequestSchema, { mailbox, taskId, inputId, content, questionNumber }),
    );
  }

  async call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    const methods = new Map<DescMethod, (message: never) => Promise<Message>>([
      [Broker.method.getTask, (message) => this.#client.getTask(message)],
      [Registry.method.listCards, (message) => this.#client.registry.list(message)],
      [Admin.method.listAgents, (message) => this.#administrator().admin.listAgents(message)],
      [Admin.method.listMailboxes, (message) => this.#administrator().admin.listMailboxes(message)],
    ]);
    const handle = methods.get(method);
    if (!handle) throw new HubError('unimplemented', `MCP over HTTP does not call ${method.name}`);
    return (await handle(create(method.input, request) as never)) as MessageShape<O>;
  }

  /** Like the HTTP API, a public port lists neither agents nor tasks if there is a private one. */
  #administrator(): Client {
    if (this.#exchange.servesAdministration) return this.#client;
    throw new HubError(
      'not_found',
      'agents and tasks are listed only at http.privatePort, unless http.publicAdministration is set',
    );
  }
}
