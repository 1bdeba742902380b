import { create, toBinary } from '@bufbuild/protobuf';
import { OWN_REQUESTER_HEADER } from '../../core/own-requester.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Ranges } from '../../wire/native/frames/client-frame.ts';

const MARK = toBinary(TaskSchema, create(TaskSchema, { headers: { [OWN_REQUESTER_HEADER]: 'true' } }));

interface Tasks {
  readonly bytes: Uint8Array;
  readonly tasks: Ranges;
}

/** Adds {@link OWN_REQUESTER_HEADER} to serialized tasks. The header comes first, or a truncated field could absorb it. */
export function withOwnRequesterMark({ bytes, tasks }: Tasks): Tasks {
  const parts: Uint8Array[] = [];
  const marked = new Ranges();
  for (let index = 0; index < tasks.count; index++) {
    const task = bytes.subarray(tasks.start(index), tasks.end(index));
    parts.push(MARK, task);
    marked.add(marked.bytes, marked.bytes + MARK.length + task.length);
  }
  return { bytes: Buffer.concat(parts), tasks: marked };
}
