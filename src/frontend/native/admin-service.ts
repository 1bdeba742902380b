import { create } from '@bufbuild/protobuf';
import { TaskImporter } from '../../broker/ingress/import-export.ts';
import type { Scoped } from '../../broker/rpc/method.ts';
import { rpcMethodOf } from '../../broker/rpc/method.ts';
import type { ShardRpc } from '../../broker/rpc/router.ts';
import { purge, replay } from '../../broker/tasks/bulk.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import type { RecentLatencies } from '../../obs/sliding-histogram.ts';
import type { Clock } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import type {
  ImportTasksRequest,
  ImportTasksResponse,
  Placement,
  PurgeMailboxRequest,
  PurgeMailboxResponse,
  ReplayDeadLettersRequest,
  ReplayDeadLettersResponse,
  SetPlacementRequest,
  SetPlacementResponse,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Admin,
  GetPlacementResponseSchema,
  ImportTasksResponseSchema,
  PlacementSchema,
  PurgeMailboxResponseSchema,
  ReplayDeadLettersResponseSchema,
  SetPlacementResponseSchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { readRules, writeRules } from '../../wire/native/placement.ts';
import type { PlacementDocument } from '../../wire/documents/placement-document.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { AgentList } from '../../api/admin/agent-list.ts';
import type { Caller, AccessControl } from '../../auth/access-control.ts';
import { promised, unary } from '../../auth/access-control.ts';
import type { PodDrainOptions } from '../../api/admin/drain.ts';
import { PodDrain } from '../../api/admin/drain.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import { MailboxList } from '../../api/admin/mailbox-list.ts';
import { changePlacement, placementOf } from '../../api/admin/placement.ts';
import { moveShard, ShardViews, unpinShard } from '../../api/admin/shards.ts';
import { Stats } from '../../api/admin/stats.ts';
import type { NamespaceQuotas } from '../../api/quotas/namespace-quotas.ts';

/** The dependencies of an {@link AdminService}. */
export interface AdminOptions extends PodDrainOptions {
  readonly clock: Clock;
  readonly latencies: RecentLatencies;
  readonly tenants: NamespaceQuotas;
  readonly access: AccessControl;
}

/** The service `agenthub.v1.Admin`, for operators. */
export class AdminService {
  private readonly options: AdminOptions;
  private readonly mailboxes: MailboxList;
  private readonly agents: AgentList;
  private readonly shards: ShardViews;
  private readonly figures: Stats;
  private readonly pod: PodDrain;
  private readonly replays: ShardRpc<ReplayDeadLettersRequest, ReplayDeadLettersResponse>;
  private readonly purges: ShardRpc<PurgeMailboxRequest, PurgeMailboxResponse>;

  constructor(options: AdminOptions) {
    const { broker, clock, status } = options;
    const { router } = broker;
    const { method } = Admin;
    this.options = options;
    this.mailboxes = new MailboxList(broker, clock);
    this.agents = new AgentList(broker);
    this.shards = new ShardViews(broker, status);
    this.figures = new Stats({ ...options, shards: this.shards });
    this.pod = new PodDrain(options);
    this.replays = router.defineShardRpc(
      rpcMethodOf(method.replayDeadLetters),
      false,
      (request, _shards, done) =>
        replay(broker, clock, request, (replayed) =>
          done(undefined, create(ReplayDeadLettersResponseSchema, { replayed: BigInt(replayed) })),
        ),
    );
    this.purges = router.defineShardRpc(rpcMethodOf(method.purgeMailbox), false, (request, _shards, done) =>
      purge(broker, clock, request, (purged) =>
        done(undefined, create(PurgeMailboxResponseSchema, { purged: BigInt(purged) })),
      ),
    );
  }

  implementation(): Implementation<typeof Admin> {
    const { access, broker } = this.options;
    return {
      listMailboxes: this.query('listMailboxes', (question) => this.mailboxes.list(question)),
      listAgents: this.query('listAgents', (question) => this.agents.list(question)),
      replayDeadLetters: unary(access, (request, caller) =>
        this.command(caller, 'replayDeadLetters', request, async () => {
          const parts = await this.ofParts(this.replays, request);
          const replayed = parts.reduce((sum, part) => sum + part.replayed, 0n);
          return create(ReplayDeadLettersResponseSchema, { replayed });
        }),
      ),
      purgeMailbox: unary(access, (request, caller) =>
        this.command(caller, 'purgeMailbox', request, async () => {
          const parts = await this.ofParts(this.purges, request);
          const purged = parts.reduce((sum, part) => sum + part.purged, 0n);
          return create(PurgeMailboxResponseSchema, { purged });
        }),
      ),
      importTasks: unary(access, (request, caller) =>
        this.command(caller, 'importTasks', { on: `${request.tasks.length}` }, () => this.import(request)),
      ),
      listShards: this.query('listShards', () => this.shards.list()),
      moveShard: unary(access, (request, caller) =>
        this.command(caller, 'moveShard', { on: `${request.shard}` }, () => moveShard(broker, request)),
      ),
      unpinShard: unary(access, (request, caller) =>
        this.command(caller, 'unpinShard', { on: `${request.shard}` }, () => unpinShard(broker, request)),
      ),
      getPlacement: this.query('getPlacement', () =>
        create(GetPlacementResponseSchema, { placement: placementMessage(placementOf(broker)) }),
      ),
      setPlacement: unary(access, (request, caller) =>
        this.command(caller, 'setPlacement', { on: `version ${request.version}` }, () =>
          this.setPlacement(request),
        ),
      ),
      drain: unary(access, (request, caller) => {
        if (request.status && !request.cancel) {
          caller.require({ verb: 'admin', resource: 'drain' }, '');
          return this.pod.drain(request);
        }
        const on = request.cancel ? 'cancel' : 'start';
        return this.command(caller, 'drain', { on }, () => this.pod.drain(request));
      }),
      stats: this.query('stats', (question) => this.figures.of(question)),
    };
  }

  /** Creates the handler of a read-only call, which requires the right to make it. */
  private query<Request, Response>(
    verb: keyof typeof Admin.method,
    answer: (question: Scoped<Request>) => Response | Promise<Response>,
  ) {
    return unary<Request, Response>(this.options.access, (request, caller) => {
      caller.require({ verb: 'admin', resource: verb }, '');
      return answer({ namespace: caller.names.namespace, request });
    });
  }

  /**
   * Runs an action if the caller has the right to it, and writes it to the audit log. A caller that may manage the
   * mailbox needs no other right.
   */
  private command<Response>(
    caller: Caller,
    verb: keyof typeof Admin.method,
    subject: { readonly mailbox: string } | { readonly on: string },
    act: () => Response | Promise<Response>,
  ): Promise<Response> {
    const { actor, permissions, names } = caller;
    const mailbox = 'mailbox' in subject ? subject.mailbox : undefined;
    const manages =
      mailbox !== undefined && permissions.limited && permissions.may({ verb: 'manage', resource: mailbox });
    if (!manages) caller.require({ verb: 'admin', resource: verb }, '');
    const on = 'on' in subject ? subject.on : names.unqualify(subject.mailbox);
    return this.options.access.audit.during(actor, verb, on, act);
  }

  /** Asks about the mailbox or, if it is split, about each of its parts. */
  private ofParts<Request extends { readonly mailbox: string }, Response>(
    question: ShardRpc<Request, Response>,
    request: Request,
  ): Promise<readonly Response[]> {
    const { broker } = this.options;
    const asked = broker.atlas
      .partitions(request.mailbox)
      .map((mailbox) =>
        promised<Response>((done) =>
          question.ofShard(broker.shardOf(mailbox), { ...request, mailbox }, done),
        ),
      );
    return Promise.all(asked);
  }

  private import({ tasks }: ImportTasksRequest): Promise<ImportTasksResponse> {
    const { broker } = this.options;
    const unpacker = new TaskImporter(idKey(broker.log.generation), broker.atlas);
    return new Promise((resolve) => {
      const ticket = new BatchAck(tasks.length, ({ refused }) => {
        const refusals = refused.map(({ index, error }) => refusalOf(index, error));
        resolve(create(ImportTasksResponseSchema, { refused: refusals }));
      });
      for (const [index, task] of tasks.entries()) {
        try {
          broker.ingress.import(unpacker.unpack(task), index, ticket);
        } catch (error) {
          ticket.refuse(index, toHubError(error));
        }
      }
    });
  }

  private async setPlacement(request: SetPlacementRequest): Promise<SetPlacementResponse> {
    const placement = await changePlacement(this.options.broker, readRules(request));
    return create(SetPlacementResponseSchema, { placement: placementMessage(placement) });
  }
}

function placementMessage({ pools, ...rules }: PlacementDocument): Placement {
  return create(PlacementSchema, { ...writeRules(rules), pools: [...pools] });
}
