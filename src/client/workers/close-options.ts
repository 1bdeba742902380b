import type { Logger } from '../base/logger.ts';
import { isPlainObject } from '../values/schema.ts';

interface CloseOptions {
  readonly graceMs?: number | undefined;
}

/**
 * The grace period of a call of `close`. Wrong options only get a warning, because a refusal would leave the workers open.
 * The name of a signal and an event get none, because `close` may be their listener.
 */
export function graceOf(options: CloseOptions, defaultMs: number, logger: Logger): number {
  const { graceMs = defaultMs } = options;
  const isMisnamed = isPlainObject(options) && !('graceMs' in options) && Object.keys(options).length > 0;
  if (isMisnamed || typeof options === 'number') {
    const given = isMisnamed ? Object.keys(options).join(', ') : 'a number';
    logger.warn(
      {},
      `close() ignores ${given}, so the grace period is ${graceMs} ms; call close({ graceMs })`,
    );
  }
  return graceMs;
}
