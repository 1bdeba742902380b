import type { Message } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Caller } from '../auth/access-control.ts';
import type { AuditTarget } from '../auth/audit.ts';
import { requireOperation } from '../auth/operations.ts';
import type { BulkOperations } from '../broker/admin/bulk-operations.ts';
import type { PodDrain } from '../broker/drain/drain.ts';
import { moveShard, unpinShard } from '../broker/admin/pins.ts';
import { changePlacement, placementOf } from '../broker/admin/placement.ts';
import type { Broker } from '../broker/broker.ts';
import type { Erasures } from '../broker/erasure/erasures.ts';
import type { AgentList } from '../broker/queries/cluster/agent-list.ts';
import type { NatsReport, NatsStatus } from '../broker/queries/cluster/nats-status.ts';
import type { ShardViews } from '../broker/queries/cluster/shards.ts';
import type { Stats } from '../broker/queries/cluster/stats.ts';
import type { MailboxList } from '../broker/queries/mailboxes/list.ts';
import type { Scoped } from '../broker/rpc/method.ts';
import { HubError, truncateMessage } from '../std/errors.ts';
import type { StoredThrottle } from '../wire/documents/controls-document.ts';
import type { ErasureDocument } from '../wire/documents/erasure-document.ts';
import type { PlacementDocument } from '../wire/documents/placement-document.ts';
import type * as pb from '../wire/gen/agenthub/v1/admin_pb.ts';
import {
  EraseTasksResponseSchema,
  GetErasureResponseSchema,
  GetPlacementResponseSchema,
  ListErasuresResponseSchema,
  ListThrottlesResponseSchema,
  PauseMailboxResponseSchema,
  PlacementSchema,
  RemoveThrottleResponseSchema,
  ResumeMailboxResponseSchema,
  SetPlacementResponseSchema,
  SetThrottleResponseSchema,
  ThrottleSchema,
} from '../wire/gen/agenthub/v1/admin_pb.ts';
import { readRules, writeRules } from '../wire/native/placement.ts';
import { hideUnlessReadable } from './hidden-fields.ts';
import type { Backups } from './backup/backups.ts';
import { isSharedLimit } from './controls/checks.ts';
import type { MailboxControls } from './controls/mailbox-controls.ts';
import { erasureMessage, selectorOf } from './erasure-messages.ts';

/** The operations of `agenthub.v1.Admin` for one caller; `admin.proto` documents each. Every change is audited. */
export class AdminClient {
  readonly #services: AdminServices;
  readonly #caller: Caller;

  constructor(services: AdminServices, caller: Caller) {
    this.#services = services;
    this.#caller = caller;
  }

  listMailboxes(request: pb.ListMailboxesRequest): Promise<pb.ListMailboxesResponse> {
    return this.#query('listMailboxes', request, async (scoped) => {
      const page = await this.#services.mailboxes.list(scoped);
      return { ...page, mailboxes: hideUnlessReadable(this.#caller, page.mailboxes, { setAsideWorkers: 0 }) };
    });
  }

  listAgents(request: pb.ListAgentsRequest): Promise<pb.ListAgentsResponse> {
    return this.#query('listAgents', request, async (scoped) => {
      const page = await this.#services.agents.list(scoped);
      return { ...page, agents: hideUnlessReadable(this.#caller, page.agents, { setAside: false }) };
    });
  }

  listShards(request: pb.ListShardsRequest): Promise<pb.ListShardsResponse> {
    return this.#query('listShards', request, () => this.#services.shards.list());
  }

  stats(request: pb.StatsRequest): Promise<pb.StatsResponse> {
    return this.#query('stats', request, (scoped) => this.#services.stats.of(scoped));
  }

