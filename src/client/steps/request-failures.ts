/** Converts the error of a sub-task's request to its record, and back. Pure. */
import { create, toBinary } from '@bufbuild/protobuf';
import type { ErrorCode } from '../../std/errors.ts';
import { ERRORS, HubError } from '../../std/errors.ts';
import { decode } from '../../wire/codec/decode.ts';
import { ContentSchema, ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { storedFailures, TaskFailedError } from '../tasks/failures.ts';
import type { Downloader } from '../tasks/messages.ts';
import { TaskResult, wireResultOf } from '../tasks/messages.ts';
import { decodeFields, recordedErrorOf } from './errors.ts';
import type { RecordedStep } from './journal.ts';
import type { NewStep } from './recorder.ts';

/** The record of a sub-task's failure or of a request's timeout; undefined for any other error. */
export function encodeFailure(error: unknown): Pick<NewStep, 'error' | 'result'> | undefined {
  if (error instanceof TaskFailedError) {
    const value = { case: 'data', value: toBinary(ResultSchema, wireResultOf(error.result)) } as const;
    return {
      error: recordedErrorOf(error),
      result: toBinary(ContentSchema, create(ContentSchema, { value })),
    };
  }
  return error instanceof HubError && error.code === 'deadline'
    ? { error: recordedErrorOf(error) }
    : undefined;
}

/** The inverse of {@link encodeFailure}. */
export function decodeFailure({ error, parts }: RecordedStep, downloader: Downloader): HubError {
  const { value } = decode(ContentSchema, Buffer.concat(parts));
  if (value.case === 'data') {
    const failure = new TaskFailedError(new TaskResult(decode(ResultSchema, value.value), downloader));
    if (error!.permanent) storedFailures.add(failure);
    return failure;
  }
  const { code, ...details } = decodeFields(error!);
  const isKnown = typeof code === 'string' && Object.hasOwn(ERRORS, code);
  return new HubError(isKnown ? (code as ErrorCode) : 'deadline', error!.message, details);
}
