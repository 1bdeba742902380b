import { createHash } from 'node:crypto';
import type {
  DeleteTaskPushNotificationConfigRequest,
  GetTaskPushNotificationConfigRequest,
  ListTaskPushNotificationConfigsRequest,
  ListTaskPushNotificationConfigsResponse,
  TaskPushNotificationConfig,
} from '@a2a-js/sdk';
import { PushNotificationNotSupportedError, TaskNotFoundError } from '@a2a-js/sdk/errors';
import type { ServerCallContext } from '@a2a-js/sdk/server';
import type { Client } from '../../../api/client.ts';
import type { PublishedTask } from '../../../api/tasks/publish-task.ts';
import type { NamedWebhook, WebhookClient, WebhookView } from '../../../api/webhooks/webhook-client.ts';
import { invalid } from '../../../std/errors.ts';
import type { Task } from '../../../wire/gen/agenthub/v1/task_pb.ts';

/**
 * The push configurations of a mailbox's tasks, which are webhooks. No response includes a token or credentials. While
 * webhooks are off, each method rejects with PushNotificationNotSupportedError.
 */
export class PushConfigs {
  readonly #client: Client;
  readonly #mailbox: string;

  constructor(client: Client, mailbox: string) {
    this.#client = client;
    this.#mailbox = mailbox;
  }

  /** Whether the broker sends push notifications. */
  get isEnabled(): boolean {
    return this.#client.webhooks.isEnabled;
  }

  /** Publishes a new task together with its configuration. Rejects without publishing if that is not accepted. */
  async publishWith(
    task: Task,
    config: TaskPushNotificationConfig,
    context: Versioned,
  ): Promise<PublishedTask> {
    return this.#webhooks.publish(task, webhookOf({ ...config, taskId: task.id }, context), {
      hasGeneratedId: true,
    });
  }

  /** Adds a configuration to a task, in place of any with the same id. */
  async create(config: TaskPushNotificationConfig, context: Versioned): Promise<TaskPushNotificationConfig> {
    const { taskId, url, authentication } = config;
    const webhooks = this.#webhooks;
    const webhook = webhookOf(config, context);
    await webhooks.register({ mailbox: this.#mailbox, taskId }, webhook);
    return configOf(config, { name: webhook.name, url, scheme: authentication?.scheme });
  }

  /** Returns one configuration. A 0.3 client may name none, and then gets the default or the first one. */
  async get(request: GetTaskPushNotificationConfigRequest): Promise<TaskPushNotificationConfig> {
    const { taskId, id } = request;
    const views = await this.#webhooks.list({ mailbox: this.#mailbox, taskId });
    const view = views.find(({ name }) => name === (id || taskId)) ?? (id === '' ? views[0] : undefined);
    if (!view) throw new TaskNotFoundError(`the task ${taskId} has no push configuration ${id}`.trimEnd());
    return configOf(request, view);
  }

  /** Returns one page of the configurations of a task, sorted by id. */
  async list(
    request: ListTaskPushNotificationConfigsRequest,
  ): Promise<ListTaskPushNotificationConfigsResponse> {
    const { taskId, pageSize, pageToken } = request;
    const views = await this.#webhooks.list({ mailbox: this.#mailbox, taskId });
    const rest = views.filter(({ name }) => name > pageToken);
    const page = pageSize > 0 ? rest.slice(0, pageSize) : rest;
    return {
      configs: page.map((view) => configOf(request, view)),
      nextPageToken: page.length < rest.length ? page.at(-1)!.name : '',
    };
  }

  /** Deletes a configuration, if it exists. */
  async delete({ taskId, id }: DeleteTaskPushNotificationConfigRequest): Promise<void> {
    await this.#webhooks.delete({ mailbox: this.#mailbox, taskId }, id);
  }

  get #webhooks(): WebhookClient {
    if (this.isEnabled) return this.#client.webhooks;
    throw new PushNotificationNotSupportedError(
      'push notifications are off; an operator can allow receivers in webhooks.allow',
    );
  }
}

type Versioned = Pick<ServerCallContext, 'requestedVersion'>;

/** A token of RFC 9110. */
const SCHEME = /^[\w!#$%&'*+.^`|~-]+$/;

function webhookOf(config: TaskPushNotificationConfig, { requestedVersion }: Versioned): NamedWebhook {
  const { id, taskId, url, token, authentication } = config;
  const isLegacy = !requestedVersion.startsWith('1.');
  const headers: Record<string, string> = token ? { 'x-a2a-notification-token': token } : {};
  if (authentication?.credentials) {
    if (!SCHEME.test(authentication.scheme))
      throw invalid('authentication.scheme', 'must name an HTTP authentication scheme, such as Bearer');
    headers['authorization'] = `${authentication.scheme} ${authentication.credentials}`;
  }
  // Clients send their configuration with every message. In 0.3, a task has only one without an id.
  const name = id || (isLegacy ? taskId : createHash('sha256').update(url).digest('hex').slice(0, 32));
  return { name, url, headers, format: isLegacy ? 'a2a-0.3' : 'a2a-1.0' };
}

function configOf(
  { tenant, taskId }: { readonly tenant: string; readonly taskId: string },
  { name: id, url, scheme }: WebhookView,
): TaskPushNotificationConfig {
  const authentication = scheme ? { scheme, credentials: '' } : undefined;
  return { tenant, taskId, id, url, token: '', authentication };
}
