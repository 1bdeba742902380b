import type { SelectorKind } from '../../core/erasure/selector.ts';
import type { ErasureDocument } from '../../wire/documents/erasure-document.ts';
import type { Restore } from './restores.ts';
import { mayUndo } from './restores.ts';

/** What no erasure removes. These are not warnings, so that a status without warnings stays possible. */
export const OUT_OF_REACH: readonly string[] = [
  'backups, snapshots and free blocks of disks',
  'copies in agents, receivers of webhooks and traces',
  "a task's id, mailbox, type and requester",
  'uploads that other tasks still use',
  'later tasks, and tasks that are neither selected nor descendants',
  'reruns that were stored without their lineage, unless they match the selector themselves',
  'the audit log, which names who has answered',
  'by header or conversation: waiting results that have no labels, such as those of event bus agents, if the history lacks their tasks',
];

const WHAT_TO_CHECK: Readonly<Record<SelectorKind, string>> = {
  task: "the id and the mailbox (a capability's mailbox is type:<name>)",
  conversation: 'the id of the conversation',
  header: 'the name and the value of the header',
};

const NATS_FILES =
  'the files of the NATS servers may keep bytes of the erased data until later traffic replaces them, ' +
  'which has no time limit; encrypt their volumes';

const RESTORED =
  'a backup from before the end of this erasure was restored, so the data may be back; repeat the erasure';

/**
 * Adds the warnings that follow from the state of an erasure and of its cluster. They are not stored.
 */
export function withCaveats(
  erasure: ErasureDocument,
  logKind: string,
  restores: readonly Restore[] = [],
): ErasureDocument {
  const { state, tasks, selects, isDryRun } = erasure;
  const warnings = [...erasure.warnings];
  if (state !== 'deleting' && tasks === 0)
    warnings.unshift(
      `no task matched the selector; check the namespace, and ${WHAT_TO_CHECK[selects]}, including case and white space`,
    );
  if (logKind === 'jetstream' && !isDryRun) warnings.push(NATS_FILES);
  if (restores.some((restore) => mayUndo(restore, erasure))) warnings.push(RESTORED);
  return { ...erasure, warnings };
}
