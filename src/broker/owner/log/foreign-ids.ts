import type { Dedup } from '../../../core/shard/dedup.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, NONE } from '../../../core/shard/task-table.ts';
import { idKey } from '../../../std/hash/id-hash.ts';
import { readTaskFields, rehashed, taskHash } from '../../../wire/native/tasks/task-scan.ts';
import type { Entry } from '../../../wire/records/entry.ts';
import type { IdGroup } from '../../../wire/records/id-group.ts';

/** Adds the ids that another shard or a backup has for this mailbox, and returns the entries of those that were new. */
export function addIds(dedup: Dedup, mailbox: string, { to, generation, ids }: IdGroup): number[] {
  const home = { mailbox, to, generation };
  return ids.flatMap((id) => {
    const hash = id.hash.with(0, rehashed(id.hash[0]!, to, mailbox));
    return isOpen(dedup, hash) ? dedup.remember({ ...id, hash }, home) : [];
  });
}

/** If a restored id is that of this new task, makes it known under the task's hash, so that the task is a duplicate. */
export function matchRestoredId(dedup: Dedup, mailbox: string, entry: Entry, task: Uint8Array): void {
  const { a, b, c, d, flags } = entry;
  if (flags & Flag.child || dedup.find(a, b, c, d) >= 0) return;
  const { id } = readTaskFields(task);
  const { homes } = dedup;
  for (const generation of homes.generations.values()) {
    const restored = taskHash(idKey(generation), mailbox, id);
    const found = dedup.findHash(restored);
    const home = found < 0 ? undefined : homes.get(found);
    if (!home) continue;
    const word = homes.word(found) === restored[1] ? b : homes.word(found);
    const known = { outcome: dedup.outcome(found), fingerprint: dedup.fingerprint(found), word };
    return void dedup.remember({ ...known, hash: Uint32Array.of(a, b, c, d) }, { ...home, generation: '' });
  }
}

/** Whether this shard neither has a task with the id, nor knows how one has ended. */
function isOpen(dedup: Dedup, hash: Uint32Array): boolean {
  const entry = dedup.findHash(hash);
  if (entry < 0) return true;
  const outcome = dedup.outcome(entry);
  return dedup.slot(entry) === NONE && (outcome === Outcome.moved || outcome === Outcome.rejected);
}
