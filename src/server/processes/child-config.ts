import { hostname } from 'node:os';
import type { Config } from '../../config/schema.ts';
import { portOf } from '../../config/schema.ts';

/** The configuration of one child process. */
export interface ChildConfig {
  readonly config: Config;
  /** The port at which clients reach this particular child; undefined if they are never redirected to it. */
  readonly ownPort: number | undefined;
}

/** The base name of all children: for `pod-0`, they are `pod-0.w1`, `pod-0.w2` and so on. */
export function baseName({ service }: Config): string {
  return service.name ?? hostname();
}

/**
 * Derives the configuration of child `index`, from 1: a broker with its own name and address. Memory limits are divided
 * among the children; all other limits apply to each of them.
 */
export function childConfig(config: Config, index: number): ChildConfig {
  const { workers, service, limits, grpc, http, cluster } = config;
  const { address } = cluster;
  const part = (bytes: number): number => Math.floor(bytes / workers);
  return {
    config: {
      ...config,
      workers: 1,
      service: { ...service, name: `${baseName(config)}.w${index}` },
      limits: { ...limits, memoryHighWaterBytes: part(limits.memoryHighWaterBytes) },
      grpc: { ...grpc, maxBufferBytes: part(grpc.maxBufferBytes) },
      http: { ...http, apiMaxBufferBytes: part(http.apiMaxBufferBytes) },
      cluster: { ...cluster, ...(address === undefined ? {} : { address: offsetPort(address, index) }) },
    },
    ownPort: address === undefined ? undefined : grpc.port + index,
  };
}

function offsetPort(address: string, index: number): string {
  const port = portOf(address) ?? 0;
  return `${address.slice(0, address.lastIndexOf(':'))}:${port + index}`;
}
