import { duration, flag, size, texts, UNBOUNDED } from '../kinds.ts';
import { key, MIB, optional, SECOND, section, YEAR } from './builders.ts';

/** The configuration keys `history.*`. */
export function historySection() {
  return section('The history of ended tasks.', {
    enabled: key(flag, 'true', 'Whether ended tasks are stored.'),
    maxAgeMs: key(duration(SECOND, YEAR), '7d', 'Retention of ended tasks.'),
    maxBytes: key(
      size(MIB, UNBOUNDED),
      '1GiB',
      'Largest size of the history. The oldest tasks are deleted first.',
    ),
    omitPayloads: optional(
      texts,
      'Mailboxes whose payloads, output and results are not stored, as patterns such as `type:payroll-*`.',
    ),
  });
}
