/** The events of a suspension in replay version 2. Pure. */
import { EventKind } from '../../../core/shard/event-kinds.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import {
  earliestTimer,
  isOpen,
  loneUnseenAsk,
  nextTimeOf,
  openWaits,
  questionToShow,
  withShown,
} from '../../../core/shard/task-waits.ts';
import { invalid } from '../../../std/errors.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { Idle } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Question } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { EventBatch, WrittenWait } from './event-batch.ts';
import { endDueWaits, withdrawWait } from './wait-changes.ts';

/** A parent that awaits only sub-tasks runs at least this often, in case a sub-task is lost without a report of its end. */
const MAX_SUBTASK_WAIT_MS = 24 * 3_600_000;

/**
 * Adds the events of a handler that only waits. Readers see one of its waits, as a question or as a sleep.
 *
 * @throws HubError `invalid` if a wait is unknown, or what `questionOf` throws.
 */
export function addIdle(
  batch: EventBatch,
  idle: Idle,
  questionOf: (wait: TaskWait) => Question,
  now: number,
): WrittenWait {
  const awaited = keepAwaited(batch, new Set(idle.waits), now);
  const endedWaits = awaited.filter((wait) => !isOpen(wait)).map(({ id }) => id);
  const { scopes = [], quietMs = 0 } = idle.event ?? {};
  batch.add({ case: 'suspended', value: { scopes, quietMs, endedWaits } });
  if (quietMs > 0) return { untilMs: now };
  if (awaited.length === 0) return { untilMs: now + MAX_SUBTASK_WAIT_MS };
  const mustWait = endedWaits.length === 0;
  const asked = mustWait ? questionToShow(awaited) : undefined;
  if (asked) return { question: show(batch, asked, questionOf(asked)) };
  const timer = earliestTimer(awaited);
  if (timer && awaited.every(({ isShown }) => !isShown)) {
    const times = { atMs: milliseconds(now), untilMs: milliseconds(timer.untilMs) };
    batch.add({ case: 'wait', value: { step: timer.id, ...times } });
  }
  return { untilMs: mustWait ? nextTimeOf(batch.journal) : now };
}

/** Drops the waits that the handler has passed, and the questions that it does not ask any more. Returns the awaited waits. */
export function keepAwaited(batch: EventBatch, ids: ReadonlySet<string>, now: number): TaskWait[] {
  const names = new Set(batch.waits.filter(({ id }) => ids.has(id)).map(({ inputName }) => inputName));
  for (const { id, kind, isShown, inputName } of openWaits(batch.journal)) {
    const takesAwaitedInput = kind === 'receive' && names.has(inputName);
    if (!ids.has(id) && (kind === 'ask' || isShown || takesAwaitedInput)) withdrawWait(batch, id, now);
  }
  // Readers get such a question even if its time has passed. The timer of the suspended task then ends it.
  if (!loneUnseenAsk(batch.journal)) endDueWaits(batch, now);
  batch.update({ keepsOutput: true, waits: batch.waits.filter((wait) => isOpen(wait) || ids.has(wait.id)) });
  const awaited = batch.waits.filter(({ id }) => ids.has(id));
  if (awaited.length < ids.size) throw invalid('idle.waits', 'must name waits that were opened');
  return awaited;
}

/** Any output or step ends a question in the stream, so the question is repeated after those. */
function show(batch: EventBatch, wait: TaskWait, asked: Question): Question {
  const question = { ...asked, repeated: wait.questionNumbers.length > 0 };
  if (wait.isShown && batch.lastKind === EventKind.question && batch.waitNumber > 0) return question;
  batch.add({ case: 'question', value: question });
  batch.update({ waits: withShown(batch.waits, wait, batch.count) });
  return question;
}
