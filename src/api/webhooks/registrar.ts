import { isDeepStrictEqual } from 'node:util';
import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { checkTaskId } from '../../broker/tasks/views.ts';
import { checkMailbox, checkName } from '../../core/mailbox-name.ts';
import type { TaskAddress } from '../../core/task-name.ts';
import type { Random } from '../../std/clock.ts';
import { HubError, invalid, limitReached, toHubError } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, ReadEventsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { withLineage } from '../../wire/native/tasks/task-lineage.ts';
import type { Client } from '../client.ts';
import type { TaskIdentity } from '../task-tokens/task-identity.ts';
import { identityOf, notIdentifiable } from '../task-tokens/task-identity.ts';
import { mayReadOutput, refuseOutput } from '../tasks/output-access.ts';
import { readerOf } from '../tasks/redaction.ts';
import type { PublishedTask, PublishTaskOptions } from '../tasks/publish-task.ts';
import type { AllowList } from './allow-list.ts';
import { urlProblem } from './allow-list.ts';
import type { ListedSubscription, SubscriptionStore } from './subscription-store.ts';
import type { Subscription, Target } from './subscription.ts';
import { isTarget, SUBSCRIPTION_HEADER } from './subscription.ts';
import type { NamedWebhook, Webhook, WebhookClient, WebhookView } from './webhook-client.ts';

/** Registers, lists and deletes webhooks for one caller. */
export class Registrar implements WebhookClient {
  readonly #services: RegistrarServices | undefined;
  readonly #caller: Caller;
  readonly #client: Client;

  /** @param services `undefined` while webhooks are off */
  constructor(services: RegistrarServices | undefined, caller: Caller, client: Client) {
    this.#services = services;
    this.#caller = caller;
    this.#client = client;
  }

  get isEnabled(): boolean {
    return this.#services !== undefined;
  }

