import { nameOfNamespace } from '../../core/namespace.ts';
import { HubError, invalid } from '../../std/errors.ts';
import type { BackupItem, UnfinishedErasure } from '../../wire/gen/agenthub/v1/admin_pb.ts';

/** The most erasures that a refusal names. */
const MAX_NAMED = 10;

/** For keys that the cluster had when it was backed up, and has deleted since. */
export const KEYS_LEFT_OUT =
  'the key of task tokens was not restored, because this cluster has deleted it since the backup; its tokens stay revoked';

/** For keys of which the cluster can't know whether they were deleted. */
export const KEYS_RESTORED =
  "the backup's task tokens are valid in this cluster; if you have revoked them since the backup, delete the signing key again";

/**
 * Says which erasures must be repeated, and that side effects may repeat. A restore can't leave erased data out, because a
 * finished erasure keeps nothing that identifies the data.
 *
 * @param first the first item of the backup
 * @param undone the erasures of the target that were not done when the backup began
 * @throws HubError `invalid` unless the item has a time
 */
export function erasureWarnings(
  first: BackupItem,
  undone: readonly Pick<UnfinishedErasure, 'id' | 'namespace'>[],
): string[] {
  const byNamespace = Map.groupBy([...first.unfinishedErasures, ...undone], ({ namespace }) => namespace);
  const named = Array.from(byNamespace, ([namespace, erasures]) => {
    const ids = [...new Set(erasures.map(({ id }) => id))].join(', ');
    return `repeat these erasures in the namespace ${nameOfNamespace(namespace)}, because the backup may have their data: ${ids}`;
  });
  return [
    `a restore brings back data that was erased later: before you start the agents, repeat every erasure that was not done by ${startOf(first).toISOString()}, ` +
      'in all namespaces; check your own records, because this cluster may not know all of them. ' +
      'Also reconcile payments and other side effects: later answers and steps are lost, and an ended task that is published again may run again with new step keys',
    ...named,
  ];
}

/** The refusal of a backup that may have the data of these erasures. */
export function erasedDataRefusal(undone: readonly Pick<UnfinishedErasure, 'id' | 'namespace'>[]): HubError {
  const shown = undone
    .slice(0, MAX_NAMED)
    .map(({ id, namespace }) => `${id} in ${nameOfNamespace(namespace)}`);
  const more = undone.length > MAX_NAMED ? `, and ${undone.length - MAX_NAMED} more` : '';
  return new HubError(
    'precondition',
    `the backup may have data that this cluster has erased since (${shown.join(', ')}${more}); ` +
      'restore it with --with-erased-data, and then repeat those erasures',
  );
}

/** When the backup with this first item began. @throws HubError `invalid` */
export function startOf({ item }: BackupItem): Date {
  const start = new Date(Number(item.value));
  if (Number.isNaN(start.getTime())) throw invalid('started_at_ms', 'is not a time');
  return start;
}
