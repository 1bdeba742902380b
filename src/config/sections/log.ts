import { logLevel, oneOf } from '../kinds.ts';
import { key, section } from './builders.ts';

/** The configuration keys `log.*`. */
export function logSection() {
  return section('What the broker logs to standard error.', {
    level: key(logLevel, 'info', 'Minimum level to log.'),
    format: key(oneOf('auto', 'json', 'pretty'), 'auto', '`auto`: pretty on a terminal, otherwise JSON.'),
  });
}
