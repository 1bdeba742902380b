import { count, duration, oneOf } from '../kinds.ts';
import { path } from '../paths.ts';
import { throttles } from '../throttle.ts';
import { DAY, key, optional, ordered, section, YEAR } from './builders.ts';

/** The configuration keys `delivery.*`. */
export function deliverySection() {
  return section('How tasks reach workers.', {
    maxAttempts: key(count(1, 255), '5', 'Attempts after which a task becomes a dead letter.'),
    backoffInitialMs: key(
      duration(0, DAY),
      '1s',
      'Delay before the second attempt, reduced by random jitter of up to half. It doubles with each attempt.',
    ),
    backoffMaxMs: key(duration(0, DAY), '1m', 'Longest delay between two attempts.'),
    maxRunMs: key(
      duration(0, YEAR),
      '0',
      'Time limit for an attempt, unless the task has its own (`max_run_ms`). Then the worker is told to stop, and the task is retried. 0: no limit.',
    ),
    maxOutageMs: key(
      duration(0, DAY),
      '1h',
      "How long a task is postponed without using attempts while its model's provider is unavailable. 0: such failures use attempts, and mailboxes have no circuit breaker.",
    ),
    setAsideAfter: key(
      count(0, 1000),
      '3',
      'A worker that only fails gets only trial tasks once other workers have completed this many of its failed tasks. After this many failures in a row, a last attempt waits for a better worker. 0: no worker is set aside, and no last attempt waits for a busy worker.',
    ),
    balance: key(
      oneOf('round-robin', 'capacity'),
      'round-robin',
      'Which competing worker gets the next task: each in turn, or the one with the most free capacity.',
    ),
    throttles: key(
      throttles,
      '',
      'Cluster-wide limits for mailboxes: concurrency limits (`type:gpt-*=5`) or rate limits (`type:crawl=60/1m`). A limit can count cost, and be shared (`type:gpt-*=90000 cost/1m shared openai`). All throttles that match a mailbox apply.',
    ),
    throttlesFile: optional(path, 'File with more throttles, one per line. Reloaded when it changes.'),
  }).superRefine((delivery, check) => {
    ordered(check, 'delivery', delivery, 'backoffInitialMs', 'backoffMaxMs');
  });
}
