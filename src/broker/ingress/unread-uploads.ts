import { State } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { entryBodyStart, entryLength } from '../../wire/records/entry.ts';
import type { BacklogOwner } from './large-backlogs.ts';

/** A count stays valid for a millisecond per this many entries, so that counting takes a small share of the time. */
const ENTRIES_PER_MS = 100;
const MIN_VALID_MS = 50;

/** The size of the uploads of a shard, by the id of the mailbox. */
interface Count {
  readonly byMailbox: Map<number, { readonly name: string; bytes: number }>;
  readonly validUntil: number;
}

/** Counts the uploads that results and dead letters refer to. It scans on demand, because only a full log needs them. */
export class UnreadUploads {
  readonly #clock: Clock;
  readonly #counts = new WeakMap<BacklogOwner, Count>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The bytes of the uploads in a mailbox for results or dead letters. */
  bytesOf(owner: BacklogOwner, mailbox: number): number {
    let count = this.#counts.get(owner);
    if (!count || count.validUntil < this.#clock.elapsed())
      this.#counts.set(owner, (count = this.#scan(owner)));
    const counted = count.byMailbox.get(mailbox);
    // Another mailbox may have got the id since the scan.
    return counted?.name === owner.state.mailboxes.name(mailbox) ? counted.bytes : 0;
  }

  #scan({ state: { tasks, mailboxes, batches } }: BacklogOwner): Count {
    const byMailbox: Count['byMailbox'] = new Map();
    for (let slot = 0; slot < tasks.end; slot++) {
      const id = tasks.mailbox[slot]!;
      if (tasks.state[slot] === State.free || !(mailboxes.isForResults(id) || mailboxes.isForDeadLetters(id)))
        continue;
      const [record, at] = [batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!];
      const ref = payloadRefIn(record, entryBodyStart(record, at), at + entryLength(record, at));
      if (!ref) continue;
      const counted = byMailbox.get(id) ?? { name: mailboxes.name(id), bytes: 0 };
      counted.bytes += Number(ref.size);
      byMailbox.set(id, counted);
    }
    return { byMailbox, validUntil: this.#clock.elapsed() + MIN_VALID_MS + tasks.end / ENTRIES_PER_MS };
  }
}
