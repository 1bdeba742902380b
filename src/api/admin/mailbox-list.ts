import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import { requireFeature } from '../../broker/feature-gate.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { Done } from '../../std/done.ts';
import type { Scoped } from '../../broker/rpc/method.ts';
import { scopedRpcMethodOf } from '../../broker/rpc/method.ts';
import type { PartialResponses, ShardRpc } from '../../broker/rpc/router.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Clock } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import type {
  ListMailboxesRequest,
  ListMailboxesResponse,
  MailboxView,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Admin,
  ListMailboxesResponseSchema,
  MailboxViewSchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { promised } from '../../std/done.ts';
import { runSliced } from '../../std/slices.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import { mergedPage } from '../page.ts';
import { addSharedUsage, controlsOf } from './limit-usage.ts';
import { mailboxKey, scanMailboxes } from './mailbox-scan.ts';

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
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Scoped<ListMailboxesRequest>, ListMailboxesResponse>;
  private readonly recent = new BoundedCache<RecentAnswer>(REUSED_ANSWERS);

  constructor(broker: Broker, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.rpc = broker.router.defineShardRpc(
      scopedRpcMethodOf(Admin.method.listMailboxes),
      true,
      (scoped, shards, done) => this.listOrReuse(scoped, shards, done),
    );
  }

  /** Returns one page. */
  async list(scoped: Scoped<ListMailboxesRequest>): Promise<ListMailboxesResponse> {
    const { namespace, request } = scoped;
    // An older broker would ignore the filters.
    if (request.tasksOnly || request.contains !== '')
      requireFeature(this.broker.cluster.level, STREAMS_VERSION);
    const { responses, missingPools } = await promised<PartialResponses<ListMailboxesResponse>>((done) =>
      this.rpc.callAvailable(scoped, done),
    );
    const pages = responses.map(({ mailboxes: items, nextPageToken }) => ({ items, nextPageToken }));
    const keyOf = ({ mailbox, queued, running }: MailboxView): string =>
      mailboxKey(request, mailbox, Number(queued + running));
    const { items: mailboxes, nextPageToken } = mergedPage(pages, keyOf, request);
    await addSharedUsage(this.broker, namespace, mailboxes);
    return create(ListMailboxesResponseSchema, { mailboxes, nextPageToken, missingPools });
  }

  private listOrReuse(
    scoped: Scoped<ListMailboxesRequest>,
    shards: readonly number[],
    done: Done<ListMailboxesResponse>,
  ): void {
    const { broker, clock, recent } = this;
    const mailboxes = shards.reduce(
      (sum, shard) => sum + broker.shards.owner(shard)!.state.mailboxes.size,
      0,
    );
    if (!scoped.request.tasksOnly || mailboxes < REUSE_FROM_MAILBOXES)
      return this.listLocal(scoped, shards, done);
    const key = JSON.stringify([scoped, shards]);
    const [at, throttles] = [clock.elapsed(), broker.throttles()];
    const known = recent.get(key);
    if (known?.throttles === throttles && at < known.at + REUSE_MS) return done(undefined, known.response);
    this.listLocal(scoped, shards, (error, response) => {
      if (error) return done(error, undefined);
      recent.set(key, { response, at, throttles });
      done(undefined, response);
    });
  }

  private listLocal(
    scoped: Scoped<ListMailboxesRequest>,
    shards: readonly number[],
    done: Done<ListMailboxesResponse>,
  ): void {
    const { broker, clock } = this;
    const throttles = broker.throttles();
    const paused = throttles.pausedIn(scoped.namespace).flatMap((name) => broker.shardMap.partitions(name));
    const scan = scanMailboxes(
      shards.map((shard) => broker.shards.owner(shard)!),
      Map.groupBy(paused, (name) => broker.shardOf(name)),
      scoped,
    );
    // Computed once for each shard, and only if the page shows one of its mailboxes with dead letters.
    const deadLetters = new Map<Owner, Float64Array>();
    const oldestDeadLetter = (owner: Owner, mailbox: number): number | undefined => {
      if (!deadLetters.has(owner)) deadLetters.set(owner, oldestDeadLetters(owner));
      return deadLetters.get(owner)![mailbox];
    };
    runSliced(clock, scan, (error, page) => {
      if (error) return done(error, undefined);
      const now = clock.now();
      const mailboxes = page.items.map(({ owner, name }) => ({
        ...mailboxView(owner, name, now, oldestDeadLetter),
        ...controlsOf(owner, throttles, name, now),
      }));
      done(undefined, create(ListMailboxesResponseSchema, { mailboxes, nextPageToken: page.nextPageToken }));
    });
  }
}

/** The time at which the oldest dead letter of each mailbox was dead-lettered, by mailbox id; `Infinity` if it has none. */
function oldestDeadLetters({ state: { deadLetters, tasks, mailboxes } }: Owner): Float64Array {
  const oldest = new Float64Array(mailboxes.end).fill(Infinity);
  deadLetters.forEach(({ at }, slot) => {
    const mailbox = tasks.mailbox[slot]!;
    if (at < oldest[mailbox]!) oldest[mailbox] = at;
  });
  return oldest;
}

function mailboxView(
  owner: Owner,
  mailbox: string,
  now: number,
  oldestDeadLetter: (owner: Owner, mailbox: number) => number | undefined,
): MailboxView {
  const { shard, state, ready, subscriptions } = owner;
  const { mailboxes } = state;
  const id = mailboxes.find(mailbox);
  if (id < 0) return create(MailboxViewSchema, { mailbox, shard });
  const workers = subscriptions.workers(id);
  const suspended = mailboxes.suspended[id]!;
  const queued = mailboxes.queued[id]! - suspended;
  const dead = mailbox.startsWith('dead:');
  const delayed = dead ? 0 : Math.max(0, queued - ready.count(id) - ready.blockedCount(id));
  const since = (dead ? oldestDeadLetter(owner, id) : ready.oldest(id)) ?? now;
  return create(MailboxViewSchema, {
    mailbox,
    shard,
    queued: BigInt(queued),
    delayed: BigInt(delayed),
    suspended: BigInt(suspended),
    running: BigInt(mailboxes.leased[id]!),
    bytes: BigInt(mailboxes.bytes[id]!),
    workers: workers.length,
    listeners: subscriptions.listeners(id).length,
    credit: workers.reduce((sum, { free }) => sum + free, 0),
    oldestMs: BigInt(Math.max(0, Math.floor(now - since))),
  });
}
