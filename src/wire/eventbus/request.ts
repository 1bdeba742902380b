import { HubError } from '../../std/errors.ts';
import { Scanner } from '../codec/scanner.ts';

/** The last second that a google.protobuf.Timestamp can express. */
export const LAST_SECOND = 253_402_300_799;

/** The message in field 1 of a publish request. If the field is repeated, protobuf merges the occurrences. */
export function partOf(request: Buffer, name: string): Buffer {
  const scanner = new Scanner();
  let part: Buffer | undefined;
  scanner.open(request, 0, request.length);
  while (scanner.next()) {
    if (scanner.field !== 1) continue;
    scanner.expectBytes(name);
    const more = request.subarray(scanner.start, scanner.stop);
    part = part ? Buffer.concat([part, more]) : more;
  }
  if (!part) throw invalid(`${name} cannot be nil`, name);
  return part;
}

/** The error for an empty field, with the message of the Go AgentHub. */
export function empty(field: string): HubError {
  return invalid(`${field} cannot be empty`, field);
}

/** The error for an invalid field. */
export function invalid(message: string, field: string): HubError {
  return new HubError('invalid', message, { field });
}
