import { texts } from './kinds.ts';
import type { Kind } from './kinds.ts';

/** NATS server URLs, which may contain credentials. */
export const natsServers: Kind<readonly string[]> = {
  ...texts,
  secret: true,
  accepts: 'one or more addresses or URLs',
  format: (urls) => urls.map((url) => url.replace(/^([a-z]+:\/\/)?.*@/is, '$1(hidden)@')).join(', '),
};
