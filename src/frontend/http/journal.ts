import { create } from '@bufbuild/protobuf';
import type { TaskClient } from '../../api/client.ts';
import type { TaskAddress } from '../../core/task-name.ts';
import { ReadJournalRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { ReadPage } from '../../wire/native/streams/step-reader.ts';

/** Reads the events that a task has now. The results of its steps take the permission to read its payload. */
export function journalOf(
  client: TaskClient,
  { mailbox, taskId }: TaskAddress,
  { withResults = false } = {},
): ReadPage {
  return (after) =>
    client.readJournal(
      create(ReadJournalRequestSchema, { mailbox, taskId, after, omitResults: !withResults }),
    );
}
