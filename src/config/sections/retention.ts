import { count, duration } from '../kinds.ts';
import { key, optional, SECOND, section, YEAR } from './builders.ts';

/** The configuration keys `retention.*`. */
export function retentionSection() {
  return section('Retention of undelivered tasks, results and dead letters.', {
    taskMs: key(
      duration(SECOND, YEAR),
      '7d',
      'How long a task waits for a worker before it becomes a dead letter.',
    ),
    resultMs: key(
      duration(SECOND, YEAR),
      '24h',
      'Retention of undelivered results, and of kept results (`keep_result`).',
    ),
    payloadGraceMs: key(
      duration(SECOND, YEAR),
      '5m',
      'How long a large payload or result is kept after its last use, once no task or result refers to it.',
    ),
    deadLetterMs: key(duration(SECOND, YEAR), '14d', 'Retention of dead letters.'),
    deadPerMailbox: optional(
      count(0, 100_000_000),
      'Maximum number of dead letters of one mailbox. The oldest are deleted first. Default: no limit.',
    ),
    resultsPerMailbox: optional(
      count(1, 100_000_000),
      'Maximum number of waiting results of one agent, and of kept results of one mailbox. The oldest are deleted first. Default: no limit.',
    ),
  });
}
