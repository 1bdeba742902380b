/** Validates what workers write into a journal, besides their steps. */
import { toBinary } from '@bufbuild/protobuf';
import { checkAnswerers } from '../../../core/answerers.ts';
import { invalid } from '../../../std/errors.ts';
import { decode } from '../../codec/decode.ts';
import { CONVERTED_REPLAY_VERSION, REPLAY_VERSION } from '../../feature-level.ts';
import type { Idle, JournalEntry } from '../../gen/agenthub/v1/session_pb.ts';
import { JournalEntrySchema } from '../../gen/agenthub/v1/session_pb.ts';
import type { ReplayPlan, ReplayWarning, WaitOpened } from '../../gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../gen/agenthub/v1/task_pb.ts';
import { waitKindOf } from '../../records/task-waits.ts';
import type { WriteScan } from '../frames/write-scan.ts';
import { checkContent } from '../frames/write-scan.ts';
import { checkLength, checkSchema, checkStepId, MAX_NAME_BYTES, MAX_WAIT_MS } from './step-events.ts';

const MAX_DISCARDS = 1000;
/** The summary of a task has the ids, and must fit into a log record beside the task. */
const MAX_DISCARD_BYTES = 128 * 1024;

/** Decodes the entries of a write. @throws HubError `invalid`, or `exhausted` if a question is too large. */
export function checkedEntries(
  { entries }: WriteScan,
  bytes: Uint8Array,
  chunkBytes: number,
): JournalEntry[] {
  return Array.from({ length: entries.count }, (_, index) => {
    const entry = decode(JournalEntrySchema, bytes.subarray(entries.start(index), entries.end(index)));
    checkEntry(entry, chunkBytes);
    return entry;
  });
}

/** Whether a write has a header of {@link CONVERTED_REPLAY_VERSION}. Throws like {@link checkedEntries}. */
export function convertsJournal(scan: WriteScan, bytes: Uint8Array): boolean {
  return checkedEntries(scan, bytes, Infinity).some(
    ({ entry }) => entry.case === 'header' && entry.value.replayVersion === CONVERTED_REPLAY_VERSION,
  );
}

/** @throws HubError `invalid` unless a task can be suspended like this. */
export function checkIdle({ waits, subtasks }: Idle): void {
  if (waits.length + subtasks.length === 0) throw invalid('idle.waits', 'is required');
}

function checkEntry({ entry }: JournalEntry, chunkBytes: number): void {
  switch (entry.case) {
    case 'header':
      if (![REPLAY_VERSION, CONVERTED_REPLAY_VERSION].includes(entry.value.replayVersion))
        throw invalid('header.replay_version', `must be ${REPLAY_VERSION} or ${CONVERTED_REPLAY_VERSION}`);
      return checkLength(entry.value.keyNamespace, MAX_NAME_BYTES, 'header.key_namespace');
    case 'handOver':
      return checkStepId(entry.value.id, 'hand_over.id');
    case 'openWait':
      return checkOpened(entry.value, chunkBytes);
    case 'withdrawWait':
      return checkStepId(entry.value, 'withdraw_wait');
    case 'warning':
      return checkWarning(entry.value);
    case 'replayPlan':
      return checkPlan(entry.value);
    case 'keepOutput':
      return;
    case undefined:
      throw invalid('write.entries', 'has an entry of an unknown kind');
  }
}

function checkOpened(opened: WaitOpened, chunkBytes: number): void {
  const { id, question, schema, inputName, durationMs } = opened;
  const kind = waitKindOf(opened.kind);
  checkStepId(id, 'wait.id');
  if (opened.answerers.length > 0) {
    if (kind === 'sleep' || kind === 'retry') throw invalid('wait.answerers', 'is not possible for a timer');
    checkAnswerers(opened.answerers, 'wait.answerers');
  }
  checkSchema(schema);
  checkLength(inputName, MAX_NAME_BYTES, 'wait.input_name');
  if ((kind === 'receive' || kind === 'take') !== (inputName !== ''))
    throw invalid('wait.input_name', 'is required to receive or take inputs, and not possible otherwise');
  if ((kind === 'sleep' || kind === 'retry') && durationMs === undefined)
    throw invalid('wait.duration_ms', 'is required');
  if ((durationMs ?? 0n) > MAX_WAIT_MS) throw invalid('wait.duration_ms', 'must be at most ten years');
  if (question) {
    const bytes = toBinary(ContentSchema, question);
    checkContent(bytes, 0, bytes.length, 'question', chunkBytes);
  } else if (kind === 'ask' || kind === 'receive') throw invalid('question', 'is required');
}

function checkWarning({ kind }: ReplayWarning): void {
  if (!/^[a-z_]{1,32}$/.test(kind)) throw invalid('warning.kind', 'must be 1 to 32 lower-case letters');
}

function checkPlan({ discard, warning }: ReplayPlan): void {
  if (discard.length > MAX_DISCARDS)
    throw invalid('replay_plan.discard', `must have at most ${MAX_DISCARDS} ids`);
  for (const id of discard) checkStepId(id, 'replay_plan.discard');
  checkLength(discard.join(''), MAX_DISCARD_BYTES, 'replay_plan.discard');
  if (warning) checkWarning(warning);
}
