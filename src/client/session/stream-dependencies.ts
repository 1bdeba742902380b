import type { Clock, Random } from '../../std/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { Session } from './session.ts';

/** What the functions for streams and inputs need from a connection. */
export interface StreamDependencies {
  readonly session: Session;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Timeout of unary calls, in milliseconds. */
  readonly callMs: number;
}
