import type { TaskAddress } from '../../core/task-name.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { PublishedTask, PublishTaskOptions } from '../tasks/publish-task.ts';
import type { FormatName } from './format.ts';

/**
 * The webhooks of tasks, as one caller may use them. Each method needs permission to read the output of the task, and
 * rejects with `precondition` while webhooks are off. A caller sees the webhooks that it has registered, and all
 * webhooks of a task that it may cancel.
 */
export interface WebhookClient {
  /** Whether the configuration allows any receiver. */
  readonly isEnabled: boolean;
  /**
   * Publishes a task with a webhook, and resolves when both are durable. If the id is in use, neither is stored.
   * Rejects with `invalid` if the receiver is not allowed, and with the refusal of the task.
   */
  publish(
    task: Task,
    webhook: Webhook,
    options?: Pick<PublishTaskOptions, 'durability' | 'hasGeneratedId'>,
  ): Promise<PublishedTask>;
  /**
   * Adds a webhook to an existing task, in place of any with the same name. An equal webhook continues instead, unless it
   * is a dead letter. For an ended task it sends nothing.
   */
  register(task: TaskAddress, webhook: NamedWebhook): Promise<void>;
  /** Returns the named webhooks of a task, sorted by name. */
  list(task: TaskAddress): Promise<WebhookView[]>;
  /** Deletes the webhook with this name, if there is one. */
  delete(task: TaskAddress, name: string): Promise<void>;
}

/** Where and how to report a task. */
export interface Webhook {
  readonly url: string;
  readonly format: FormatName;
  /** Headers with the receiver's credentials. They are stored encrypted, and never returned. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Only a named webhook can be listed and deleted. It stays listed for a while after its last notification. */
  readonly name?: string;
}

/** A webhook that can be listed and deleted. */
export type NamedWebhook = Webhook & { readonly name: string };

/** What a list shows of a webhook. */
export interface WebhookView {
  readonly name: string;
  readonly url: string;
  /** The scheme of its `authorization` header, if it has one. */
  readonly scheme: string | undefined;
}
