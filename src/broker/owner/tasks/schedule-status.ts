import type { Repeat } from '../../../core/cron.ts';
import { CronSchedule, runId } from '../../../core/cron.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { NONE } from '../../../core/shard/task-table.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { taskHash } from '../../../wire/native/tasks/task-scan.ts';
import { entryHash } from '../../../wire/records/entry.ts';
import { fieldsOf } from '../base/task-fields.ts';

/** What {@link unfinishedRunOf} reads. */
interface Shard {
  readonly idKey: IdKey;
  readonly state: StateView;
  readonly leaseTable: { hasEnded(slot: number): boolean };
}

/** The id of a schedule's latest run, if that is live in the schedule's mailbox, or still in the outbox. */
export function unfinishedRunOf({ idKey, state, leaseTable }: Shard, schedule: number): string | undefined {
  const id = runId(fieldsOf(state, schedule).id, state.tasks.accepted[schedule]!);
  const hash = taskHash(idKey, state.mailboxes.name(state.tasks.mailbox[schedule]!), id);
  const entry = state.dedup.findHash(hash);
  if (entry < 0) {
    const isSent = state.outbox.has((message) =>
      entryHash(message.entry, 0).every((word, at) => word === hash[at]),
    );
    return isSent ? id : undefined;
  }
  const slot = state.dedup.slot(entry);
  return slot !== NONE && !leaseTable.hasEnded(slot) ? id : undefined;
}

/** The first occurrence between a schedule's last run and its next due time, or 0. All times are Unix milliseconds. */
export function firstSkipped(repeat: Repeat, last: number, due: number): number {
  try {
    const first = new CronSchedule(repeat).next(last);
    return first < due ? first : 0;
  } catch {
    return 0; // `Schedules` logs a time zone that this broker does not know.
  }
}
