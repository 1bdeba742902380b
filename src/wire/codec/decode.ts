import { fromBinary } from '@bufbuild/protobuf';
import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { HubError, messageOf } from '../../std/errors.ts';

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
