import { HubError, TaskFailedError } from '../../src/client/index.ts';

/**
 * For `catch` on a sub-task that its parent can do without: undefined if it failed, timed out, or was refused, cancelled
 * or purged. Rethrows if the parent itself was aborted.
 */
export function ignoreFailedTask(error: unknown): undefined {
  if (error instanceof TaskFailedError) return undefined;
  if (error instanceof HubError && error.code !== 'cancelled') return undefined;
  throw error;
}

/** For `catch` on simulated traffic, which continues after a failure, a timeout or a refusal. Bugs still escape. */
export function ignoreHubError(error: unknown): void {
  if (!(error instanceof HubError) && (error as Error).name !== 'AbortError') throw error;
}
