import type { GrpcOptions, GrpcParts, Service } from '../../src/transport/grpc/server.ts';
import { GrpcServer } from '../../src/transport/grpc/server.ts';
import { silent } from '../../src/std/logger.ts';
import { systemClock, systemRandom } from '../../src/std/system.ts';

/** Starts a gRPC port with these services, and limits that no test meets by accident. */
export async function grpcPort(
  services: readonly Service[] = [],
  options: Partial<GrpcOptions> = {},
  parts: Partial<GrpcParts> = {},
): Promise<{ readonly port: number; readonly edge: GrpcServer } & AsyncDisposable> {
  const edge = new GrpcServer(
    services,
    {
      clock: systemClock,
      random: systemRandom,
      logger: silent,
      counts: { limit() {}, broken() {} },
      ...parts,
    },
    {
      host: '127.0.0.1',
      port: 0,
      maxMessageBytes: 2 ** 20,
      keepaliveMs: 60_000,
      keepaliveTimeoutMs: 60_000,
      maxConnectionAgeMs: 600_000,
      maxConnectionAgeGraceMs: 0,
      maxConcurrentStreams: 1000,
      handshakeTimeoutMs: 60_000,
      idleTimeoutMs: 60_000,
      requestTimeoutMs: 60_000,
      maxConnections: 100,
      maxConnectionBytes: 2 ** 26,
      maxBufferBytes: 2 ** 27,
      maxResetsPerSecond: 1000,
      maxPingsPerSecond: 1000,
      penaltyMs: 0,
      ...options,
    },
  );
  const port = await edge.listen();
  return { port, edge, [Symbol.asyncDispose]: () => edge.close(100) };
}
