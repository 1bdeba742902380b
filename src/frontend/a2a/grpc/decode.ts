import { BinaryReader } from '@bufbuild/protobuf/wire';
import { invalid, messageOf } from '../../../std/errors.ts';
import { malformed } from '../../../wire/codec/scanner.ts';
import { checkValues, TOO_DEEP } from '../binding/values.ts';

/**
 * Decodes a request with a decoder of the SDK, and refuses what the decoder would change or drop.
 *
 * @throws HubError `invalid`
 */
export function decodeRequest<Request>(decode: (bytes: Buffer) => Request, bytes: Buffer): Request {
  const reader = new StrictReader(bytes);
  let request: Request;
  try {
    // The decoders take a reader in place of bytes, although their types don't say so.
    request = decode(reader as unknown as Buffer);
  } catch (error) {
    const problem = messageOf(error);
    throw problem.includes('call stack') ? invalid('request', TOO_DEEP) : malformed(problem);
  }
  if (reader.pos !== bytes.length) throw malformed('a field has an invalid tag');
  checkValues(request);
  if (reader.protoStrings > 0 && JSON.stringify(request).split('"__proto__"').length <= reader.protoStrings)
    throw invalid('request', 'has an object with the key "__proto__", which the gRPC binding cannot keep');
  return request;
}

/** Refuses text that is not UTF-8. Counts the strings `__proto__`, which the decoders drop if they are keys. */
class StrictReader extends BinaryReader {
  protoStrings = 0;

  override string(): string {
    const text = super.string(true);
    if (text === '__proto__') this.protoStrings++;
    return text;
  }
}
