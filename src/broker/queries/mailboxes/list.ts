import { create } from '@bufbuild/protobuf';
import { isReplyQueue } from '../../../core/mailbox-name.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Throttles } from '../../../core/throttles.ts';
import type { Clock } from '../../../std/clock.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { Done } from '../../../std/done.ts';
import { runSliced } from '../../../std/slices.ts';
import type {
  ListMailboxesRequest,
  ListMailboxesResponse,
  MailboxView,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin, ListMailboxesResponseSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import type { Scoped } from '../../rpc/method.ts';
import { scopedRpcMethodOf } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardRpc } from '../../rpc/shard-rpc.ts';
import type { SharedLimits } from '../../shards/shared-limits.ts';
import type { Migrations } from '../migrations.ts';
import { mergedPage } from '../page.ts';
import { ShardLoads } from '../../scans/shard-load.ts';
import { addSharedUsage, controlsOf } from './limit-usage.ts';
import { findMailboxPage, mailboxKey } from './page-scan.ts';
import { mergeViews, viewMailbox } from './views.ts';

interface ListBroker {
  readonly router: Router;
  readonly migrations: Migrations;
  readonly shardMap: ShardMap;
  readonly sharedLimits: SharedLimits;
  readonly throttles: () => Throttles;
}

/** From this many mailboxes on, a broker reuses its answers to requests with `tasksOnly`, which dashboards poll. */
const REUSE_FROM_MAILBOXES = 20_000;
const REUSE_MS = 1000;
const REUSED_ANSWERS = 16;

interface RecentAnswer {
  readonly response: ListMailboxesResponse;
  /** On the monotonic clock. */
  readonly at: number;
  /** A new pause or throttle shows at once. */
  readonly throttles: Throttles;
}

/** Lists the mailboxes of the whole cluster. */
export class MailboxList {
  private readonly broker: ListBroker;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Scoped<ListMailboxesRequest>, ListMailboxesResponse>;
  private readonly recent = new BoundedCache<RecentAnswer>(REUSED_ANSWERS);

  constructor(broker: ListBroker, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.rpc = broker.router.defineShardRpc(
      scopedRpcMethodOf(Admin.method.listMailboxes),
      true,
      (scoped, owners, done) => this.listOrReuse(scoped, owners, done),
    );
  }

  /** Returns one page. */
  async list(scoped: Scoped<ListMailboxesRequest>): Promise<ListMailboxesResponse> {
    const { namespace, request } = scoped;
    const { responses, missingPools } = await this.broker.migrations.countAtOwners(this.rpc, scoped);
    const { mailboxes, nextPageToken } = this.merge(responses, request);
    await addSharedUsage(this.broker, namespace, mailboxes);
    return create(ListMailboxesResponseSchema, { mailboxes, nextPageToken, missingPools });
  }

  /** Merges the pages of the brokers, and the parts of each mailbox. */
  private merge(
    responses: readonly ListMailboxesResponse[],
    request: ListMailboxesRequest,
  ): Pick<ListMailboxesResponse, 'mailboxes' | 'nextPageToken'> {
    const shardOf = (mailbox: string): number => this.broker.shardMap.shardOf(mailbox);
    const keyOf = ({ mailbox, queued, running, suspended }: MailboxView): string =>
      mailboxKey(request, mailbox, Number(queued + running + suspended));
    // No broker knows the sum of all parts of a reply queue, so only the results in its home shard decide its page.
    const isRanked = ({ mailbox, shard }: MailboxView): boolean =>
      !request.fullestFirst || !isReplyQueue(mailbox) || shard === shardOf(mailbox);
    const pages = responses.map(({ mailboxes, nextPageToken }) => ({
      items: mailboxes.filter(isRanked),
      nextPageToken,
    }));
    const { items, nextPageToken } = mergedPage(pages, keyOf, request);
    const listed = new Set(items.map(({ mailbox }) => mailbox));
    const parts = responses.flatMap(({ mailboxes }) =>
      mailboxes.filter((view) => !isRanked(view) && listed.has(view.mailbox)),
    );
    const mailboxes = mergeViews([...items, ...parts], shardOf);
    return { mailboxes: mailboxes.sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1)), nextPageToken };
  }

  private listOrReuse(
    scoped: Scoped<ListMailboxesRequest>,
    owners: readonly OwnerView[],
    done: Done<ListMailboxesResponse>,
  ): void {
    const { broker, clock, recent } = this;
    const mailboxes = owners.reduce((sum, { state }) => sum + state.mailboxes.size, 0);
    if (!scoped.request.tasksOnly || mailboxes < REUSE_FROM_MAILBOXES)
      return this.listLocal(scoped, owners, done);
    const key = JSON.stringify([scoped, owners.map(({ shard }) => shard)]);
    const [at, throttles] = [clock.elapsed(), broker.throttles()];
    const known = recent.get(key);
    if (known?.throttles === throttles && at < known.at + REUSE_MS) return done(undefined, known.response);
    this.listLocal(scoped, owners, (error, response) => {
      if (error) return done(error, undefined);
      recent.set(key, { response, at, throttles });
      done(undefined, response);
    });
  }

  private listLocal(
    scoped: Scoped<ListMailboxesRequest>,
    owners: readonly OwnerView[],
    done: Done<ListMailboxesResponse>,
  ): void {
    const { broker, clock } = this;
    const throttles = broker.throttles();
    const paused = throttles.pausedIn(scoped.namespace).flatMap((name) => broker.shardMap.partitions(name));
    const scan = findMailboxPage(
      owners,
      Map.groupBy(paused, (name) => broker.shardMap.shardOf(name)),
      scoped,
      scoped.request.fullestFirst,
    );
    runSliced(clock, scan, (error, page) => {
      if (error) return done(error, undefined);
      const now = clock.now();
      const loads = new ShardLoads();
      const mailboxes = page.items.map(({ owner, name }) => ({
        ...viewMailbox(loads.of(owner), name, now),
        ...controlsOf(owner, throttles, name, now),
      }));
      done(undefined, create(ListMailboxesResponseSchema, { mailboxes, nextPageToken: page.nextPageToken }));
    });
  }
}
