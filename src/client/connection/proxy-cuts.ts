import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { Logger } from '../base/logger.ts';

/** How grpc-js reports an HTTP/2 stream reset. A broker ends a stream with a gRPC status instead. */
const STREAM_RESET = /RST_STREAM|Stream closed with error code|^Call cancelled$/;
/** Consecutive resets that count as cuts even if a load balancer picks another broker each time. */
const RESETS_IN_A_ROW = 3;
/** Slightly below nginx's default `client_max_body_size`. */
const SIZE_LIMIT_BYTES = 1_000_000;
/** Below the default stream timeouts of common proxies. */
const TIMEOUT_MS = 10_000;
const WARNING_INTERVAL_MS = 600_000;

/**
 * Detects that a proxy cuts the session's stream, and logs the likely cause.
 *
 * A proxy also resets the stream when the broker behind it crashes. So a reset counts as a cut only if the next
 * connection attempt succeeds, and either the same broker resumes the session or the resets keep recurring.
 */
export class ProxyCutDetector {
  private readonly clock: Clock;
  private readonly logger: Logger;
  private connection: { readonly broker: string; readonly openedAt: number } | undefined;
  /** Set if the last connection ended with a stream reset. */
  private reset: { readonly broker: string; readonly cause: string; readonly count: number } | undefined;
  private lastCut: { readonly cause: string; readonly at: number } | undefined;
  private warnedAt = -Infinity;

  constructor(clock: Clock, logger: Logger) {
    this.clock = clock;
    this.logger = logger;
  }

  /** Called when a broker has accepted a connection. */
  connected(broker: string, resumed: boolean): void {
    const { reset } = this;
    const now = this.clock.elapsed();
    this.connection = { broker, openedAt: now };
    if (reset === undefined) return;
    if (!(resumed && broker === reset.broker) && reset.count < RESETS_IN_A_ROW) return;
    this.lastCut = { cause: reset.cause, at: now };
    if (now - this.warnedAt < WARNING_INTERVAL_MS) return;
    this.warnedAt = now;
    this.logger.warn({ broker }, reset.cause);
  }

  /** Called when a connection has ended, or a connection attempt has failed. */
  disconnected(error: HubError, sentBytes: number): void {
    const { connection, reset } = this;
    this.connection = this.reset = undefined;
    if (connection === undefined || !STREAM_RESET.test(error.message)) return;
    const cause = describeCut(sentBytes, this.clock.elapsed() - connection.openedAt);
    this.reset = { broker: connection.broker, cause, count: (reset?.count ?? 0) + 1 };
  }

  /** Describes the last cut, if it happened within the last `ms` milliseconds. */
  causeWithin(ms: number): string | undefined {
    const { lastCut } = this;
    return lastCut !== undefined && this.clock.elapsed() - lastCut.at <= ms ? lastCut.cause : undefined;
  }
}

function describeCut(sentBytes: number, ageMs: number): string {
  const causes: string[] = [];
  if (sentBytes >= SIZE_LIMIT_BYTES) causes.push('a request size limit (nginx: client_max_body_size)');
  if (sentBytes < SIZE_LIMIT_BYTES || ageMs >= TIMEOUT_MS)
    causes.push('a stream timeout (nginx: grpc_read_timeout, client_body_timeout)');
  const when = `after ${(ageMs / 1_000).toFixed(1)} s and ${sentBytes} bytes sent`;
  return `a proxy cut the session ${when}, probably because of ${causes.join(' or ')}; see docs/operating/proxies.md`;
}
