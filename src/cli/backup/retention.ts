import { basename } from 'node:path';
import type { Screen } from '../../std/terminal.ts';
import { warn } from '../output/output.ts';

const NAMED_BACKUPS = 10;

/** Which old backups a successful backup deletes. */
export interface Retention {
  /** How many backups stay. Default: all. */
  readonly keep?: number;
  /** Whether `keep` also counts the backups of the clusters that this one was restored from, which may still be running. */
  readonly prunePredecessors?: boolean;
}

/** Names the backups that `keep` has not counted, if there are any. */
export function warnOfForeignBackups(
  screen: Screen,
  folder: string,
  paths: readonly string[],
  { prunePredecessors }: Retention,
): void {
  if (paths.length === 0) return;
  const names = paths.slice(0, NAMED_BACKUPS).map((path) => basename(path));
  if (paths.length > names.length) names.push(`and ${paths.length - names.length} older`);
  const advice = prunePredecessors
    ? '--prune-predecessors deletes only backups that it can read, which needs s3:GetObject in a bucket'
    : 'if this cluster was restored from a cluster that no longer runs, you can add --prune-predecessors';
  warn(
    screen,
    `${folder} has backups of other clusters or of unknown origin (${paths.length}), which --keep has left: ${names.join(', ')}; delete those that you no longer need; ${advice}`,
  );
}
