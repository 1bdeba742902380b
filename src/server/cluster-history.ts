import type { Config } from '../config/schema.ts';
import type { History } from '../history/history.ts';
import type { Logger } from '../std/logger.ts';
import type { Backend } from './backend.ts';

/** The stores of a cluster's history. A store is `undefined` if NATS refuses its stream. */
export interface ClusterHistory extends Pick<History, 'records' | 'index'> {
  /** Call after the broker has stopped. */
  close(): Promise<void>;
}

/** Opens the history on NATS. Call only if `history.enabled` is set and `data.log` is `jetstream`. */
export function openClusterHistory(
  _config: Config,
  _backend: Backend,
  _logger: Logger,
): Promise<ClusterHistory> {
  return Promise.resolve({ records: undefined, index: undefined, close: () => Promise.resolve() });
}
