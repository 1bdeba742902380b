import { count, duration, port, size, sizeOrShare, text, UNBOUNDED } from '../kinds.ts';
import { DAY, HOUR, key, KIB, MIB, SECOND, section, YEAR } from './builders.ts';

/** The configuration keys `grpc.*`. A percentage is a share of `memoryBytes`. */
export function grpcSection(memoryBytes: number) {
  return section('The gRPC services.', {
    host: key(
      text,
      '127.0.0.1',
      'Address to listen on. A non-loopback address requires credentials, or `insecure`.',
    ),
    port: key(port, '50051', 'Port to listen on.'),
    maxMessageBytes: key(
      size(64 * KIB, 64 * MIB),
      '8MiB',
      'Largest message accepted, after decompression. A message may be a batch.',
    ),
    keepaliveMs: key(duration(SECOND, DAY), '30s', 'Idle time before a keepalive ping is sent.'),
    keepaliveTimeoutMs: key(
      duration(100, HOUR),
      '10s',
      'Time to answer a keepalive ping before the connection is closed.',
    ),
    maxConnectionAgeMs: key(
      duration(SECOND, YEAR),
      '30m',
      'Age at which a connection gets GOAWAY and takes no new calls, so that clients spread over brokers (± 10 % jitter). Above 22 days: no limit.',
    ),
    maxConnectionAgeGraceMs: key(
      duration(0, YEAR),
      '0',
      'Time that running calls may continue after `grpc.maxConnectionAgeMs`. 0, or above 22 days: no limit.',
    ),
    maxConcurrentStreams: key(
      count(1, 1_000_000),
      '1000',
      'Concurrent calls on one connection. If the broker has credentials, at most 100 until a call is authenticated.',
    ),
    maxConnections: key(
      count(1, 1_000_000),
      '10000',
      'Open connections, capped at half the open-file limit of the process. Above 90 % of it, the oldest idle connections are closed.',
    ),
    idleTimeoutMs: key(
      duration(SECOND, YEAR),
      '10m',
      'Time after which a connection without calls is closed.',
    ),
    requestTimeoutMs: key(
      duration(50, DAY),
      '30s',
      'Time for a request, or the first message of a stream, to arrive completely, and for a client to read a unary response.',
    ),
    maxConnectionBytes: key(
      size(MIB, UNBOUNDED),
      '64MiB',
      'Memory for the requests and unread responses of one connection. Beyond it, the newest large calls are refused.',
    ),
    maxBufferBytes: key(
      sizeOrShare(16 * MIB, memoryBytes),
      '20%',
      'Memory for the requests and unread responses of all connections. Beyond it, the newest large calls of the client that holds most are refused.',
    ),
    handshakeTimeoutMs: key(
      duration(50, HOUR),
      '10s',
      'Time for a new connection to complete its TLS handshake and start HTTP/2.',
    ),
  });
}
