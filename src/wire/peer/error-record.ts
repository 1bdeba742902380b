import { ERRORS, HubError } from '../../std/errors.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import type { BoundedReader } from '../codec/bounded-reader.ts';
import { codeOf, detailsOf } from '../native/status.ts';

/**
 * Writes the parts of an error that help a caller act on it: `u8 gRPC status | u32 retryAfterMs | message | field |
 * limit`, where each text is preceded by its length in 32 bits. The cause is left out.
 */
export function writeError(writer: ByteWriter, error: HubError): void {
  writer.u8(ERRORS[error.code].grpc);
  writer.u32(Math.min(Math.ceil(error.retryAfterMs ?? 0), 0xffff_ffff));
  writer.longText(error.message);
  writer.longText(error.field ?? '');
  writer.longText(error.limit ?? '');
}

/** Reads an error that {@link writeError} wrote. @throws HubError `corrupt` if there is none. */
export function readError(reader: BoundedReader): HubError {
  const code = codeOf(reader.u8());
  const retryAfterMs = reader.u32();
  const message = reader.longText();
  const field = reader.longText();
  const limit = reader.longText();
  return new HubError(code, message, detailsOf(field, limit, retryAfterMs));
}
