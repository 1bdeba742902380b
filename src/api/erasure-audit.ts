import type { Audit } from '../auth/audit.ts';
import { DEFAULT_NAMESPACE } from '../core/namespace.ts';
import type { ErasureDocument } from '../wire/documents/erasure-document.ts';

/** Logs the outcome of an erasure or a dry run. The entry of `eraseTasks` says only that it has started. */
export function auditErasureEnd(audit: Audit, erasure: ErasureDocument): void {
  const { id, namespace, requestedBy, selects, isDryRun, tasks, warnings } = erasure;
  const actor = { who: requestedBy, peer: '', ...(namespace !== DEFAULT_NAMESPACE && { namespace }) };
  audit.ended(actor, 'endErasure', `${isDryRun ? 'dry run' : 'erasure'} by ${selects}: ${id}`, {
    tasks,
    warnings,
  });
}
