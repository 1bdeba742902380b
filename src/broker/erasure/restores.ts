import { z } from 'zod';
import type { Store, StoredDocument } from '../../cluster/store.ts';
import { read, update } from '../../cluster/update.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import { readDocument } from '../../wire/documents/json.ts';

/** One document for all erasures, because a restore may undo thousands. */
const DOCUMENT = 'restored-backups';
const RESTORE = z.object({
  /** When the backup began, in Unix milliseconds. */
  backupAtMs: z.number(),
  /** When the last erasure before the restore was created. */
  untilMs: z.number(),
});
const RESTORES = z.object({ restores: z.array(RESTORE) });

/** A restore that may have brought erased data back. */
export type Restore = Readonly<z.output<typeof RESTORE>>;

/** Also true for an erasure that has found no task, because its tasks may have expired since the backup. */
export function mayUndo({ backupAtMs, untilMs }: Restore, erasure: ErasureDocument): boolean {
  const { isDryRun, createdAtMs, doneAtMs = Infinity } = erasure;
  return !isDryRun && doneAtMs >= backupAtMs && createdAtMs <= untilMs;
}

/** Rejects with the errors of the store. */
export async function readRestores(store: Store): Promise<Restore[]> {
  return restoresIn(await read(store, DOCUMENT));
}

/** Records that a backup is being restored, and resolves with those of the erasures that it may undo. */
export async function recordRestore(
  store: Store,
  backupAtMs: number,
  erasures: readonly ErasureDocument[],
): Promise<ErasureDocument[]> {
  const untilMs = erasures.reduce((latest, { createdAtMs }) => Math.max(latest, createdAtMs), 0);
  const restore = { backupAtMs, untilMs };
  const undone = erasures.filter((erasure) => mayUndo(restore, erasure));
  if (undone.length === 0) return [];
  await update(store, DOCUMENT, (stored) => {
    const needed = restoresIn(stored).filter(
      (earlier) =>
        earlier.untilMs > untilMs || erasures.some((one) => mayUndo(earlier, one) && !mayUndo(restore, one)),
    );
    const value = JSON.stringify({ restores: [...needed, restore] });
    return value === stored?.value ? undefined : value;
  });
  return undone;
}

function restoresIn(stored: StoredDocument | undefined): Restore[] {
  return stored ? readDocument(DOCUMENT, RESTORES, stored.value).restores : [];
}
