import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { bareName, namespaceOf } from '../../../core/namespace.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Sliced } from '../../../std/slices.ts';
import { awaitSliced } from '../../../std/slices.ts';
import { addresseeOf } from '../../owner/base/task-fields.ts';
import type { OwnerView } from '../../owner/view.ts';
import { scanMailboxes } from '../../scans/scan.ts';
import type { ShardLoad } from '../../scans/shard-load.ts';
import { addAffected, emptyCounts } from './counts.ts';
import type { Counts } from './messages.ts';

/** How many workers that are set aside are named for each mailbox. */
const NAMED_WORKERS = 5;
/** Few, because evaluating a cron expression is slow. */
const SCHEDULES_PER_SLICE = 10;

interface CounterBroker {
  readonly owners: readonly OwnerView[];
  readonly shardMap: ShardMap;
}

/** Counts what the mailboxes of a broker hold, by namespace. It leaves `paused` and `growing` empty. */
export async function countMailboxes(
  { owners, shardMap }: CounterBroker,
  clock: Clock,
): Promise<ReadonlyMap<string, Counts>> {
  const byNamespace = new Map<string, Counts>();
  const now = clock.now();
  const countsOf = (namespace: string): Counts => {
    let counts = byNamespace.get(namespace);
    if (!counts) byNamespace.set(namespace, (counts = emptyCounts()));
    return counts;
  };
  const scan = scanMailboxes(owners, (load, id) => {
    const { mailboxes } = load;
    if (!mailboxes.isForTasks(id) && !mailboxes.isForDeadLetters(id)) return;
    const counts = countsOf(mailboxes.namespace(id));
    if (mailboxes.isForDeadLetters(id)) return addDeadLetters(counts, load, id);
    addTasks(counts, load, id, now);
    counts.totals.workers += shardMap.neverHadRules ? load.workers(id) : load.summableWorkers(id);
  });
  await awaitSliced(clock, scan);
  for (const [mailbox, count] of await awaitSliced(clock, countSkipping(owners)))
    addAffected(countsOf(namespaceOf(mailbox)).attention.skipping, count, () => ({
      mailbox: bareName(mailbox),
    }));
  return byNamespace;
}

/** The number of schedules that skip occurrences, by qualified mailbox. */
function* countSkipping(owners: readonly OwnerView[]): Sliced<Map<string, number>> {
  const counts = new Map<string, number>();
  let visited = 0;
  for (const { state, tasks } of owners) {
    for (const slot of tasks.schedules.maybeSkipping) {
      if (tasks.schedules.isSkipping(slot)) {
        const mailbox = addresseeOf(state, slot);
        counts.set(mailbox, (counts.get(mailbox) ?? 0) + 1);
      }
      if (++visited % SCHEDULES_PER_SLICE === 0) yield;
    }
  }
  return counts;
}

function addDeadLetters({ totals, attention }: Counts, load: ShardLoad, id: number): void {
  const count = load.queued(id);
  totals.deadLetters += count;
  if (count > 0)
    addAffected(attention.deadLetters, count, () => ({
      mailbox: bareName(sourceMailbox(load.mailboxes.name(id))),
    }));
}

function addTasks({ totals, attention }: Counts, load: ShardLoad, id: number, now: number): void {
  const suspended = load.suspended(id);
  const unserved = load.unserved(id);
  const held = load.held(id);
  totals.mailboxes++;
  totals.queued += load.queued(id);
  totals.running += load.running(id);
  totals.suspended += suspended;
  if (unserved > 0)
    addAffected(attention.unserved, unserved, () => ({
      mailbox: bareName(load.mailboxes.name(id)),
      oldestMs: load.oldestMs(id, now),
    }));
  if (held > 0) addAffected(attention.held, held, () => ({ mailbox: bareName(load.mailboxes.name(id)) }));
  const setAside = load.setAside(id);
  if (setAside.length > 0)
    addAffected(attention.setAside, load.queued(id), () => ({
      mailbox: bareName(load.mailboxes.name(id)),
      workers: setAside.slice(0, NAMED_WORKERS).map(({ spec }) => bareName(spec.agent)),
    }));
  if (suspended > 0)
    addAffected(attention.questions, suspended, () => ({
      mailbox: bareName(load.mailboxes.name(id)),
      oldestMs: load.oldestQuestionMs(id, now),
    }));
}
