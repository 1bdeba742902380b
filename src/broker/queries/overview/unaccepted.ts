import { replayVersionOf } from '../../../core/shard/journal-summary.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import type { Sliced } from '../../../std/slices.ts';
import { CONVERTED_REPLAY_VERSION } from '../../../wire/feature-level.ts';
import type { Consumer } from '../../owner/queues/consumer.ts';
import type { OwnerView } from '../../owner/view.ts';
import { scanTasks } from '../../scans/scan.ts';
import type { ShardLoad } from '../../scans/shard-load.ts';

/** The due tasks of a mailbox that none of its receivers accepts, and their types. */
export interface Unaccepted {
  readonly mailbox: string;
  tasks: number;
  readonly types: Set<string>;
}

interface Candidate extends Unaccepted {
  /** The highest replay version of the receivers that accept a type, or -1 if none does. */
  readonly versions: Map<string, number>;
}

/** Finds the due tasks whose type no receiver accepts, or whose journal is too new for those that do. */
export class UnacceptedTasks {
  readonly #candidates = new Map<OwnerView, Map<number, Candidate>>();

  /** Call for each mailbox. Only the shards of mailboxes that can have such tasks are scanned. */
  consider(load: ShardLoad, id: number): void {
    const { owner } = load;
    if (load.due(id) === 0 || !owner.queues.subscriptions.isServed(id)) return;
    if (receiversOf(owner, id).some(acceptsAll) || owner.queues.throttling.isPaused(id)) return;
    const candidates = this.#candidates.get(owner) ?? new Map<number, Candidate>();
    candidates.set(id, { mailbox: load.mailboxes.name(id), tasks: 0, types: new Set(), versions: new Map() });
    this.#candidates.set(owner, candidates);
  }

  /** Scans the tasks of the considered mailboxes. */
  *count(): Sliced<Unaccepted[]> {
    for (const [owner, candidates] of this.#candidates)
      yield* scanTasks([owner], (_, slot) => {
        const candidate = candidates.get(owner.state.tasks.mailbox[slot]!);
        if (candidate && owner.queues.ready.has(slot)) visit(owner, slot, candidate);
      });
    return [...this.#candidates.values().flatMap((all) => all.values())].filter(({ tasks }) => tasks > 0);
  }
}

function visit(owner: OwnerView, slot: number, candidate: Candidate): void {
  const { tasks, types, streams, mailboxes } = owner.state;
  const id = tasks.mailbox[slot]!;
  // Between two slices, the id may have gone to another mailbox.
  if (mailboxes.name(id) !== candidate.mailbox) return;
  const type = types.text(tasks.type[slot]!);
  let version = candidate.versions.get(type);
  if (version === undefined) {
    const accepting = receiversOf(owner, id).filter((receiver) => acceptsType(receiver, type));
    version = accepting.reduce((highest, receiver) => Math.max(highest, versionOf(receiver)), -1);
    candidate.versions.set(type, version);
  }
  if (version >= replayVersionOf(streams.get(slot)?.journal)) return;
  candidate.tasks++;
  candidate.types.add(type);
}

function receiversOf({ queues: { subscriptions } }: OwnerView, id: number): readonly Consumer[] {
  return subscriptions.hasWorkers(id) ? subscriptions.workers(id) : subscriptions.consumingListeners(id);
}

function acceptsAll(receiver: Consumer): boolean {
  return !receiver.filtered && versionOf(receiver) >= CONVERTED_REPLAY_VERSION;
}

/** A listener gets no task with steps. */
function versionOf({ listener, sink }: Consumer): number {
  return listener ? 0 : (sink.replayVersion ?? 0);
}
