import { isUtf8 } from 'node:buffer';
import type { TaskRecord, TaskResult } from '../../client/index.ts';
import { shortDuration } from '../../std/duration.ts';
import { pastTime, time } from './format.ts';
import type { Fields } from './output.ts';
import { withoutOpenSequence } from '../work/output-splitter.ts';
import { optionFields, optionsView } from '../input/task-options.ts';
import { parentFields } from '../input/task-parent.ts';
import type { HasPayload } from './views.ts';
import { contentOf, headerText, payloadView, resultView } from './views.ts';

/** An ended task from the history, as JSON. A kept `result` is whole, where that of the record may be truncated. */
export function recordView(record: TaskRecord, result: TaskResult = record.result): object {
  const { task, startedAtMs, reportedCost } = record;
  return {
    id: result.taskId,
    mailbox: result.mailbox,
    state: result.outcome,
    type: result.type,
    requester: result.requester,
    attempts: result.attempts,
    executor: result.executor,
    ...(result.error === '' ? {} : { error: result.error }),
    acceptedAt: time(record.acceptedAtMs),
    ...(startedAtMs === undefined ? {} : { startedAt: time(startedAtMs) }),
    finishedAt: time(result.finishedAtMs),
    events: record.eventCount,
    ...optionsView(task),
    ...(reportedCost === undefined ? {} : { reportedCost }),
    ...(task.parent && { parent: task.parent }),
    headers: task.headers,
    contextId: task.contextId,
    ...storedView(task, record.payloadBytes),
    result: resultView(result, storedView(result, record.resultBytes)),
  };
}

/** An ended task from the history, as human-readable fields. See {@link recordView} for `result`. */
export function recordFields(record: TaskRecord, now: number, result: TaskResult = record.result): Fields {
  const { task, startedAtMs } = record;
  return {
    id: result.taskId,
    mailbox: result.mailbox,
    state: result.outcome,
    type: result.type,
    requester: result.requester,
    attempts: result.attempts,
    accepted: pastTime(record.acceptedAtMs, now),
    started: startedAtMs === undefined ? undefined : pastTime(startedAtMs, now),
    finished: pastTime(result.finishedAtMs, now),
    took: shortDuration(result.finishedAtMs - record.acceptedAtMs),
    executor: result.executor,
    error: result.error,
    events: record.eventCount || undefined,
    ...optionFields(task),
    cost: record.reportedCost,
    ...parentFields(task),
    context: task.contextId,
    headers: headerText(task.headers),
    payload: storedText(task, record.payloadBytes),
    result: storedText(result, record.resultBytes),
  };
}

/** A payload as JSON. `payloadBytes` is its size before the history truncated it. */
function storedView(message: HasPayload, payloadBytes: number): object {
  if (message.uploaded || message.payload.length >= payloadBytes) return payloadView(message);
  return { ...payloadView(withWholeCharacters(message)), truncated: true, payloadBytes };
}

function storedText(message: HasPayload, payloadBytes: number): string {
  if (message.uploaded || message.payload.length >= payloadBytes) return contentOf(message);
  const shown = withWholeCharacters(message);
  const stored = shown.payload.length === 0 ? 'not stored' : `truncated to ${shown.payload.length}`;
  return contentOf(shown, `${payloadBytes} bytes, ${stored}`);
}

/** The history may cut a text within a character, which would make the whole text look like binary data. */
function withWholeCharacters({ contentType, payload }: HasPayload): HasPayload {
  const text = withoutOpenSequence(Buffer.from(payload));
  return { contentType, payload: isUtf8(text) ? text : payload };
}
