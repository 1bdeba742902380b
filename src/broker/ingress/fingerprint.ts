import { hash } from 'node:crypto';
import { isGeneratedName } from '../../core/generated-name.ts';
import { bareName } from '../../core/namespace.ts';
import { SCHEDULE_FINGERPRINT } from '../../core/shard/chosen-ids.ts';
import { packFingerprint } from '../../core/shard/id-verdict.ts';
import { Flag, Kind } from '../../core/shard/task-table.ts';
import { fnv1aText } from '../../std/hash/fnv1a.ts';
import type { TaskScan } from '../../wire/native/tasks/task-scan.ts';

/**
 * The number that tells a repeat of a task from another task with its id. `scan` has read the task from `bytes`.
 * `content` stands for a payload whose encoding varies.
 *
 * Only the payload and the requester count, however the payload travels. A program without a name is the same
 * requester after a restart. A kept result and a sub-task are for every requester with the same payload.
 * Logs and backups store fingerprints, so the function must never change.
 */
export function fingerprintOf(scan: TaskScan, bytes: Uint8Array, content?: Uint8Array): number {
  if (scan.head.kind === Kind.schedule) return SCHEDULE_FINGERPRINT;
  const digest =
    scan.payloadRef?.sha256 ??
    hash('sha256', content ?? bytes.subarray(scan.payloadStart, scan.payloadEnd), 'buffer');
  const requester = bareName(scan.requester);
  const name = fnv1aText(isGeneratedName(requester) ? '' : requester);
  // A reference that has not been checked yet may have a shorter checksum.
  const [a = 0, b = 0, c = 0, d = 0] = digest;
  const payload = ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
  const isKept = scan.keepResult && (scan.head.flags & Flag.wantsResult) !== 0;
  return packFingerprint(payload, name, isKept || scan.parent !== undefined);
}
