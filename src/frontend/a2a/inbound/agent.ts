import type * as a2a from '@a2a-js/sdk';
import { TaskState } from '@a2a-js/sdk';
import { TaskNotCancelableError, UnsupportedOperationError } from '@a2a-js/sdk/errors';
import type { A2ARequestHandler, ServerCallContext } from '@a2a-js/sdk/server';
import { create } from '@bufbuild/protobuf';
import { HubError, retryable } from '../../../std/errors.ts';
import { CancelTaskRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { AgentInterfaces } from '../../../wire/a2a/agent-card.ts';
import { agentCardOf } from '../../../wire/a2a/agent-card.ts';
import { isTerminal } from '../../../wire/a2a/messages.ts';
import type { TaskFold } from '../../../wire/a2a/task-fold.ts';
import { checkHistoryLength, checkTaskId } from './checks.ts';
import { listTasks } from './list.ts';
import { PushConfigs } from './push.ts';
import type { SenderOptions } from './sender.ts';
import { cardOf, MessageSender } from './sender.ts';
import type { TaskReaderOptions } from './task-reader.ts';
import { TaskReader } from './task-reader.ts';

/** A mailbox as an A2A agent, for one request. It keeps no state, so any broker can serve the next request. */
export class MailboxAgent implements A2ARequestHandler {
  readonly #options: MailboxAgentOptions;
  readonly #reader: TaskReader;
  readonly #push: PushConfigs;
  readonly #sender: MessageSender;

  constructor(options: MailboxAgentOptions) {
    this.#options = options;
    this.#reader = new TaskReader(options);
    this.#push = new PushConfigs(options.client, options.mailbox);
    this.#sender = new MessageSender(options, this.#reader, this.#push);
  }

  async getAgentCard(): Promise<a2a.AgentCard> {
    const { mailbox, interfaces } = this.#options;
    return agentCardOf(mailbox, await cardOf(this.#options), interfaces, this.#push.isEnabled);
  }

  getAuthenticatedExtendedAgentCard(): Promise<a2a.AgentCard> {
    return Promise.reject(new UnsupportedOperationError('this agent has no extended card'));
  }

  async sendMessage(
    request: a2a.SendMessageRequest,
    context: ServerCallContext,
  ): Promise<a2a.Message | a2a.Task> {
    const { historyLength, returnImmediately = false } = request.configuration ?? {};
    const task = await this.#sender.send(request, context);
    try {
      if (!returnImmediately && !task.isSettled) await this.#reader.waitUntilSettled(task);
    } catch (error) {
      // The message is durable. After an error the caller would send it again, but with the task it can subscribe.
      if (!retryable(error)) throw error;
    }
    if (isTerminal(task.state)) this.#reader.delivered();
    return task.bareMessage ?? task.snapshot(historyLength);
  }

  async *sendMessageStream(request: a2a.SendMessageRequest, context: ServerCallContext): Updates {
    const task = await this.#sender.send(request, context);
    yield task.asResponse(request.configuration?.historyLength);
    if (!task.isSettled) yield* this.#reader.follow(task);
    if (isTerminal(task.state)) this.#reader.delivered();
  }

  async *resubscribe({ id }: a2a.SubscribeToTaskRequest): Updates {
    const task = await this.#load(id, 'id');
    if (isTerminal(task.state))
      throw new UnsupportedOperationError(`the task ${id} has ended; get it instead`);
    yield task.asResponse();
    yield* this.#reader.follow(task);
    if (isTerminal(task.state)) this.#reader.delivered();
  }

  async getTask({ id, historyLength }: a2a.GetTaskRequest): Promise<a2a.Task> {
    checkHistoryLength(historyLength, 'historyLength');
    const task = await this.#load(id, 'id');
    this.#reader.delivered();
    return task.snapshot(historyLength);
  }

  listTasks(request: a2a.ListTasksRequest): Promise<a2a.ListTasksResponse> {
    return listTasks(request, this.#options);
  }

  async cancelTask({ id }: a2a.CancelTaskRequest): Promise<a2a.Task> {
    const { client, mailbox } = this.#options;
    const task = await this.#load(id, 'id');
    if (!isTerminal(task.state)) {
      await client.cancelTask(create(CancelTaskRequestSchema, { mailbox, taskId: id }));
      await this.#reader.catchUp(task);
    }
    if (task.state === TaskState.TASK_STATE_CANCELED) return task.snapshot();
    if (isTerminal(task.state)) throw new TaskNotCancelableError(`the task ${id} has ended`);
    throw new HubError('unavailable', `the task ${id} is moving to another broker; try again`, {
      retryAfterMs: 500,
    });
  }

  async createTaskPushNotificationConfig(
    config: a2a.TaskPushNotificationConfig,
    context: ServerCallContext,
  ): Promise<a2a.TaskPushNotificationConfig> {
    return (await this.#pushOf(config)).create(config, context);
  }

  async getTaskPushNotificationConfig(
    request: a2a.GetTaskPushNotificationConfigRequest,
  ): Promise<a2a.TaskPushNotificationConfig> {
    return (await this.#pushOf(request)).get(request);
  }

  async listTaskPushNotificationConfigs(
    request: a2a.ListTaskPushNotificationConfigsRequest,
  ): Promise<a2a.ListTaskPushNotificationConfigsResponse> {
    return (await this.#pushOf(request)).list(request);
  }

  async deleteTaskPushNotificationConfig(
    request: a2a.DeleteTaskPushNotificationConfigRequest,
  ): Promise<void> {
    return (await this.#pushOf(request)).delete(request);
  }

  #load(id: string, field: string): Promise<TaskFold> {
    checkTaskId(id, field);
    return this.#reader.load(id);
  }

  /** While push is off, its methods say so for any task. */
  async #pushOf({ taskId }: { readonly taskId: string }): Promise<PushConfigs> {
    if (this.#push.isEnabled) await this.#load(taskId, 'taskId');
    return this.#push;
  }
}

/** The call that a {@link MailboxAgent} serves, and its dependencies. */
export interface MailboxAgentOptions extends SenderOptions, Omit<TaskReaderOptions, 'client'> {
  readonly interfaces: AgentInterfaces;
}

type Updates = AsyncGenerator<a2a.StreamResponse, void, undefined>;
