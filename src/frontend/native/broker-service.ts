import { create, toBinary } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import { unserved } from '../../broker/rpc/unavailable.ts';
import type { CallMetadata } from '../../broker/ingress/ingress.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import { checkQualified } from '../../core/namespace.ts';
import type { ServerCall } from '../../transport/grpc/call.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { addIndexes, Ranges } from '../../wire/native/client-frame.ts';
import type {
  CancelTaskRequest,
  CancelTaskResponse,
  DescribeClusterResponse,
  GetTaskRequest,
  GetTaskResponse,
  LocateResponse,
  MailboxPart,
  Broker as BrokerDescriptor,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  CancelTaskResponseSchema,
  DescribeClusterResponseSchema,
  LocateResponseSchema,
  MailboxPartSchema,
  PublishResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { refusalOf, statusOf } from '../../obs/internal-errors.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import type { Caller, AccessControl } from '../../auth/access-control.ts';
import { promised, unary } from '../../auth/access-control.ts';
import type { FairQueue } from '../../std/fair-queue.ts';
import { MemberViews } from '../../api/admin/members.ts';
import type { PrincipalQuotas } from '../../api/quotas/principal-quotas.ts';
import { PublishReport } from '../../api/tasks/publish-report.ts';
import { durabilityOf, durabilityRefusal } from '../../api/tasks/durability.ts';
import type { Connection, SessionAcceptor } from '../../api/sessions/acceptor.ts';
import type { BrokerFacts } from '../../api/admin/status.ts';
import type { TaskLookup } from '../../api/tasks/lookup.ts';
import { TaskList } from '../../api/tasks/list.ts';
import { TaskWatch } from '../../api/tasks/watch.ts';
import type { NamespaceQuotas } from '../../api/quotas/namespace-quotas.ts';

/** Sessions that publish are not read while more bytes than this wait for the log. */
export const CONGESTED_BYTES = 32 * 1024 * 1024;
const CONGESTION_CHECK_MS = 5;

/** The dependencies of a {@link BrokerService}. */
export interface NativeOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly access: AccessControl;
  readonly sessions: SessionAcceptor;
  /** The limits of each principal. */
  readonly principals: PrincipalQuotas;
  readonly finder: TaskLookup;
  readonly tenants: NamespaceQuotas;
  readonly fair: FairQueue;
  /** Where the log is kept: `memory`, `file` or `jetstream`. */
  readonly log: string;
  /** Describes this broker for `DescribeCluster`. */
  readonly describe: () => BrokerFacts;
}

/** The service `agenthub.v1.Broker`. */
export class BrokerService {
  private readonly options: NativeOptions;
  private readonly tasks: TaskList;
  private readonly watch: TaskWatch;
  private readonly members: MemberViews;
  /** Streams that are not read now, with their connections. */
  private readonly paused = new Map<ServerCall<Buffer, Buffer>, Connection>();
  private checking: Timer | undefined;

  constructor(options: NativeOptions) {
    const { broker, clock, describe } = options;
    this.options = options;
    this.tasks = new TaskList(broker, clock);
    this.watch = new TaskWatch(broker);
    this.members = new MemberViews(broker, describe);
  }

  /** The handlers. `connect` and `publish` work on serialized messages. */
  implementation(): Implementation<typeof BrokerDescriptor, 'connect' | 'publish'> {
    const { access } = this.options;
    return {
      connect: (call) => this.connect(call),
      publish: unary(access, (request: Buffer, caller, { metadata }) =>
        this.publish(request, caller, metadata),
      ),
      getTask: unary(access, (request, caller) => this.get(request, caller)),
      cancelTask: unary(access, (request, caller) => this.cancel(request, caller)),
      listTasks: unary(access, (request, caller) =>
        promised((done) => this.tasks.list(request, caller, done)),
      ),
      watchTasks: unary(access, (request, caller) => this.watch.read(request, caller)),
      locate: unary(access, ({ mailbox }, caller) => this.locate(mailbox, caller)),
      describeCluster: unary(access, (_request, caller) => {
        if (caller.permissions.limited) caller.require({ verb: 'admin', resource: 'describeCluster' }, '');
        return this.describe(caller);
      }),
    };
  }

  private connect(call: ServerCall<Buffer, Buffer>): void {
    const { access, sessions } = this.options;
    const transport = {
      peer: call.getPeer(),
      get busy() {
        return call.writableLength > 0;
      },
      write: (frame: Buffer) => call.write(frame, () => connection.drained()),
      end: (error?: HubError) => (error ? call.fail(statusOf(error)) : call.end()),
    };
    let connection: Connection;
    // What the client says while its token is verified has to wait.
    call.pause();
    access.admit(call, (refused, caller) => {
      if (refused) return call.fail(statusOf(refused));
      if (call.cancelled) return;
      connection = sessions.enter(transport, caller);
      this.serve(call, connection);
    });
  }

  /** Reads the frames of a connection until it ends. */
  private serve(call: ServerCall<Buffer, Buffer>, connection: Connection): void {
    call.on('data', (frame: Buffer) => {
      try {
        connection.receive(frame);
        if (!this.isAhead(connection, CONGESTED_BYTES)) return;
        call.pause();
        this.paused.set(call, connection);
        this.check();
      } catch (error) {
        call.fail(statusOf(error));
      }
    });
    call.on('end', () => {
      connection.gone();
      call.end();
    });
    call.on('close', () => connection.gone());
    call.resume();
  }

