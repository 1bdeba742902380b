import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import { checkAgentId, checkMailbox, replyMailbox } from '../../core/mailbox-name.ts';
import type { Respond, ServerCall } from '../../transport/grpc/call.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { Ranges } from '../../wire/native/client-frame.ts';
import { decode } from '../../wire/codec/decode.ts';
import { MAX_ID_BYTES } from '../../wire/native/task-scan.ts';
import { readResult, TaskMessageReader, taskMessageOf, taskProgressOf, taskResultOf } from './translate.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { EventBus } from '../../wire/gen/eventbus/eventbus_pb.ts';
import {
  SubscribeToTaskResultsRequestSchema,
  SubscribeToTasksRequestSchema,
} from '../../wire/gen/eventbus/eventbus_pb.ts';
import { statusOf } from '../../obs/internal-errors.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import type { Caller, AccessControl } from '../../auth/access-control.ts';
import { unary } from '../../auth/access-control.ts';
import type { FairQueue } from '../../std/fair-queue.ts';
import { noRoom, notReady } from '../../api/sessions/errors.ts';
import type { PrincipalQuotas } from '../../api/quotas/principal-quotas.ts';
import { SettleById, SUCCESS } from '../../api/tasks/settle-by-id.ts';
import type { Grant } from '../../api/sessions/subscription.ts';
import { Subscription } from '../../api/sessions/subscription.ts';
import type { NamespaceQuotas } from '../../api/quotas/namespace-quotas.ts';

/** The local names of the methods. All of them work on serialized messages. */
export const EVENT_BUS_METHODS = [
  'publishTask',
  'publishTaskResult',
  'publishTaskProgress',
  'subscribeToTasks',
  'subscribeToTaskResults',
  'subscribeToTaskProgress',
] as const;

type Stream = ServerCall<Buffer, Buffer>;

/** A stream of results, and the tasks that it wants. */
interface ResultStream {
  readonly subscriber: Subscription;
  readonly taskIds: ReadonlySet<string>;
  readonly namespace: string;
}

/** The event bus names of native fields. */
const FIELDS: Readonly<Record<string, string>> = {
  'task.id': 'task_id',
  'task.to': 'responder_agent_id',
  'task.type': 'task_type',
  'task.requester': 'requester_agent_id',
};

const MAX_FILTERS = 10_000;

/** The dependencies of an {@link EventBusService}. */
export interface EventBusOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly access: AccessControl;
  readonly tenants: NamespaceQuotas;
  readonly fair: FairQueue;
  readonly taskBytes: number;
  readonly maxSessions: number;
  /** The limits of each principal. */
  readonly principals: PrincipalQuotas;
}

/**
 * The service `eventbus.EventBus`. Its streams are listeners: each gets a copy of everything for its agent. Results and
 * progress name their task and executor instead of a lease, see {@link SettleById}.
 */
export class EventBusService {
  private readonly options: EventBusOptions;
  private readonly reader = new TaskMessageReader();
  private readonly ranges = new Ranges();
  private readonly resultStreams = new Set<ResultStream>();
  private readonly reports: SettleById;

  constructor(options: EventBusOptions) {
    const { broker, clock, taskBytes } = options;
    this.options = options;
    this.reports = new SettleById({
      broker,
      clock,
      taskBytes,
      resultForAll: (namespace, result) => this.resultForAll(namespace, result),
    });
  }

  /** The handlers. All of them work on serialized messages. */
  implementation(): Implementation<typeof EventBus, (typeof EVENT_BUS_METHODS)[number]> {
    const { access } = this.options;
    return {
      publishTask: (call, respond) => this.publishTask(call, respond),
      publishTaskResult: unary(access, (request: Buffer, caller) => this.reports.result(request, caller)),
      publishTaskProgress: unary(access, (request: Buffer, caller) => this.reports.progress(request, caller)),
      subscribeToTasks: (call) => this.subscribe(call, (caller) => this.subscribeToTasks(call, caller)),
      subscribeToTaskResults: (call) =>
        this.subscribe(call, (caller) => this.subscribeToResults(call, caller)),
      subscribeToTaskProgress: (call) =>
        this.subscribe(call, (caller) => this.subscribeToProgress(call, caller)),
    };
  }

  /** The hot path: no promises, no decoding. */
  private publishTask(call: ServerCall<Buffer, Buffer>, respond: Respond<Buffer>): void {
    this.options.access.admit(call, (refused, caller) => {
      if (refused) return respond(statusOf(refused));
      const { tenants, fair } = this.options;
      fair.run(tenants.of(caller.names), call.request.length, () => this.publishFor(caller, call, respond));
    });
  }

  private publishFor(caller: Caller, call: ServerCall<Buffer, Buffer>, respond: Respond<Buffer>): void {
    const { names } = caller;
    try {
      const task = this.reader.read(call.request);
      this.ranges.clear();
      this.ranges.add(0, task.length);
      const held = this.options.principals.hold(caller, task.length);
      const ticket = new BatchAck(1, ({ refused: [refused] }) => {
        held.release();
        if (refused) respond(statusOf(toEventBusError(names.error(refused.error))));
        else respond(null, SUCCESS);
      });
      this.options.tenants.of(names).intake.publish(task, this.ranges, {
        carried: call.metadata,
        origin: '',
        guard: caller.guard(caller.permissions),
        refusal: held.refusal,
        ticket,
        assigned: ignore,
        recipients: ignore,
      });
    } catch (error) {
      respond(statusOf(error));
    }
  }

