import { createHash } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { deadMailbox } from '../../core/mailbox-name.ts';
import { nameOfNamespace } from '../../core/namespace.ts';
import { PurgeMailboxRequestSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  CancelTaskRequestSchema,
  ListTasksRequestSchema,
  TaskState,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Durability } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { derivedFrom } from '../../wire/native/tasks/task-lineage.ts';
import type { Client } from '../client.ts';
import type { Seal } from './seal.ts';
import type { SubscriptionQuota } from './subscription-quota.ts';
import type { Subscription, Target } from './subscription.ts';
import { SUBSCRIPTIONS_MAILBOX } from './subscription.ts';

/** Keeps subscriptions as tasks, which gives them durability, leases, delays and dead letters. */
export class SubscriptionStore {
  readonly #client: Client;
  readonly #seal: Seal;
  readonly #quota: SubscriptionQuota;

  /** @param client an administrator in the namespace of webhooks */
  constructor(client: Client, seal: Seal, quota: SubscriptionQuota) {
    this.#client = client;
    this.#seal = seal;
    this.#quota = quota;
  }

  /**
   * Resolves when the subscription is durable. Rejects with `exhausted` if its namespace has too many.
   *
   * @param source the target, if it is stored. An erasure then finds the subscription after the target is gone.
   */
  async add(subscription: Subscription, source: Task | undefined, durability?: Durability): Promise<void> {
    const { id, webhook, target } = subscription;
    const isListed = webhook.name !== undefined;
    await this.#quota.reserve(typeOf(target));
    const task = create(TaskSchema, {
      id,
      to: SUBSCRIPTIONS_MAILBOX,
      type: typeOf(target),
      requester: isListed ? listKeyOf(target) : '',
      // The backlog of one namespace must not delay the webhooks of the others.
      fairnessKey: nameOfNamespace(target.namespace),
      noReply: true,
      // Only the loss of a broker counts here. The follower counts failed requests itself.
      maxAttempts: 255,
      backoffMs: 100,
      // Overrides `delivery.maxRunMs`.
      maxRunMs: 2 ** 31 - 1,
      // For operators. The path and the query of the URL may be secret.
      headers: { mailbox: target.mailbox, task: target.taskId, receiver: new URL(webhook.url).origin },
      contentType: 'application/jose',
      payload: await this.#seal.close(subscription),
    });
    // The check waits until the owner has read the task, so that a list at any broker includes it.
    await this.#client.publishTask(source ? derivedFrom(task, source) : task, {
      checkDuplicate: isListed,
      hasGeneratedId: true,
      ...(durability ? { durability } : {}),
    });
  }

  /** Returns the named subscriptions for all tasks with this id, dead letters included, oldest first. */
  async list(target: TargetName): Promise<ListedSubscription[]> {
    const { tasks } = await this.#client.listTasks(
      create(ListTasksRequestSchema, {
        mailbox: SUBSCRIPTIONS_MAILBOX,
        type: typeOf(target),
        requester: listKeyOf(target),
        includeTask: true,
        pageSize: 1000,
      }),
    );
    const opened = await Promise.all(
      tasks.map(async ({ task, state }) => {
        const subscription = await this.#seal.open(task!);
        return subscription && { ...subscription, isDead: state === TaskState.DEAD };
      }),
    );
    return opened.filter((subscription) => subscription !== undefined);
  }

  /** Ends a subscription, or deletes its dead letter. */
  async remove({ id }: Subscription, reason: string): Promise<void> {
    const mailbox = SUBSCRIPTIONS_MAILBOX;
    const { outcome } = await this.#client.cancelTask(
      create(CancelTaskRequestSchema, { mailbox, taskId: id, reason }),
    );
    if (outcome !== CancelOutcome.TOO_LATE) return;
    await this.#client.admin.purgeMailbox(
      create(PurgeMailboxRequestSchema, { mailbox: deadMailbox(mailbox), taskIds: [id] }),
    );
  }
}

/** A stored subscription, and whether it is a dead letter. */
export type ListedSubscription = Subscription & { readonly isDead: boolean };

type TargetName = Pick<Target, 'namespace' | 'mailbox' | 'taskId'>;

function typeOf(target: TargetName): string {
  return `webhook:${nameOfNamespace(target.namespace)}`;
}

/** Stored as the requester, by which tasks can be listed. */
function listKeyOf({ mailbox, taskId }: TargetName): string {
  return createHash('sha256').update(`${mailbox}\n${taskId}`).digest('hex').slice(0, 32);
}