  /** Whether the connection has sent more than can be handled, by this broker or by the log. */
  private isAhead(connection: Connection, mostBytes: number): boolean {
    const { ingress } = this.options.broker;
    return connection.behind || (connection.publishes && ingress.waitingBytes > mostBytes);
  }

  /**
   * Reads the paused streams again as soon as possible. There may be thousands, and with a timer each they would keep
   * the broker busy.
   */
  private check(): void {
    this.checking ??= this.options.clock.after(CONGESTION_CHECK_MS, () => {
      this.checking = undefined;
      for (const [call, connection] of this.paused) {
        if (this.isAhead(connection, CONGESTED_BYTES / 2)) continue;
        this.paused.delete(call);
        call.resume();
      }
      if (this.paused.size > 0) this.check();
    });
  }

  private publish(request: Buffer, caller: Caller, carried: CallMetadata): Promise<Buffer> {
    const { broker, tenants, fair } = this.options;
    const { names } = caller;
    const { tasks, durability, checked } = readPublish(request);
    const level = durabilityOf(broker.log.durability);
    const refusal = durabilityRefusal(broker.log, durability);
    if (refusal) throw refusal;
    const held = this.options.principals.hold(caller, request.length);
    return new Promise((resolve) => {
      const report = new PublishReport(checked);
      const ticket = new BatchAck(tasks.count, ({ refused }) => {
        held.release();
        const refusals = refused.map(({ index, error }) => refusalOf(index, names.error(error)));
        const ack = { durability: level, refused: refusals, ...report.fields };
        resolve(asBuffer(toBinary(PublishResponseSchema, create(PublishResponseSchema, { ack }))));
      });
      const tenant = tenants.of(names);
      fair.run(tenant, request.length, () =>
        tenant.intake.publish(request, tasks, {
          carried,
          origin: '',
          guard: caller.guard(caller.permissions),
          refusal: held.refusal,
          ticket,
          ...report.callbacks,
        }),
      );
    });
  }

  private async get(request: GetTaskRequest, caller: Caller): Promise<GetTaskResponse> {
    const { taskId, mailbox } = request;
    const response = await promised<GetTaskResponse>((done) =>
      this.options.finder.get(request, caller, done),
    );
    if (response.task) return response;
    const what =
      mailbox === ''
        ? `unfinished task ${taskId}; if it has ended, name its mailbox`
        : `task ${taskId} in ${mailbox}`;
    throw new HubError('not_found', `there is no ${what}`);
  }

  private async cancel(request: CancelTaskRequest, caller: Caller): Promise<CancelTaskResponse> {
    const outcome = await promised<CancelOutcome>((done) =>
      this.options.finder.cancel(request, caller, done),
    );
    return create(CancelTaskResponseSchema, { outcome });
  }

  private locate(mailbox: string, caller: Caller): LocateResponse {
    checkQualified(mailbox, 'mailbox');
    const { permissions } = caller;
    if (!permissions.reaches(mailbox)) caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
    const { atlas } = this.options.broker;
    const parts = atlas.partitions(mailbox).map((part) => this.partAt(part));
    const { shard, broker, address } = parts[0]!;
    return create(LocateResponseSchema, {
      pool: atlas.place(mailbox).pool,
      shard,
      broker,
      address,
      parts: parts.length > 1 ? parts : [],
    });
  }

  private partAt(mailbox: string): MailboxPart {
    const { broker } = this.options;
    const { cluster } = broker;
    const shard = broker.shardOf(mailbox);
    const owner = broker.shards.owner(shard) ? broker.id : cluster.claim(shard)?.broker;
    if (owner === undefined) throw unserved(shard, cluster);
    const address = cluster.members().find(({ id }) => id === owner)?.address ?? '';
    return create(MailboxPartSchema, { mailbox, shard, broker: owner, address });
  }

  private async describe({ names }: Caller): Promise<DescribeClusterResponse> {
    const { broker, log } = this.options;
    return create(DescribeClusterResponseSchema, {
      log,
      durability: durabilityOf(broker.log.durability),
      shards: broker.shards.count,
      brokers: names.isDefault ? await this.members.views() : this.members.addresses(),
      broker: broker.id,
    });
  }
}

function readPublish(request: Buffer): {
  tasks: Ranges;
  durability: number;
  checked: Set<number> | undefined;
} {
  const scanner = new Scanner();
  const tasks = new Ranges();
  let durability = 0;
  let checked: Set<number> | undefined;
  scanner.open(request, 0, request.length);
  while (scanner.next()) {
    if (scanner.field === 1) {
      scanner.expectBytes('tasks');
      tasks.add(scanner.start, scanner.stop);
    } else if (scanner.field === 2) durability = scanner.value;
    else if (scanner.field === 3) checked = addIndexes(scanner, checked);
  }
  if (tasks.count === 0) throw new HubError('invalid', 'tasks must not be empty', { field: 'tasks' });
  return { tasks, durability, checked };
}
