/** Checks that the proof of erasure puts its marker into every stored field that can have a user's data. */
import type { DescField, DescMessage } from '@bufbuild/protobuf';
import { fromBinary, ScalarType } from '@bufbuild/protobuf';
import type { BackupItem } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { JournalSummarySchema, TaskRecordSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { ResultSchema, TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { encodeSummary } from '../../../src/wire/records/journal-summary.ts';
import { decodeExtensions } from '../../../src/wire/records/task-snapshot.ts';

/** The fields of text or bytes that need no marker, by reason. For any other field, extend marked-tasks.ts. */
const EXEMPT = {
  'names a task, an agent or a namespace': [
    ...['Task.id', 'Task.to', 'Task.type', 'Task.requester', 'JournalHeader.key_namespace'],
    ...['Result.task_id', 'Result.to', 'Result.type', 'Result.requester', 'Result.executor'],
    ...['TaskParent.mailbox', 'TaskParent.id', 'TaskParent.root_mailbox', 'TaskParent.root_id'],
    ...[
      'TreeNode.mailbox',
      'TreeNode.id',
      'TreeNode.type',
      'SubtaskQuestion.mailbox',
      'SubtaskQuestion.task_id',
    ],
    ...['AttemptStarted.executor', 'AttemptFailure.executor', 'JournalSummary.rerun_id'],
    ...['FormerRoot.mailbox', 'FormerRoot.id'],
  ],
  'is a hash or a random id': [
    ...['PayloadRef.id', 'PayloadRef.sha256', 'Step.id', 'StepPart.step', 'StepEstimate.id', 'Content.step'],
    ...['Question.step', 'Wait.step', 'HandOver.id', 'WaitOpened.id', 'WaitEnded.id', 'WaitSummary.id'],
    ...['ScopePosition.scope', 'ChunkCount.step', 'ReplayPlan.discard', 'Suspended.ended_waits'],
  ],
  'has no free text': ['Repeat.cron', 'Repeat.time_zone', 'ReplayWarning.kind'],
  'is written only for replay version 1, as a copy of Input.name in the same stream': ['Wait.input_name'],
  'is only in deliveries': ['JournalStart.events'],
};

/** The fields that are not exempt, and have the marker nowhere in the backup. */
export function unmarkedFields(items: readonly BackupItem[], marker: string): string[] {
  const unmarked = new Set(['cleanups', ...textFieldsOf([TaskRecordSchema, JournalSummarySchema])]);
  const hasMarker = (value: string | Uint8Array) => Buffer.from(value).includes(marker);
  const visit = (schema: DescMessage, message) => {
    for (const field of schema.fields) {
      for (const value of valuesOf(field, message)) {
        if (field.message) visit(field.message, value);
        else if (isText(field) && hasMarker(value)) unmarked.delete(nameOf(field));
      }
    }
  };
  const read = (schema: DescMessage, bytes?: Uint8Array) => bytes && visit(schema, fromBinary(schema, bytes));
  for (const { item } of items) {
    if (item.case === 'record') read(TaskRecordSchema, item.value);
    if (item.case !== 'task') continue;
    const { content, extensions } = item.value;
    read(content.case === 'task' ? TaskSchema : ResultSchema, content.value);
    const { events, failures, journal, cleanups } = decodeExtensions(extensions);
    // Both lists have the encoding of their field in a record.
    for (const list of [events, failures]) read(TaskRecordSchema, list);
    read(JournalSummarySchema, journal && encodeSummary(journal));
    if (cleanups?.some(({ task }) => hasMarker(task))) unmarked.delete('cleanups');
  }
  return [...unmarked.difference(new Set(Object.values(EXEMPT).flat()))];
}

const nameOf = ({ parent, name }: DescField) => `${parent.name}.${name}`;
const isText = ({ scalar }: DescField) => scalar === ScalarType.STRING || scalar === ScalarType.BYTES;

function textFieldsOf(roots: readonly DescMessage[]): string[] {
  const schemas = new Set(roots);
  for (const { fields } of schemas) for (const { message } of fields) if (message) schemas.add(message);
  return [...schemas].flatMap(({ fields }) => fields.filter(isText).map(nameOf));
}

function valuesOf({ oneof, localName, fieldKind }: DescField, message) {
  if (oneof) return message[oneof.localName].case === localName ? [message[oneof.localName].value] : [];
  return fieldKind === 'map' ? Object.values(message[localName]) : [message[localName] ?? []].flat();
}
