import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { Done } from '../../std/done.ts';
import type { Scoped } from '../../broker/rpc/method.ts';
import { scopedRpcMethodOf } from '../../broker/rpc/method.ts';
import type { PartialResponses, ShardRpc } from '../../broker/rpc/router.ts';
import { formatLimit } from '../../config/throttle.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { bareName, isIn } from '../../core/namespace.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Clock } from '../../std/clock.ts';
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
import { mergedPage, Page } from '../page.ts';

/** How many mailboxes are examined per turn of the event loop. */
const MAILBOXES_PER_TICK = 20_000;

/** Lists the mailboxes of the whole cluster. */
export class MailboxList {
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<Scoped<ListMailboxesRequest>, ListMailboxesResponse>;

  constructor(broker: Broker, clock: Clock) {
    this.broker = broker;
    this.clock = clock;
    this.rpc = broker.router.defineShardRpc(
      scopedRpcMethodOf(Admin.method.listMailboxes),
      true,
      (scoped, shards, done) => this.listLocal(scoped, shards, done),
    );
  }

  /** Returns one page. */
  async list(scoped: Scoped<ListMailboxesRequest>): Promise<ListMailboxesResponse> {
    const { request } = scoped;
    const { responses, missingPools } = await promised<PartialResponses<ListMailboxesResponse>>((done) =>
      this.rpc.callAvailable(scoped, done),
    );
    const pages = responses.map(({ mailboxes: items, nextPageToken }) => ({ items, nextPageToken }));
    const keyOf = ({ mailbox, queued, running }: MailboxView): string =>
      mailboxKey(request, mailbox, Number(queued + running));
    const { items: mailboxes, nextPageToken } = mergedPage(pages, keyOf, request);
    return create(ListMailboxesResponseSchema, { mailboxes, nextPageToken, missingPools });
  }

  private listLocal(
    { namespace, request }: Scoped<ListMailboxesRequest>,
    shards: readonly number[],
    done: Done<ListMailboxesResponse>,
  ): void {
    const { broker, clock } = this;
    const page = new Page<MailboxView>(request);
    const now = clock.now();
    const throttles = broker.throttles();
    const paused = throttles.pausedIn(namespace).flatMap((name) => broker.shardMap.partitions(name));
    const all = mailboxesOf(
      shards.map((shard) => broker.shards.owner(shard)!),
      Map.groupBy(paused, (name) => broker.shardOf(name)),
    );
    // Computed once for each shard, and only if the page shows one of its mailboxes with dead letters.
    const deadLetters = new Map<Owner, ReadonlyMap<number, number>>();
    const oldestDeadLetter = (owner: Owner, mailbox: number): number | undefined => {
      if (!deadLetters.has(owner)) deadLetters.set(owner, oldestDeadLetters(owner));
      return deadLetters.get(owner)!.get(mailbox);
    };
    const step = (): void => {
      for (let left = MAILBOXES_PER_TICK; left > 0; left--) {
        const next = all.next();
        if (next.done) {
          const { items: mailboxes, nextPageToken } = page.finish();
          return done(undefined, create(ListMailboxesResponseSchema, { mailboxes, nextPageToken }));
        }
        const [owner, name, held] = next.value;
        const key = mailboxKey(request, name, held);
        if (!page.fits(key) || !isIn(namespace, name) || !bareName(name).startsWith(request.prefix)) continue;
        page.offer(key, () => ({
          ...mailboxView(owner, name, now, oldestDeadLetter),
          ...limitsOf(throttles, name),
        }));
      }
      clock.soon(step);
    };
    step();
  }
}

/** The mailboxes of these shards, including the paused ones that are empty. */
function* mailboxesOf(
  shardOwners: readonly Owner[],
  pausedByShard: ReadonlyMap<number, readonly string[]>,
): Generator<readonly [owner: Owner, mailbox: string, held: number], undefined> {
  for (const owner of shardOwners) {
    const { mailboxes } = owner.state;
    const empty = new Set(pausedByShard.get(owner.shard));
    for (const [name, id] of mailboxes.entries()) {
      if (empty.size > 0) empty.delete(name);
      yield [owner, name, mailboxes.queued[id]! + mailboxes.leased[id]!];
    }
    for (const name of empty) yield [owner, name, 0];
  }
}

function limitsOf(throttles: Throttles, mailbox: string): Pick<MailboxView, 'paused' | 'limits'> {
  // A glob may match a mailbox of dead letters, which are never delivered anyway.
  const found = sourceMailbox(mailbox) === mailbox ? throttles.of(mailbox) : undefined;
  if (!found) return { paused: false, limits: [] };
  return { paused: found.paused, limits: [...new Set(found.limits.map(formatLimit))] };
}

/** The time at which the oldest dead letter of each mailbox was dead-lettered. */
function oldestDeadLetters({ state: { deadLetters, tasks } }: Owner): ReadonlyMap<number, number> {
  const oldest = new Map<number, number>();
  for (const [slot, { at }] of deadLetters) {
    const mailbox = tasks.mailbox[slot]!;
    oldest.set(mailbox, Math.min(at, oldest.get(mailbox) ?? Infinity));
  }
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

/** The key by which mailboxes are sorted. */
function mailboxKey({ fullestFirst }: ListMailboxesRequest, mailbox: string, held: number): string {
  if (!fullestFirst) return mailbox;
  // Keys are compared as text, and the one for the largest number must come first.
  return `${(Number.MAX_SAFE_INTEGER - held).toString().padStart(16, '0')}\n${mailbox}`;
}
