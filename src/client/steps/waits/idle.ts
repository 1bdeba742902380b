/** What a blocked handler waits for, and how long it must be quiet before its task is suspended. Pure. */
import { WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Journal } from '../journal.ts';
import type { Scope } from '../scope.ts';
import {
  INPUT_QUIET_MS,
  LOSER_QUIET_MS,
  MAX_REQUEST_QUIET_MS,
  MIN_QUIET_MS,
  MIN_REQUEST_QUIET_MS,
  QUESTION_QUIET_MS,
  QUIET_PER_REQUEST_MS,
} from '../time-limits.ts';

interface Position {
  readonly scope: string;
  readonly position: number;
}

/** A blocked handler. The first three fields are those of `agenthub.v1.Idle`. */
export interface Idle {
  readonly waits: string[];
  readonly subtasks: string[];
  readonly scopes: Position[];
  readonly quietMs: number;
  /** How often the task was suspended too early at these positions. */
  readonly prematureCount: number;
  /** Whether a single timer is all that is pending, which always suspends the task. */
  readonly isSleeping: boolean;
}

/** @param isUrgent whether the worker is stopping, or this run has opened a question, which readers see only at the suspension */
export function idleOf({ tree }: Scope, journal: Journal, isUrgent: boolean): Idle {
  const waits: string[] = [];
  const subtasks: string[] = [];
  for (const { scheduler } of tree)
    for (const { kind, awaitedId } of scheduler?.pending ?? [])
      if (awaitedId !== undefined) (kind === 'subtask' ? subtasks : waits).push(awaitedId);
  const scopes = tree.map(({ id, scheduler }) => ({ scope: id, position: scheduler?.order.handed ?? 0 }));
  const premature = journal.prematureSuspensions;
  const prematureCount = premature.filter((one) => keyOf(one.scopes) === keyOf(scopes)).length;
  const isSure = prematureCount === 0 && tree.every(({ scheduler }) => scheduler?.hasAwaited);
  const opened = waits.flatMap((id) => journal.waits.get(id)?.opened ?? []);
  const isImminent = opened.some(
    ({ kind, inputName, durationMs }) =>
      kind === WaitKind.RECEIVE && (durationMs === 0n || journal.waits.hasEarlyInput(inputName)),
  );
  const quietMs = Math.max(
    isSure ? MIN_QUIET_MS : Math.max(LOSER_QUIET_MS, journal.quietMs),
    isImminent ? INPUT_QUIET_MS : 0,
    quietForRequests(subtasks.length, isUrgent),
  );
  const suspendsSoon = isSure && !isImminent && subtasks.length === 0;
  const isSleeping = suspendsSoon && opened.length === 1 && opened[0]!.question === undefined;
  return { waits, subtasks, scopes, quietMs, prematureCount, isSleeping };
}

function quietForRequests(count: number, isUrgent: boolean): number {
  if (count === 0) return 0;
  if (isUrgent) return QUESTION_QUIET_MS;
  return Math.min(MAX_REQUEST_QUIET_MS, Math.max(MIN_REQUEST_QUIET_MS, count * QUIET_PER_REQUEST_MS));
}

function keyOf(scopes: readonly Position[]): string {
  return scopes
    .map(({ scope, position }) => `${scope}:${position}`)
    .sort()
    .join();
}
