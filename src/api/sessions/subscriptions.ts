import { newSessionId } from '../../broker/sessions/session-id.ts';
import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { checkAgentId, checkMailbox, replyMailbox } from '../../core/mailbox-name.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Quotas } from '../quotas/quotas.ts';
import { requireReady } from './readiness.ts';
import type { StreamSink, SubscriptionOptions, Translate } from './subscription.ts';
import { Subscription } from './subscription.ts';

const NO_FILTER: ReadonlySet<string> = new Set();

/** Opens the subscriptions of protocols without acknowledgements. */
export class Subscriptions {
  private readonly options: SubscriptionsOptions;
  private readonly resultSubscriptions = new Map<Subscription, ResultsRequest>();

  constructor(options: SubscriptionsOptions) {
    this.options = options;
  }

  /** Subscribes `sink` until it closes. @throws HubError `invalid`, `permission`, `exhausted` or `unavailable`. */
  open(request: SubscriptionRequest, caller: Caller, sink: StreamSink): void {
    requireReady(this.options.broker);
    checkAgent(request);
    const agent = caller.names.qualify(request.agent, request.agentField);
    const hostsAgent = request.kind === 'tasks';
    const action = { verb: hostsAgent ? 'work' : 'be', resource: agent } as const;
    const grant = { caller, action, field: request.agentField };
    const subscribe = (closed: () => void): Subscription =>
      this.register({ client: `${request.protocol} ${request.kind}`, grant, hostsAgent, sink, closed });
    switch (request.kind) {
      case 'tasks': {
        const filter = { agent, types: request.types, taskIds: NO_FILTER };
        return subscribe(() => {}).attach(agent, filter, request.translate);
      }
      case 'results': {
        const subscription = subscribe(() => this.resultSubscriptions.delete(subscription));
        this.resultSubscriptions.set(subscription, request);
        const filter = { agent, types: NO_FILTER, taskIds: request.taskIds };
        return subscription.attach(replyMailbox(agent), filter, request.translate);
      }
      case 'progress': {
        const subscription = subscribe(() => stopListening());
        const stopListening = this.options.broker.progress.listen(agent, (progress) => {
          if (!matches(request.taskIds, progress.taskId ?? '')) return;
          this.offer(
            subscription,
            request.translate(caller.names.unqualifyMessage(create(ProgressSchema, progress))),
          );
        });
      }
    }
  }

  /**
   * Offers the serialized `Result` of an unknown task to all result subscriptions of a namespace on this broker,
   * because any of them may belong to the requester.
   */
  broadcastResult(namespace: string, taskId: string, result: Buffer): void {
    for (const [subscription, { taskIds, translate }] of this.resultSubscriptions) {
      if (subscription.namespace === namespace && matches(taskIds, taskId))
        this.offer(subscription, translate(result, 0, result.length, this.options.clock.now()));
    }
  }

  private offer(subscription: Subscription, message: Buffer): void {
    if (!subscription.offer(message)) this.options.broker.metrics.copiesDropped.add();
  }

  /** Checks the grant and the quotas, and connects a subscription that receives nothing yet. Throws like {@link open}. */
  register({ closed, ...options }: NewSubscription): Subscription {
    const { broker, clock, random, logger, quotas } = this.options;
    const { caller, action, field } = options.grant;
    caller.require(action, field);
    quotas.addSession(caller, false);
    if (options.hostsAgent) quotas.addAgent(caller);
    const id = newSessionId(random.token(8), 'pinned');
    const subscription = new Subscription({
      ...options,
      id,
      namespaceQuota: quotas.namespaceOf(caller),
      broker,
      clock,
      logger,
      closed: () => {
        closed();
        broker.sessions.end(id);
      },
    });
    broker.sessions.connect(subscription);
    return subscription;
  }
}

/** The dependencies of {@link Subscriptions}. */
export interface SubscriptionsOptions {
  readonly broker: Broker;
  readonly quotas: Quotas;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

type NewSubscription = Pick<SubscriptionOptions, 'client' | 'grant' | 'hostsAgent' | 'sink' | 'closed'>;

/** What a subscription receives, and how each message is translated for its protocol. An empty filter matches all. */
export type SubscriptionRequest = TasksRequest | ResultsRequest | ProgressRequest;

interface CommonRequest {
  /** The name of the protocol, as shown in the list of agents. */
  readonly protocol: string;
  /** For tasks, the addressed agent or capability; for results and progress, the requester. */
  readonly agent: string;
  /** The protocol's name for `agent`, for error messages. */
  readonly agentField: string;
}

interface TasksRequest extends CommonRequest {
  readonly kind: 'tasks';
  readonly types: ReadonlySet<string>;
  readonly translate: Translate;
}

interface ResultsRequest extends CommonRequest {
  readonly kind: 'results';
  readonly taskIds: ReadonlySet<string>;
  readonly translate: Translate;
}

interface ProgressRequest extends CommonRequest {
  readonly kind: 'progress';
  readonly taskIds: ReadonlySet<string>;
  readonly translate: (progress: Progress) => Buffer;
}

function checkAgent({ kind, agent, agentField: field }: SubscriptionRequest): void {
  if (kind !== 'tasks') return checkAgentId(agent, field);
  checkMailbox(agent, field);
  if (agent === '*' || agent.startsWith('dead:') || agent.startsWith('reply:'))
    throw new HubError('invalid', `${field} must be an agent or type:…, not ${agent}`, { field });
}

function matches(taskIds: ReadonlySet<string>, id: string): boolean {
  return taskIds.size === 0 || taskIds.has(id);
}
