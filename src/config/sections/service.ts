import { text } from '../kinds.ts';
import { key, optional, section } from './builders.ts';

/** The configuration keys `service.*`. */
export function serviceSection() {
  return section('The identity of this broker.', {
    name: optional(text, 'Name of this broker in logs, metrics and `/capacity`. Default: the host name.'),
    version: optional(text, 'Version that health checks report. Default: that of the package.'),
    environment: key(
      text,
      'development',
      'Environment named in logs, such as `development` or `production`.',
    ),
  });
}