  /**
   * The subscription is stored first, so that no task lacks its webhook. The task names the subscription in a header, so
   * a subscription whose task was refused or was a duplicate never reports anything, even if this broker dies.
   */
  async publish(
    task: Task,
    webhook: Webhook,
    options: Pick<PublishTaskOptions, 'durability' | 'hasGeneratedId'> = {},
  ): Promise<PublishedTask> {
    const { store, random } = this.#enabled();
    const name = {
      mailbox: task.to,
      taskId: task.id || this.#client.namePartition(task.to, random.token(12)),
    };
    this.#authorizePublish(task, name);
    const subscription = this.#subscriptionOf(webhook, {
      ...name,
      requester: task.requester,
      knownEvents: 0,
    });
    try {
      await store.add(
        subscription,
        await this.#withAncestors({ ...task, id: name.taskId }),
        options.durability,
      );
    } catch (error) {
      // As without a webhook, a retry is acknowledged although a limit has been reached since.
      if (task.id !== '' && (await this.#isInUse(name)))
        return this.#client.publishTask(task, { ...options, checkDuplicate: true });
      throw error;
    }
    const discard = (): Promise<void> =>
      store.remove(subscription, 'its task was not published').catch(() => {});
    const headers = { ...task.headers, [SUBSCRIPTION_HEADER]: subscription.id };
    const published = await this.#client
      .publishTask(
        { ...task, id: name.taskId, headers },
        { hasGeneratedId: task.id === '', ...options, checkDuplicate: task.id !== '' },
      )
      .catch(async (error: unknown) => {
        if (DEFINITE_REFUSALS.has(toHubError(error).code)) await discard();
        throw error;
      });
    if (published.isDuplicate) await discard();
    return published;
  }

  async register(task: TaskAddress, webhook: NamedWebhook): Promise<void> {
    const { store, maxPerTask } = this.#enabled();
    const found = await this.#find(task);
    let [hadEnded, knownEvents] = [false, 0];
    for await (const page of this.#client.storedEvents(create(ReadEventsRequestSchema, task)))
      [hadEnded, knownEvents] = [page.isLast, page.firstNumber + page.count - 1];
    const subscription = this.#subscriptionOf(webhook, {
      ...task,
      ...found.identity,
      hadEnded,
      knownEvents,
    });
    const isReplaced = (other: Subscription): boolean =>
      other.webhook.name === webhook.name && this.#maySee(other);
    const hasRoom = (earlier: readonly Subscription[]): boolean =>
      earlier.filter((other) => !isReplaced(other)).length < maxPerTask;
    const existing = await this.#subscriptions(found);
    // A replacement would drop the notifications that are not sent yet, and report the current state again.
    const current = existing.findLast(isReplaced);
    if (current && !current.isDead && isDeepStrictEqual(current.webhook, webhook)) return;
    if (!hasRoom(existing)) throw tooMany(maxPerTask);
    await store.add(subscription, found.response.task?.task ?? found.response.record?.task);
    // Concurrent registrations have all passed the check above. The order in the mailbox decides between them.
    const all = await this.#subscriptions(found);
    const position = all.findIndex(({ id }) => id === subscription.id);
    const earlier = all.slice(0, Math.max(0, position));
    if (!hasRoom(earlier)) {
      await store.remove(subscription, 'its task has too many webhooks');
      throw tooMany(maxPerTask);
    }
    await Promise.all(earlier.filter(isReplaced).map((other) => store.remove(other, 'replaced')));
  }

  async list(task: TaskAddress): Promise<WebhookView[]> {
    const visible = (await this.#subscriptions(await this.#find(task))).filter((one) => this.#maySee(one));
    // During a replacement, two subscriptions have the name.
    const latest = new Map(visible.map(({ webhook }) => [webhook.name!, webhook]));
    return [...latest]
      .map(([name, { url, headers }]) => ({ name, url, scheme: headers?.['authorization']?.split(' ')[0] }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async delete(task: TaskAddress, name: string): Promise<void> {
    const { store } = this.#enabled();
    const all = await this.#subscriptions(await this.#find(task));
    const named = all.filter((one) => one.webhook.name === name && this.#maySee(one));
    await Promise.all(named.map((one) => store.remove(one, 'deleted')));
  }

  #enabled(): RegistrarServices {
    if (!this.#services)
      throw new HubError(
        'precondition',
        'webhooks are off; an operator can allow receivers in webhooks.allow',
      );
    return this.#services;
  }

  /** Keeps a caller that may not publish the task from storing a subscription. */
  #authorizePublish({ type, requester }: Task, { mailbox, taskId }: TaskAddress): void {
    const { names } = this.#caller;
    checkMailbox(mailbox, 'task.to');
    checkTaskId(taskId);
    const resource = names.qualify(mailbox, 'task.to');
    this.#caller.require(
      { verb: 'publish', resource, type, requester: names.qualify(requester, 'task.requester') },
      'task.to',
    );
    this.#client.requireOutputAccess(mailbox, requester);
  }

  /** A sub-task gets its lineage when it is published, which is too late for its subscription. */
  async #withAncestors(task: Task): Promise<Task> {
    if (!task.parent) return task;
    checkMailbox(task.parent.mailbox, 'task.parent.mailbox');
    const mailbox = this.#caller.names.qualify(task.parent.mailbox, 'task.parent.mailbox');
    this.#caller.require({ verb: 'work', resource: mailbox }, 'task.parent');
    const inherited = await this.#enabled().broker.childCreator.inheritanceOf({
      mailbox,
      id: task.parent.id,
    });
    return inherited?.lineage ? withLineage(task, inherited.lineage) : task;
  }

  #subscriptionOf(webhook: Webhook, target: Omit<Target, 'namespace'>): Subscription {
    const { allowList, random } = this.#enabled();
    const { principal, names } = this.#caller;
    const refusal = target.hadEnded ? urlProblem(webhook.url) : allowList.refusal(webhook.url);
    if (refusal !== undefined) throw invalid('webhook.url', refusal);
    checkFields(webhook);
    return {
      id: random.token(16),
      webhook,
      owner: principal.name,
      reader: readerOf(
        this.#caller.currentPermissions(),
        names.qualify(target.mailbox, 'mailbox'),
        target.requester,
      ),
      target: { ...target, namespace: names.namespace },
    };
  }

  #isInUse(task: TaskAddress): Promise<boolean> {
    return this.#client.getTask(create(GetTaskRequestSchema, task)).then(
      () => true,
      () => false,
    );
  }

  /** Finds a task whose output the caller may read. */
  async #find(name: TaskAddress): Promise<FoundTask> {
    this.#enabled();
    const { names } = this.#caller;
    const response = await this.#client.getTask(
      create(GetTaskRequestSchema, { ...name, includeTask: true, includeResult: true, includeHistory: true }),
    );
    const identity = identityOf(response);
    if (!identity) throw notIdentifiable(name);
    const mailbox = names.qualify(name.mailbox, 'mailbox');
    const requester = names.qualify(identity.requester, 'requester');
    if (!mayReadOutput(this.#caller.currentPermissions(), mailbox, requester))
      refuseOutput(this.#caller, mailbox, requester);
    return { name, response, identity };
  }

  /** The named subscriptions of a task, oldest first. */
  async #subscriptions({ name, response }: FoundTask): Promise<ListedSubscription[]> {
    const all = await this.#enabled().store.list({ ...name, namespace: this.#caller.names.namespace });
    return all.filter((subscription) => isTarget(response, subscription));
  }

  #maySee({ owner, target: { mailbox, requester } }: Subscription): boolean {
    const { principal, names } = this.#caller;
    const permissions = this.#caller.currentPermissions();
    return (
      owner === principal.name ||
      (requester !== '' &&
        permissions.may({ verb: 'be', resource: names.qualify(requester, 'requester') })) ||
      permissions.may({ verb: 'manage', resource: names.qualify(mailbox, 'mailbox') })
    );
  }
}

/** What the registrars of a broker share. */
export interface RegistrarServices {
  readonly broker: Pick<Broker, 'childCreator'>;
  readonly store: SubscriptionStore;
  readonly allowList: AllowList;
  readonly maxPerTask: number;
  readonly random: Random;
}

interface FoundTask {
  readonly name: TaskAddress;
  readonly response: GetTaskResponse;
  readonly identity: TaskIdentity;
}

/** After any other error, the task may be in the log. */
const DEFINITE_REFUSALS: ReadonlySet<string> = new Set([
  'invalid',
  'permission',
  'precondition',
  'conflict',
  'exhausted',
]);

const HEADER_VALUE = /^[\x20-\x7e]{1,4096}$/;

function checkFields({ name, headers = {} }: Webhook): void {
  if (name !== undefined) checkName(name, 'webhook.id');
  for (const [header, value] of Object.entries(headers)) {
    if (!HEADER_VALUE.test(value))
      throw invalid('webhook', `the header ${header} must have 1 to 4096 printable ASCII characters`);
  }
}

function tooMany(maxPerTask: number): HubError {
  return limitReached('webhooks.maxPerTask', `a task has at most ${maxPerTask} webhooks; delete one`);
}