  getPlacement(request: pb.GetPlacementRequest): Promise<pb.GetPlacementResponse> {
    return this.#query('getPlacement', request, () =>
      create(GetPlacementResponseSchema, { placement: placementMessage(placementOf(this.#services.broker)) }),
    );
  }

  setPlacement(request: pb.SetPlacementRequest): Promise<pb.SetPlacementResponse> {
    return this.#command('setPlacement', request, `version ${request.version}`, async (qualified) => {
      const placement = await changePlacement(this.#services.broker, readRules(qualified));
      return create(SetPlacementResponseSchema, { placement: placementMessage(placement) });
    });
  }

  replayDeadLetters(request: pb.ReplayDeadLettersRequest): Promise<pb.ReplayDeadLettersResponse> {
    const caller = this.#caller;
    return caller.names.call(request, (qualified) => {
      const { mailbox, confirm, budget } = qualified;
      this.#requireReplay(mailbox, budget);
      const notes = (confirm ? ' (confirmed)' : '') + (budget > 0n ? ` (budget ${budget})` : '');
      return caller.audited('replayDeadLetters', caller.names.unqualify(mailbox) + notes, () =>
        this.#services.bulk.replay(qualified),
      );
    });
  }

  replayFromStep(request: pb.ReplayFromStepRequest): Promise<pb.ReplayFromStepResponse> {
    const caller = this.#caller;
    return caller.names.call(request, async (qualified) => {
      const { mailbox, confirmations, budget } = qualified;
      this.#requireReplay(mailbox, budget);
      const mayReadKeys = caller.currentPermissions().may({ verb: 'manage', resource: mailbox });
      const run = (): Promise<pb.ReplayFromStepResponse> => this.#services.bulk.replayFromStep(qualified);
      // The key of a step may be personal data, and the audit log can't be erased.
      const target = `${caller.names.unqualify(mailbox)} (from a step)${budget > 0n ? ` (budget ${budget})` : ''}`;
      const response = await (confirmations.length > 0
        ? caller.audited('replayDeadLetters', target, run)
        : run());
      if (!mayReadKeys) for (const call of response.tasks.flatMap(({ calls }) => calls)) call.key = '';
      return response;
    });
  }

  #requireReplay(mailbox: string, budget: bigint): void {
    // Acting as the agent of the mailbox is not sufficient, or an agent could lift the limit that its requester has set.
    const needsGrant = budget > 0n && !this.#caller.currentPermissions().hasManageRule(mailbox);
    this.#require('replayDeadLetters', needsGrant ? undefined : mailbox);
  }

  purgeMailbox(request: pb.PurgeMailboxRequest): Promise<pb.PurgeMailboxResponse> {
    return this.#mailboxCommand('purgeMailbox', request, (qualified) => this.#services.bulk.purge(qualified));
  }

  cancelTasks(request: pb.CancelTasksRequest): Promise<pb.CancelTasksResponse> {
    return this.#mailboxCommand('purgeMailbox', request, (qualified) =>
      this.#services.bulk.cancel(qualified),
    );
  }

