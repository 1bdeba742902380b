import { duration } from '../kinds.ts';
import { HOUR, key, section } from './builders.ts';

/** The configuration keys `stop.*`. */
export function stopSection() {
  return section('Graceful shutdown.', {
    deadlineMs: key(
      duration(0, HOUR),
      '20s',
      'Time for workers to finish their tasks before the broker exits. Workers keep their unfinished tasks, and resume when the broker is back.',
    ),
  });
}
