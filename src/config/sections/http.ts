import { count, duration, port, size, text } from '../kinds.ts';
import { HOUR, key, MIB, optional, section } from './builders.ts';

/** The configuration keys `http.*`. */
export function httpSection() {
  return section('Health, metrics, capacity and drain over HTTP.', {
    host: key(
      text,
      '127.0.0.1',
      'Address to listen on. An address other than loopback needs tokens, or `insecure`.',
    ),
    port: key(port, '8080', 'Port to listen on.'),
    privateHost: key(
      text,
      '127.0.0.1',
      'Address of `privatePort`. An address other than loopback needs tokens, or `insecure`.',
    ),
    privatePort: optional(
      port,
      'Port for all routes except health checks; `port` then serves only health checks. Default: `port` serves all routes.',
    ),
    maxConnections: key(count(1, 100_000), '1000', 'Maximum number of open connections.'),
    maxBodyBytes: key(size(0, MIB), '64KiB', 'Largest request body.'),
    requestTimeoutMs: key(duration(100, HOUR), '10s', 'Time for a request to arrive completely.'),
    idleTimeoutMs: key(duration(100, HOUR), '5s', 'Time that a connection stays open between requests.'),
  });
}