  eraseTasks(request: pb.EraseTasksRequest): Promise<pb.EraseTasksResponse> {
    const caller = this.#caller;
    return this.#query('eraseTasks', request, async ({ namespace, request: qualified }) => {
      const selector = selectorOf(qualified);
      const isDryRun = qualified.dryRun;
      const what = `${isDryRun ? 'dry run' : 'erasure'} by ${selector.kind}`;
      const erasure = await caller.audited<ErasureDocument>(
        'eraseTasks',
        (started) => (started ? `${what}: ${started.id}` : what),
        () =>
          this.#services.erasures.start({
            namespace,
            requestedBy: caller.principal.name,
            selector,
            isDryRun,
          }),
      );
      return create(EraseTasksResponseSchema, { erasure: erasureMessage(erasure) });
    });
  }

  /** Needs the grant `eraseTasks`, like {@link listErasures}, so that a rule with `list*` shows no erasures. */
  getErasure(request: pb.GetErasureRequest): Promise<pb.GetErasureResponse> {
    return this.#query('eraseTasks', request, async ({ namespace }) => {
      const erasure = await this.#services.erasures.get(namespace, request.id);
      if (!erasure) throw new HubError('not_found', 'this namespace has no erasure with that id');
      return create(GetErasureResponseSchema, { erasure: erasureMessage(erasure) });
    });
  }

  listErasures(request: pb.ListErasuresRequest): Promise<pb.ListErasuresResponse> {
    return this.#query('eraseTasks', request, async ({ namespace }) => {
      const erasures = await this.#services.erasures.list(namespace);
      return create(ListErasuresResponseSchema, { erasures: erasures.map(erasureMessage) });
    });
  }

  pauseMailbox(request: pb.PauseMailboxRequest): Promise<pb.PauseMailboxResponse> {
    return this.#caller.names.call(request, async ({ mailbox }) =>
      create(PauseMailboxResponseSchema, { changed: await this.#setPaused('pauseMailbox', mailbox) }),
    );
  }

  resumeMailbox(request: pb.ResumeMailboxRequest): Promise<pb.ResumeMailboxResponse> {
    return this.#caller.names.call(request, async ({ mailbox }) =>
      create(ResumeMailboxResponseSchema, { changed: await this.#setPaused('resumeMailbox', mailbox) }),
    );
  }

  setThrottle(request: pb.SetThrottleRequest): Promise<pb.SetThrottleResponse> {
    const { mailboxes, limits } = request;
    return this.#throttleCommand(
      'setThrottle',
      request,
      `${mailboxes}=${limits.join()}`,
      async (namespace) => {
        const throttle = await this.#services.controls.setThrottle(namespace, mailboxes, limits);
        return create(SetThrottleResponseSchema, { throttle: this.#throttleMessages([throttle])[0]! });
      },
    );
  }

  removeThrottle(request: pb.RemoveThrottleRequest): Promise<pb.RemoveThrottleResponse> {
    return this.#throttleCommand('removeThrottle', request, request.mailboxes, async (namespace) => {
      const removed = await this.#services.controls.removeThrottle(namespace, request.mailboxes);
      return create(RemoveThrottleResponseSchema, { removed });
    });
  }

  listThrottles(request: pb.ListThrottlesRequest): Promise<pb.ListThrottlesResponse> {
    return this.#query('listThrottles', request, ({ namespace }) =>
      create(ListThrottlesResponseSchema, {
        throttles: this.#throttleMessages(this.#services.controls.throttles(namespace)),
      }),
    );
  }

  importTasks(request: pb.ImportTasksRequest): Promise<pb.ImportTasksResponse> {
    return this.#command('importTasks', request, `${request.tasks.length}`, (qualified) =>
      this.#services.bulk.import(qualified),
    );
  }

  exportBackup({ pageToken }: pb.ExportBackupRequest): Promise<pb.ExportBackupResponse> {
    return this.#backupCommand(
      'exportBackup',
      pageToken === '' ? 'first page' : 'next page',
      ({ exporter }) => exporter.page(pageToken),
    );
  }

  restoreBackup(request: pb.RestoreBackupRequest): Promise<pb.RestoreBackupResponse> {
    const { items, initial, withErasedData } = request;
    if (initial && items.length === 0)
      return this.#backupCommand('restoreBackup', 'initial', ({ initialRestore }) =>
        initialRestore.advance(initial),
      );
    return this.#backupCommand<pb.RestoreBackupResponse>(
      'restoreBackup',
      (response) => [items.length, ...(response?.warnings ?? [])].join('; warning: '),
      ({ restorer }) => restorer.restore(items, withErasedData),
    );
  }

  exportPayload(request: pb.ExportPayloadRequest): Promise<pb.ExportPayloadResponse> {
    return this.#backupCommand('exportPayload', `byte ${request.offset}`, ({ payloads }) =>
      payloads.export(request),
    );
  }

  importPayload(requests: AsyncIterator<pb.ImportPayloadRequest, void>): Promise<pb.ImportPayloadResponse> {
    return this.#backupCommand('importPayload', '1', ({ payloads }) => payloads.import(requests));
  }

  moveShard(request: pb.MoveShardRequest): Promise<pb.MoveShardResponse> {
    return this.#command('moveShard', request, `${request.shard}`, (qualified) =>
      moveShard(this.#services.broker, qualified),
    );
  }

  unpinShard(request: pb.UnpinShardRequest): Promise<pb.UnpinShardResponse> {
    return this.#command('unpinShard', request, `${request.shard}`, (qualified) =>
      unpinShard(this.#services.broker, qualified),
    );
  }

  drain(request: pb.DrainRequest): Promise<pb.DrainResponse> {
    const drain = (): Promise<pb.DrainResponse> => this.#services.pod.drain(request);
    if (request.status && !request.cancel) return this.#query('drain', request, drain);
    return this.#command('drain', request, request.cancel ? 'cancel' : 'start', drain);
  }

  /** Like {@link drain}, for the broker of the cluster that has this id. */
  drainBroker(id: string, request: pb.DrainRequest): Promise<pb.DrainResponse> {
    const drain = (): Promise<pb.DrainResponse> => this.#services.pod.drainBroker(id, request);
    if (request.status && !request.cancel) return this.#query('drain', request, drain);
    const target = truncateMessage(`${request.cancel ? 'cancel' : 'start'} ${id}`);
    return this.#command('drain', request, target, drain);
  }

  /** Describes the connections of all brokers to NATS, and the streams of the shards. */
  async describeNats(): Promise<NatsReport> {
    const caller = this.#caller;
    caller.require({ verb: 'admin', resource: 'describeCluster' }, '');
    const message = 'NATS serves all namespaces, so its state is shown only in the default namespace';
    if (!caller.permissions.seesAllNamespaces) caller.refuse(new HubError('permission', message));
    return await this.#services.nats.describe();
  }

  #query<Request extends Message, Response extends Message>(
    operation: Operation,
    request: Request,
    run: (scoped: Scoped<Request>) => Response | Promise<Response>,
  ): Promise<Response> {
    const { names } = this.#caller;
    return names.call(request, (qualified) => {
      this.#require(operation);
      return run({ namespace: names.namespace, request: qualified });
    });
  }

  /** @param target what the operation changes, for the audit log */
  #command<Request extends Message, Response extends Message>(
    operation: Operation,
    request: Request,
    target: string,
    run: (qualified: Request) => Promise<Response>,
  ): Promise<Response> {
    return this.#caller.names.call(request, (qualified) => {
      this.#require(operation);
      return this.#caller.audited(operation, target, () => run(qualified));
    });
  }

  /** Like a command, for messages whose names stay qualified, because they cover all namespaces. */
  async #backupCommand<Response>(
    operation: Operation,
    target: AuditTarget<Response>,
    run: (backups: Backups) => Promise<Response>,
  ): Promise<Response> {
    this.#require(operation);
    const { backups } = this.#services;
    return await this.#caller.audited(operation, target, () => run(backups));
  }

  /** Like a command, but a policy rule that grants `manage` on the mailbox is also sufficient. */
  #mailboxCommand<Request extends Message & { readonly mailbox: string }, Response extends Message>(
    operation: Operation,
    request: Request,
    run: (qualified: Request) => Promise<Response>,
  ): Promise<Response> {
    const { names } = this.#caller;
    return names.call(request, (qualified) => {
      const { mailbox } = qualified;
      this.#require(operation, mailbox);
      return this.#caller.audited(operation, names.unqualify(mailbox), () => run(qualified));
    });
  }

  /** A `manage` rule is not sufficient for a glob or a shared limit, which may affect more mailboxes than it matches. */
  #throttleCommand<Response extends Message>(
    operation: Operation,
    request: Message & { readonly mailboxes: string; readonly limits?: readonly string[] },
    target: string,
    run: (namespace: string) => Promise<Response>,
  ): Promise<Response> {
    const { names } = this.#caller;
    return names.call(request, ({ mailboxes, limits = [] }) => {
      if (limits.some(isSharedLimit)) this.#require(operation);
      else this.#require(operation, names.qualify(mailboxes, 'mailboxes'));
      return this.#caller.audited(operation, truncateMessage(target), () => run(names.namespace));
    });
  }

  #setPaused(operation: 'pauseMailbox' | 'resumeMailbox', qualifiedMailbox: string): Promise<boolean> {
    this.#require(operation, qualifiedMailbox);
    const { names } = this.#caller;
    const mailbox = names.unqualify(qualifiedMailbox);
    return this.#caller.audited(operation, mailbox, () =>
      this.#services.controls.setPaused(names.namespace, mailbox, operation === 'pauseMailbox'),
    );
  }

  #require(operation: Operation, mailbox?: string): void {
    requireOperation(this.#caller, operation, mailbox);
  }

  #throttleMessages(throttles: readonly StoredThrottle[]): pb.Throttle[] {
    return throttles.map(({ mailboxes, limits }) =>
      create(ThrottleSchema, { mailboxes, limits: [...limits] }),
    );
  }
}

/** What all admin clients of a broker share. */
export interface AdminServices {
  readonly broker: Pick<Broker, 'cluster' | 'shards' | 'shardMap' | 'throttles'>;
  readonly mailboxes: MailboxList;
  readonly agents: AgentList;
  readonly shards: ShardViews;
  readonly stats: Stats;
  readonly bulk: BulkOperations;
  readonly controls: MailboxControls;
  readonly backups: Backups;
  readonly erasures: Erasures;
  readonly pod: PodDrain;
  readonly nats: NatsStatus;
}

/** The name of an operation in the policy and the audit log. */
type Operation = keyof typeof pb.Admin.method;

function placementMessage({ pools, ...rules }: PlacementDocument): pb.Placement {
  return create(PlacementSchema, { ...writeRules(rules), pools: [...pools] });
}
