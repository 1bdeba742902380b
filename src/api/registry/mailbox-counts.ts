import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import { message } from '../../broker/rpc/method.ts';
import type { PartialResponses, ShardRpc } from '../../broker/rpc/router.ts';
import { promised } from '../../std/done.ts';
import type { CardView, ListCardsResponse } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { CardViewSchema, ListCardsResponseSchema } from '../../wire/gen/agenthub/v1/registry_pb.ts';

/** Counts the workers and tasks of some mailboxes, in the whole cluster and over all partitions. */
export class MailboxCounts {
  readonly #broker: Broker;
  /** The response has the views of the request, with the counts of the responding broker's shards. */
  readonly #rpc: ShardRpc<ListCardsResponse, ListCardsResponse>;

  constructor(broker: Broker) {
    this.#broker = broker;
    const codec = message(ListCardsResponseSchema);
    const method = { name: 'CountMailboxes', request: codec, response: codec };
    this.#rpc = broker.router.defineShardRpc(method, true, ({ views }, shards, done) => {
      const served = new Set(shards);
      const counted = views.map(({ mailbox }) => this.#countLocally(mailbox, served));
      done(undefined, create(ListCardsResponseSchema, { views: counted }));
    });
  }

  /** Returns a view without a card for each mailbox, in the same order. */
  async of(mailboxes: readonly string[]): Promise<Pick<ListCardsResponse, 'views' | 'missingPools'>> {
    if (mailboxes.length === 0) return { views: [], missingPools: [] };
    const request = create(ListCardsResponseSchema, { views: mailboxes.map((mailbox) => ({ mailbox })) });
    const { responses, missingPools } = await promised<PartialResponses<ListCardsResponse>>((done) =>
      this.#rpc.callAvailable(request, done),
    );
    const views = request.views.map((view, index) =>
      responses.reduce((total, response) => sum(total, response.views[index]!), view),
    );
    return { views, missingPools };
  }

  #countLocally(mailbox: string, served: ReadonlySet<number>): CardView {
    const broker = this.#broker;
    let total = create(CardViewSchema, { mailbox });
    for (const partition of broker.shardMap.partitions(mailbox)) {
      const shard = broker.shardOf(partition);
      if (!served.has(shard)) continue;
      const { state, subscriptions } = broker.shards.owner(shard)!;
      const { queued, leased, suspended } = state.mailboxes;
      const id = state.mailboxes.find(partition);
      if (id < 0) continue;
      total = sum(total, {
        workers: subscriptions.workers(id).length,
        queued: BigInt(queued[id]! - suspended[id]!),
        running: BigInt(leased[id]!),
        suspended: BigInt(suspended[id]!),
      });
    }
    return total;
  }
}

function sum(
  total: CardView,
  part: Pick<CardView, 'workers' | 'queued' | 'running' | 'suspended'>,
): CardView {
  return {
    ...total,
    // A worker of a partitioned capability is attached to each partition.
    workers: Math.max(total.workers, part.workers),
    queued: total.queued + part.queued,
    running: total.running + part.running,
    suspended: total.suspended + part.suspended,
  };
}
