import { bareName, namespaceOf } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Kind, State } from '../../../core/shard/task-table.ts';
import { nextTimeOf, shownWait } from '../../../core/shard/task-waits.ts';
import { OTHER } from '../../../obs/instruments.ts';
import type { Glob } from '../../../std/glob.ts';
import type { Sliced } from '../../../std/slices.ts';
import { isInternal, labelsOf } from '../../owner/base/mailbox-labels.ts';
import { awaitsSubtasks, openQuestion, openSleep, questionOfRun } from '../../owner/base/open-wait.ts';
import type { OwnerView } from '../../owner/view.ts';
import { scanMailboxes, scanTasks } from '../../scans/scan.ts';

/** Why a mailbox holds back its tasks. */
export const HOLDS = ['paused', 'handler', 'outage'] as const;
const WAITS = ['sleeping', 'postponed', 'backoff', 'questions', 'heldTasks'] as const;

/** A mailbox with one of these has its own series before the others. */
const FAULTS = [...HOLDS, 'setAsideWorkers'] as const;

type Fault = (typeof FAULTS)[number];
type Hold = (typeof HOLDS)[number];
type Wait = (typeof WAITS)[number];

/** The labels of a mailbox, its holds, its workers that are set aside, and the numbers of its waiting tasks. */
export interface WaitSeries extends Record<Fault | Wait | 'oldestQuestionSeconds', number> {
  readonly namespace: string;
  readonly mailbox: string;
}

/**
 * What the tasks in these shards wait for. At most `max` matching mailboxes have their own series: those with a fault, and then
 * those with the most waiting tasks. All others share the last series, so that sums are complete.
 */
export function* waitSeries(
  owners: readonly OwnerView[],
  globs: readonly Glob[],
  max: number,
  now: number,
): Sliced<WaitSeries[]> {
  const table = new SeriesTable(globs);
  yield* scanTasks(owners, (owner, slot) => {
    const { state } = owner;
    if (state.tasks.kind[slot] !== Kind.task) return;
    const hold = state.streams.get(slot)?.journal.hold;
    const askedAt = hold ? undefined : questionTime(state, slot, now);
    const wait = hold ? 'heldTasks' : askedAt === undefined ? delayOf(owner, slot, now) : 'questions';
    const series = wait && table.of(state.mailboxes.name(state.tasks.mailbox[slot]!));
    if (!series) return;
    series[wait]++;
    series.oldestQuestionSeconds = Math.max(series.oldestQuestionSeconds, (now - (askedAt ?? now)) / 1000);
  });
  const held = new Map<string, Hold>();
  yield* scanMailboxes(owners, (load, id) => {
    const { owner, mailboxes } = load;
    const setAside = load.setAside(id).length;
    const series = setAside > 0 && table.of(mailboxes.name(id));
    // The partitions of a capability have the same workers.
    if (series) series.setAsideWorkers = Math.max(series.setAsideWorkers, setAside);
    const hold = mailboxes.isForTasks(id) && holdOf(owner, id);
    if (hold) held.set(withoutPartition(mailboxes.name(id)), hold);
  });
  for (const [name, hold] of held) {
    const series = table.of(name);
    if (series) series[hold]++;
  }
  return table.finish(max);
}

/** When the open question of a task was first asked. Millions of tasks may wait, so the usual case decodes no event. */
function questionTime(state: StateView, slot: number, now: number): number | undefined {
  const stream = state.streams.get(slot);
  if (!stream) return undefined;
  const isSuspended = state.tasks.state[slot] === State.suspended;
  const shown = shownWait(stream.journal);
  // Only the event of the suspension separates the question from the opening of its wait.
  if (isSuspended && (!shown || stream.count <= shown.number + 2)) return state.tasks.notBefore[slot];
  const open = isSuspended ? openQuestion(state, slot) : questionOfRun(state, slot, now);
  return open && Number(open.question.atMs);
}

/** Agrees with `causeOf`, but decodes no event for the usual sleep. */
function delayOf({ state, queues }: OwnerView, slot: number, now: number): Wait | undefined {
  const { tasks, streams } = state;
  if (tasks.state[slot] !== State.queued) return undefined;
  const dueAt = tasks.notBefore[slot]!;
  const isDelayed = dueAt > now && !queues.ready.has(slot);
  const stream = isDelayed && streams.get(slot);
  if (stream && (nextTimeOf(stream.journal) === dueAt || openSleep(state, slot, now))) return 'sleeping';
  if (stream && awaitsSubtasks(state, slot, now)) return 'sleeping';
  if (queues.outages.isPostponed(slot)) return 'postponed';
  return isDelayed && tasks.deliveries[slot]! + tasks.attempts[slot]! > 0 ? 'backoff' : undefined;
}

function holdOf({ state, queues: { throttling } }: OwnerView, id: number): Hold | undefined {
  if (throttling.isPaused(id)) return 'paused';
  const gate = throttling.existingGate(state.mailboxes.name(id));
  if (gate?.isProbing) return 'outage';
  return gate?.isBackingOff ? 'handler' : undefined;
}

class SeriesTable {
  readonly #globs: readonly Glob[];
  readonly #own = new Map<string, WaitSeries>();
  readonly #other = emptySeries(OTHER, OTHER);

  constructor(globs: readonly Glob[]) {
    this.#globs = globs;
  }

  /** The series of a mailbox or partition; `undefined` for an internal mailbox. */
  of(partition: string): WaitSeries | undefined {
    const name = withoutPartition(partition);
    const known = this.#own.get(name);
    if (known || isInternal(namespaceOf(name))) return known;
    if (!this.#globs.some((glob) => glob.matches(bareName(name)))) return this.#other;
    const series = emptySeries(...labelsOf(name));
    this.#own.set(name, series);
    return series;
  }

  finish(max: number): WaitSeries[] {
    const other = this.#other;
    const ranked = [...this.#own.values()].sort(
      (a, b) => total(b, FAULTS) - total(a, FAULTS) || total(b, WAITS) - total(a, WAITS),
    );
    for (const series of ranked.splice(max)) {
      for (const key of [...FAULTS, ...WAITS]) other[key] += series[key];
      other.oldestQuestionSeconds = Math.max(other.oldestQuestionSeconds, series.oldestQuestionSeconds);
    }
    return [...ranked, other];
  }
}

function total(series: WaitSeries, keys: readonly (Fault | Wait)[]): number {
  return keys.reduce((sum, key) => sum + series[key], 0);
}

function emptySeries(namespace: string, mailbox: string): WaitSeries {
  const waits = {
    sleeping: 0,
    postponed: 0,
    backoff: 0,
    questions: 0,
    heldTasks: 0,
    oldestQuestionSeconds: 0,
  };
  return { namespace, mailbox, paused: 0, handler: 0, outage: 0, setAsideWorkers: 0, ...waits };
}
