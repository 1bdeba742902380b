import type { TaskAddress } from '../../core/task-name.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { identityOf } from '../task-tokens/task-identity.ts';
import type { Reader } from '../tasks/redaction.ts';
import type { Webhook } from './webhook-client.ts';

/** The mailbox, in the namespace of webhooks, that has one task for each {@link Subscription}. */
export const SUBSCRIPTIONS_MAILBOX = 'webhooks';

/** The header in which a task names the subscription that was published with it. */
export const SUBSCRIPTION_HEADER = 'agenthub-webhook';

/** A webhook for one task, its _target_. */
export interface Subscription {
  /** The id of the subscription's own task. Unguessable. */
  readonly id: string;
  readonly webhook: Webhook;
  /** The principal that has registered the webhook. */
  readonly owner: string;
  /** What the owner may see of the target's failures. Without it, the owner counts as an agent. */
  readonly reader?: Reader;
  readonly target: Target;
}

/** The task that a subscription reports on. Its names are not qualified. */
export interface Target extends TaskAddress {
  readonly namespace: string;
  readonly requester: string;
  /** Unknown if the subscription was stored before the task. The task then has {@link SUBSCRIPTION_HEADER}. */
  readonly acceptedAtMs?: number | undefined;
  /** How many events the task had when the webhook was registered. */
  readonly knownEvents: number;
  /** Whether the task had ended by then. Such a webhook is only listed, and never sends anything. */
  readonly hadEnded?: boolean;
}

/**
 * Whether a task is the target, rather than an earlier or a later task with the same id. `undefined` if too little of
 * the task is stored. The task must have been requested with its payload, its result and its history.
 */
export function isTarget(
  found: GetTaskResponse,
  { id, target }: Subscription,
  acceptedAtMs = target.acceptedAtMs,
): boolean | undefined {
  const identity = identityOf(found);
  if (!identity) return undefined;
  if (identity.requester !== target.requester) return false;
  if (acceptedAtMs !== undefined) return identity.acceptedAtMs === acceptedAtMs;
  return (found.task?.task ?? found.record?.task)?.headers[SUBSCRIPTION_HEADER] === id;
}