  /** The task is unknown, so anybody who reads results may be waiting for this one. */
  private resultForAll(namespace: string, result: Buffer): void {
    const {
      bytes,
      message: { taskId },
    } = readResult(result);
    for (const { subscriber, taskIds, namespace: theirs } of this.resultStreams) {
      if (theirs !== namespace || !wants(taskIds, taskId)) continue;
      if (!subscriber.offer(bytes)) this.options.broker.metrics.copiesDropped.add();
    }
  }

  private subscribe(call: Stream, begin: (caller: Caller) => void): void {
    this.options.access.admit(call, (refused, caller) => {
      if (refused) call.fail(statusOf(refused));
      else if (!call.cancelled) this.subscribeFor(call, caller, () => begin(caller));
    });
  }

  private subscribeFor(call: Stream, { names }: Caller, begin: () => void): void {
    const { broker, maxSessions } = this.options;
    try {
      if (broker.phase !== 'ready') throw notReady(broker, 'subscribe');
      if (broker.sessions.size >= maxSessions) throw noRoom(broker, maxSessions, 'subscribe');
      begin();
      call.start();
    } catch (error) {
      call.fail(statusOf(names.error(toHubError(error))));
    }
  }

  private subscribeToTasks(call: Stream, caller: Caller): void {
    const { agentId: given, taskTypes } = decode(SubscribeToTasksRequestSchema, call.request);
    if (given === '') throw invalid('agent_id', 'cannot be empty');
    checkMailbox(given, 'agent_id');
    if (given === '*' || given.startsWith('dead:') || given.startsWith('reply:')) {
      throw invalid('agent_id', `must be an agent or type:…, not ${given}`);
    }
    const agentId = caller.names.qualify(given, 'agent_id');
    const types = filter('task_types', taskTypes);
    const wanted = { agent: agentId, types, taskIds: new Set<string>() };
    const needs = { verb: 'read', resource: agentId, field: 'agent_id' } as const;
    this.open(call, 'tasks', { caller, needs }, ignore).attach(agentId, wanted, taskMessageOf);
  }

  private subscribeToResults(call: Stream, caller: Caller): void {
    const { agent, taskIds } = this.requester(call, caller);
    const needs = { verb: 'be', resource: agent, field: 'requester_agent_id' } as const;
    const subscriber = this.open(call, 'results', { caller, needs }, () => this.resultStreams.delete(stream));
    const stream = { subscriber, taskIds, namespace: caller.names.namespace };
    this.resultStreams.add(stream);
    const mailbox = replyMailbox(agent);
    const wanted = { agent, types: new Set<string>(), taskIds };
    subscriber.attach(mailbox, wanted, taskResultOf);
  }

  private subscribeToProgress(call: Stream, caller: Caller): void {
    const { agent, taskIds } = this.requester(call, caller);
    const needs = { verb: 'be', resource: agent, field: 'requester_agent_id' } as const;
    const subscriber = this.open(call, 'progress', { caller, needs }, () => unlisten());
    const { names } = caller;
    const { broker } = this.options;
    const unlisten = broker.progress.listen(agent, (progress) => {
      if (!wants(taskIds, progress.taskId ?? '')) return;
      const theirs = names.isDefault ? progress : names.leaving(create(ProgressSchema, progress));
      if (!subscriber.offer(taskProgressOf(theirs))) broker.metrics.copiesDropped.add();
    });
  }

  private requester(call: Stream, { names }: Caller): { agent: string; taskIds: ReadonlySet<string> } {
    const { requesterAgentId, taskIds } = decode(SubscribeToTaskResultsRequestSchema, call.request);
    if (requesterAgentId === '') throw invalid('requester_agent_id', 'cannot be empty');
    checkAgentId(requesterAgentId, 'requester_agent_id');
    const agent = names.qualify(requesterAgentId, 'requester_agent_id');
    return { agent, taskIds: filter('task_ids', taskIds) };
  }

  private open(
    call: Stream,
    what: 'tasks' | 'results' | 'progress',
    leave: Grant,
    ended: () => void,
  ): Subscription {
    const { caller, needs } = leave;
    caller.require(needs, needs.field);
    const { broker, clock, random, logger, tenants, principals } = this.options;
    const tenant = tenants.of(caller.names);
    tenant.enter();
    if (what === 'tasks') tenant.host();
    principals.enter(caller);
    if (what === 'tasks') principals.host(caller);
    const id = random.token(8);
    const subscriber = new Subscription({
      id,
      client: `eventbus ${what}`,
      tenant,
      broker,
      call,
      clock,
      logger,
      works: what === 'tasks',
      leave,
      ended: () => {
        ended();
        broker.sessions.end(id);
      },
    });
    broker.sessions.connect(subscriber);
    return subscriber;
  }
}

function toEventBusError(error: HubError): HubError {
  const { code, message, field = '', cause } = error;
  const name = FIELDS[field];
  return name === undefined
    ? error
    : new HubError(code, message.replaceAll(field, name), { field: name, cause });
}

function filter(field: string, values: readonly string[]): ReadonlySet<string> {
  // The list must fit into a message to another broker.
  if (values.length > MAX_FILTERS || values.some((value) => Buffer.byteLength(value) > MAX_ID_BYTES))
    throw invalid(field, `must have at most ${MAX_FILTERS} entries of at most ${MAX_ID_BYTES} bytes`);
  return new Set(values);
}

function wants(taskIds: ReadonlySet<string>, id: string): boolean {
  return taskIds.size === 0 || taskIds.has(id);
}

function invalid(field: string, what: string): HubError {
  return new HubError('invalid', `${field} ${what}`, { field });
}

function ignore(): void {}
