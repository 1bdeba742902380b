import { count, duration, flag, oneOf, port, size, text, UNBOUNDED } from '../kinds.ts';
import { baseUrl, hostNames, origins } from '../origins.ts';
import { HOUR, key, MIB, optional, section } from './builders.ts';

/** The configuration keys `http.*`. */
export function httpSection() {
  return section('The HTTP API, and health, metrics, capacity and drain.', {
    host: key(
      text,
      '127.0.0.1',
      'Address to listen on. An address other than loopback needs tokens, or `insecure`.',
    ),
    port: key(port, '8080', 'Port to listen on.'),
    publicUrl: optional(
      baseUrl,
      'URL at which clients reach `port`, with the path prefix of a proxy. With `jwt.issuer`, MCP clients then sign in by themselves, and `/mcp` also accepts tokens whose audience is `<publicUrl>/mcp`.',
    ),
    privateHost: key(
      text,
      '127.0.0.1',
      'Address of `privatePort`. An address other than loopback needs tokens, or `insecure`.',
    ),
    privatePort: optional(
      port,
      'Port for all routes; `port` then serves only health checks and the task API, without administration. Default: `port` serves all routes.',
    ),
    publicAdministration: key(
      flag,
      'false',
      'With `privatePort`: whether `port` also serves the administration routes under `/v1/`, and so the whole console. `/metrics`, `/drain` and the other operational routes stay private.',
    ),
    maxConnections: key(
      count(1, 100_000),
      '1000',
      'Maximum number of open connections, apart from those of the API.',
    ),
    maxBodyBytes: key(
      size(0, MIB),
      '64KiB',
      'Largest request body. For the API, `limits.taskBytes` applies.',
    ),
    requestTimeoutMs: key(
      duration(100, HOUR),
      '10s',
      'Time for a request to arrive completely; for the API, its headers.',
    ),
    idleTimeoutMs: key(duration(100, HOUR), '5s', 'Time that a connection stays open between requests.'),
    api: optional(
      oneOf('on', 'local', 'off'),
      'Whether the console at `/`, the API under `/v1/`, A2A under `/a2a/` and MCP at `/mcp` are served: to all, only to this machine, or not at all. Default: `on`, but `local` if `insecure` is set and `grpc.host` is loopback.',
    ),
    apiMaxConnections: key(
      count(1, 1_000_000),
      '10000',
      'Open connections of the API and the console, capped at a quarter of the open-file limit of the process.',
    ),
    apiTimeoutMs: key(
      duration(100, HOUR),
      '1m',
      'Time for the body of an API request to arrive, and time that a client may pause while it reads a response or an event stream.',
    ),
    apiMaxBufferBytes: key(
      size(MIB, UNBOUNDED),
      '128MiB',
      'Memory for the request bodies and unread responses of the API. Beyond it, large ones are refused.',
    ),
    corsOrigins: key(
      origins,
      '',
      'Origins of the web pages that may call the API (CORS). On a broker without credentials, their requests from this machine count as local.',
    ),
    allowedHosts: key(
      hostNames,
      '',
      'With `insecure`: the public DNS names at which the API and the metrics answer, against DNS rebinding. IP addresses and private names are always accepted.',
    ),
  });
}
