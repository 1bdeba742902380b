import { fromBinary } from '@bufbuild/protobuf';
import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { HubError, isError, messageOf } from '../../std/errors.ts';

/** Whether a decoder throws this kind of error for bytes that it can't read. Any other exception is a bug. */
export function isDecodeError(error: unknown): boolean {
  if (error instanceof HubError) return ['invalid', 'corrupt', 'precondition'].includes(error.code);
  return isError(error) && error.name === 'RangeError';
}

/** Decodes a message. @throws HubError `invalid` if it is malformed. */
export function decode<Desc extends DescMessage>(schema: Desc, bytes: Uint8Array): MessageShape<Desc> {
  try {
    return fromBinary(schema, bytes);
  } catch (error) {
    throw new HubError('invalid', `malformed message: not a ${schema.typeName}: ${messageOf(error)}`, {
      cause: error,
    });
  }
}
