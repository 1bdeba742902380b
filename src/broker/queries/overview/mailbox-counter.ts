import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { bareName, namespaceOf } from '../../../core/namespace.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Throttles } from '../../../core/throttles.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Sliced } from '../../../std/slices.ts';
import { awaitSliced } from '../../../std/slices.ts';
import { addresseeOf } from '../../owner/base/task-fields.ts';
import type { OwnerView } from '../../owner/view.ts';
import { scanMailboxes } from '../../scans/scan.ts';
import type { ShardLoad } from '../../scans/shard-load.ts';
import { addAffected, emptyCounts } from './counts.ts';
import type { AffectedMailbox, Counts } from './messages.ts';
import { UnacceptedTasks } from './unaccepted.ts';

/** How many workers or types are named for each mailbox. */
const MAX_NAMED = 5;
const SCHEDULES_PER_SLICE = 1000;
/** Evaluating the cron expression of a schedule takes as long as visiting so many others. */
const VISITS_PER_EVALUATION = 50;

interface CounterBroker {
  readonly owners: readonly OwnerView[];
  readonly shardMap: Pick<ShardMap, 'neverHadRules'>;
  readonly throttles: () => Throttles;
}

/** Counts what the mailboxes of a broker hold, by namespace. It leaves `paused` and `growing` empty. */
export async function countMailboxes(
  broker: CounterBroker,
  clock: Pick<Clock, 'now' | 'soon'>,
): Promise<ReadonlyMap<string, Counts>> {
  const { owners, shardMap } = broker;
  const throttles = broker.throttles();
  const unaccepted = new UnacceptedTasks();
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
    addBlocked(counts, load, id, throttles);
    unaccepted.consider(load, id);
    counts.totals.workers += shardMap.neverHadRules ? load.workers(id) : load.summableWorkers(id);
  });
  await awaitSliced(clock, scan);
  for (const { mailbox, tasks, types } of await awaitSliced(clock, unaccepted.count()))
    addAffected(countsOf(namespaceOf(mailbox)).attention.unaccepted, tasks, () => ({
      mailbox: bareName(mailbox),
      types: [...types].sort().slice(0, MAX_NAMED),
    }));
  for (const [mailbox, count] of await awaitSliced(clock, countSkipping(owners)))
    addAffected(countsOf(namespaceOf(mailbox)).attention.skipping, count, () => ({
      mailbox: bareName(mailbox),
    }));
  return byNamespace;
}

/** The number of schedules that skip occurrences, by qualified mailbox. */
function* countSkipping(owners: readonly OwnerView[]): Sliced<Map<string, number>> {
  const counts = new Map<string, number>();
  let budget = SCHEDULES_PER_SLICE;
  for (const { state, tasks } of owners) {
    for (const slot of tasks.schedules.maybeSkipping) {
      budget -= tasks.schedules.isUnknown(slot) ? VISITS_PER_EVALUATION : 1;
      if (tasks.schedules.skippedSince(slot) > 0) {
        const mailbox = addresseeOf(state, slot);
        counts.set(mailbox, (counts.get(mailbox) ?? 0) + 1);
      }
      if (budget > 0) continue;
      yield;
      budget = SCHEDULES_PER_SLICE;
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
  if (load.setAside(id).length > 0)
    addAffected(attention.setAside, load.queued(id), () => describeSetAside(load, id));
  if (suspended > 0)
    addAffected(attention.questions, suspended, () => ({
      mailbox: bareName(load.mailboxes.name(id)),
      oldestMs: load.oldestQuestionMs(id, now),
    }));
}

/** Adds a mailbox whose tasks can't start because of a limit of 0, or of the outage of a service. */
function addBlocked({ attention }: Counts, load: ShardLoad, id: number, throttles: Throttles): void {
  const name = (): string => load.mailboxes.name(id);
  const describe = (): { mailbox: string } => ({ mailbox: bareName(name()) });
  const queued = load.queued(id);
  if (throttles.stops(name)) addAffected(attention.stopped, queued, describe);
  const { throttling, outages } = load.owner.queues;
  if (
    queued > 0 &&
    !outages.isEmpty &&
    throttling.existingGate(name())?.isProbing &&
    !throttling.isPaused(id)
  )
    addAffected(attention.outage, queued, describe);
}

function describeSetAside(load: ShardLoad, id: number): Omit<AffectedMailbox, 'tasks'> {
  const named = load
    .setAside(id)
    .slice(0, MAX_NAMED)
    .map((one) => ({ worker: bareName(one.spec.agent), error: load.owner.delivery.health.errorOf(one) }));
  return {
    mailbox: bareName(load.mailboxes.name(id)),
    workers: named.map(({ worker }) => worker),
    errors: named.filter(({ error }) => error !== ''),
  };
}
