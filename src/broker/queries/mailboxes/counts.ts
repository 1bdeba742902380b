import { create } from '@bufbuild/protobuf';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Sliced } from '../../../std/slices.ts';
import { runSliced } from '../../../std/slices.ts';
import type { CardView, ListCardsResponse } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import { ListCardsResponseSchema } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import { message } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardRpc } from '../../rpc/shard-rpc.ts';
import { readParts } from '../../scans/scan.ts';
import type { MailboxLoad } from '../../scans/shard-load.ts';
import { mergeLoads, ShardLoad } from '../../scans/shard-load.ts';
import type { Migrations } from '../migrations.ts';

interface CountsBroker {
  readonly router: Router;
  readonly migrations: Migrations;
  readonly shardMap: ShardMap;
}

/** How many mailboxes are counted per slice. Each may have hundreds of partitions in each shard. */
const SLICE = 100;
/** How often and how long to check whether a new owner knows the workers of all brokers, in milliseconds. */
const TAKEOVER = { checkMs: 20, limitMs: 1000 };

/** Counts the workers and tasks of some mailboxes, in the whole cluster and over all partitions. */
export class MailboxCounts {
  readonly #broker: CountsBroker;
  /** The response has the views of the request, with the counts of the responding broker's shards. */
  readonly #rpc: ShardRpc<ListCardsResponse, ListCardsResponse>;

  constructor(broker: CountsBroker) {
    this.#broker = broker;
    const codec = message(ListCardsResponseSchema);
    const method = { name: 'CountMailboxes', request: codec, response: codec };
    this.#rpc = broker.router.defineShardRpc(method, true, ({ views }, owners, done) =>
      this.#afterTakeover(owners, () =>
        runSliced(broker.router.options.clock, this.#countLocally(views, owners), done),
      ),
    );
  }

  /** Returns a view without a card for each mailbox, in the same order. */
  async of(mailboxes: readonly string[]): Promise<Pick<ListCardsResponse, 'views' | 'missingPools'>> {
    if (mailboxes.length === 0) return { views: [], missingPools: [] };
    const request = create(ListCardsResponseSchema, { views: mailboxes.map((mailbox) => ({ mailbox })) });
    const { responses, missingPools } = await this.#broker.migrations.countAtOwners(this.#rpc, request);
    const views = request.views.map((view, index) =>
      withLoads(
        view,
        responses.map((response) => response.views[index]!),
      ),
    );
    return { views, missingPools };
  }

  /** A new owner has no workers at first, so A2A would take a mailbox for a misspelt name while its shard moves. */
  #afterTakeover(owners: readonly OwnerView[], count: () => void, leftMs = TAKEOVER.limitMs): void {
    if (leftMs <= 0 || owners.every(({ serving, isDelivering }) => isDelivering || !serving)) return count();
    const { checkMs } = TAKEOVER;
    this.#broker.router.options.clock.after(checkMs, () =>
      this.#afterTakeover(owners, count, leftMs - checkMs),
    );
  }

  *#countLocally(views: readonly CardView[], owners: readonly OwnerView[]): Sliced<ListCardsResponse> {
    const { shardMap } = this.#broker;
    const counted: CardView[] = [];
    for (let from = 0; from < views.length; from += SLICE) {
      if (from > 0) yield;
      const loads = owners.map((owner) => new ShardLoad(owner));
      for (const view of views.slice(from, from + SLICE))
        counted.push(
          withLoads(
            view,
            readParts(loads, shardMap, view.mailbox, (load, id) => load.of(id)),
          ),
        );
    }
    return create(ListCardsResponseSchema, { views: counted });
  }
}

function withLoads(view: CardView, parts: readonly MailboxLoad[]): CardView {
  return { ...view, ...parts.reduce(mergeLoads, view) };
}
