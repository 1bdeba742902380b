import type { Hub } from '../../client/index.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { capConnections } from '../../std/system.ts';
import { count } from '../output/format.ts';
import type { BenchPlan } from './plan.ts';

/** Connections that are opened at a time. With thousands at once, the last ones would time out. */
const CONCURRENT_CONNECTS = 25;
/** Open files of the process apart from its sessions. */
const OTHER_FILES = 64;
/** The fault proxy adds two sockets to that of a session. */
const FILES_WITH_PROXY = 3;

/** @throws HubError `invalid` if this process may not open a file for each connection of the plan. */
export function checkOpenFiles({ sessions, breakMs }: BenchPlan): void {
  const needed = sessions * (breakMs > 0 ? FILES_WITH_PROXY : 1) + OTHER_FILES;
  const allowed = capConnections(1, needed);
  if (allowed >= needed) return;
  const message = `${count(sessions)} connections need ${count(needed)} open files, but this process may have ${count(allowed)}: raise the hard limit (ulimit -Hn), or lower --sessions`;
  throw new HubError('invalid', message, { field: '--sessions' });
}

/**
 * Adds sessions to `hubs` until there are `sessions`, or the signal is aborted. The caller closes them, also after a
 * failure.
 */
export async function connectAll(
  hubs: Hub[],
  sessions: number,
  connect: () => Promise<Hub>,
  signal: AbortSignal,
): Promise<void> {
  while (hubs.length < sessions && !signal.aborted) {
    const length = Math.min(CONCURRENT_CONNECTS, sessions - hubs.length);
    const outcomes = await Promise.allSettled(Array.from({ length }, connect));
    for (const outcome of outcomes) if (outcome.status === 'fulfilled') hubs.push(outcome.value);
    const failure = outcomes.find((outcome) => outcome.status === 'rejected');
    if (failure !== undefined) throw explained(toHubError(failure.reason), hubs.length, sessions);
  }
}

function explained(cause: HubError, opened: number, sessions: number): HubError {
  if (opened === 0) return cause;
  const { code, field, limit } = cause;
  // A broker resets connections beyond grpc.maxConnections, and so can't name that limit.
  const advice =
    code === 'unavailable' && limit === undefined
      ? '; check grpc.maxConnections, and the open-file limits of the broker and of this process'
      : '';
  const message = `only ${count(opened)} of ${count(sessions)} connections were opened${advice}. The next one failed: ${cause.message}`;
  return new HubError(code, message, { field, limit, cause });
}
