import { duration } from '../kinds.ts';
import { DAY, HOUR, key, ordered, section } from './builders.ts';

/** The configuration keys `session.*`. */
export function sessionSection() {
  return section('How client sessions are kept alive.', {
    heartbeatMs: key(duration(50, HOUR), '3s', 'Interval of heartbeats, which renew all leases.'),
    timeoutMs: key(
      duration(100, DAY),
      '10s',
      'Time without messages after which a session counts as disconnected.',
    ),
    graceMs: key(
      duration(0, DAY),
      '10s',
      'Time for a disconnected session to resume before its tasks are redelivered.',
    ),
  }).superRefine((session, check) => {
    ordered(check, 'session', session, 'heartbeatMs', 'timeoutMs');
  });
}
