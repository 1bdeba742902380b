import type { PartitionLoad } from '../../../core/demand.ts';
import { demandOf } from '../../../core/demand.ts';
import { bareName, nameOfNamespace, namespaceOf } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { Throttles } from '../../../core/throttles.ts';
import { OTHER } from '../../../obs/instruments.ts';
import { TopList } from '../../../std/collections/top-list.ts';
import type { Glob } from '../../../std/glob.ts';
import type { Sliced } from '../../../std/slices.ts';
import { isInternal } from '../../owner/base/mailbox-labels.ts';
import type { OwnerView } from '../../owner/view.ts';
import { scanMailboxes } from '../../scans/scan.ts';
import type { ShardLoad } from '../../scans/shard-load.ts';

/**
 * The gauges of the matching mailboxes in the shards of a broker. The `max` mailboxes with the highest demand have their
 * own series, and the rest share `other`.
 */
export function* mailboxSeries(
  broker: { readonly owners: readonly OwnerView[]; throttles(): Throttles },
  globs: readonly Glob[],
  max: number,
): Sliced<MailboxSeries[]> {
  const found = new Map<string, { loads: PartitionLoad[]; queued: number }>();
  yield* scanMailboxes(broker.owners, (load, id) => {
    if (!isWanted(load, id, globs)) return;
    const name = withoutPartition(load.mailboxes.name(id));
    const total = found.get(name) ?? { loads: [], queued: 0 };
    total.loads.push(load.forDemand(id, broker.throttles()));
    total.queued += load.due(id);
    found.set(name, total);
  });
  const all = Array.from(found, ([name, { loads, queued }]) => ({
    namespace: nameOfNamespace(namespaceOf(name)),
    mailbox: bareName(name),
    demand: demandOf(loads),
    queued,
  }));
  return all.length <= max ? all : withOther(all, max);
}

/** The labels and the values of one mailbox's gauges. */
export interface MailboxSeries {
  readonly namespace: string;
  readonly mailbox: string;
  readonly demand: number;
  readonly queued: number;
}

function isWanted({ mailboxes }: ShardLoad, id: number, globs: readonly Glob[]): boolean {
  if (!mailboxes.isForTasks(id)) return false;
  const name = withoutPartition(bareName(mailboxes.name(id)));
  return globs.some((glob) => glob.matches(name)) && !isInternal(mailboxes.namespace(id));
}

function withOther(all: readonly MailboxSeries[], max: number): MailboxSeries[] {
  const highest = new TopList<MailboxSeries>(max, (a, b) => b.demand - a.demand || b.queued - a.queued);
  for (const series of all) highest.offer(series);
  const own = new Set(highest.finish());
  const other = { namespace: OTHER, mailbox: OTHER, demand: 0, queued: 0 };
  for (const series of all) {
    if (own.has(series)) continue;
    other.demand += series.demand;
    other.queued += series.queued;
  }
  return [...own, other];
}
