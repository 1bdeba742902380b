import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Done } from '../../../std/done.ts';
import type { Sliced } from '../../../std/slices.ts';
import { runSliced } from '../../../std/slices.ts';
import type { OwnerView } from '../../owner/view.ts';
import type { Codec } from '../../rpc/method.ts';
import { nothing } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardRpc } from '../../rpc/shard-rpc.ts';
import { scanTasks } from '../../scans/scan.ts';

/** Numbers of tasks, by type. */
export type TypeCounts = Map<string, number>;

const COUNTS: Codec<TypeCounts> = {
  write: (counts) => Buffer.from(JSON.stringify([...counts])),
  read: (bytes) => new Map(JSON.parse(bytes.toString()) as [string, number][]),
};

/** Counts the tasks in the mailbox of webhooks, whichever broker owns that mailbox. */
export class WebhookCounts {
  readonly #shardMap: ShardMap;
  readonly #mailbox: string;
  readonly #rpc: ShardRpc<undefined, TypeCounts>;

  /** @param mailbox must be the same on all brokers, because the request does not name it */
  constructor(router: Router, shardMap: ShardMap, mailbox: string) {
    this.#shardMap = shardMap;
    this.#mailbox = mailbox;
    this.#rpc = router.defineShardRpc(
      { name: 'CountWebhooks', request: nothing, response: COUNTS },
      true,
      (_request, [owner], done) => runSliced(router.options.clock, countByType(owner, mailbox), done),
    );
  }

  /** Scans the shard of the mailbox. The error is `unavailable` if the shard has no owner. */
  count(done: Done<TypeCounts>): void {
    this.#rpc.call(this.#shardMap.shardOf(this.#mailbox), undefined, done);
  }
}

function* countByType(owner: OwnerView, mailbox: string): Sliced<TypeCounts> {
  const { mailboxes, tasks, types } = owner.state;
  const id = mailboxes.find(mailbox);
  const counts: TypeCounts = new Map();
  if (id < 0) return counts;
  yield* scanTasks([owner], (_owner, slot) => {
    if (tasks.mailbox[slot] !== id) return;
    const type = types.text(tasks.type[slot]!);
    counts.set(type, (counts.get(type) ?? 0) + 1);
  });
  return counts;
}
