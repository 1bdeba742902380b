import type { Config } from '../config/schema.ts';
import type { History } from '../history/history.ts';
import { NO_HISTORY } from '../history/history.ts';
import type { Logger } from '../std/logger.ts';
import type { Backend } from './backend.ts';

/** The history of a running broker. */
export interface OpenHistory extends History {
  /** Call after the broker has stopped. */
  close(): Promise<void>;
}

/** Opens the stores that `data.log` and `history` select. */
export function openHistory(_config: Config, _backend: Backend, _logger: Logger): Promise<OpenHistory> {
  return Promise.resolve({ ...NO_HISTORY, close: () => Promise.resolve() });
}
