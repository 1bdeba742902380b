import { HubError } from './errors.ts';

const LINE_END = /\r\n?|\n/;

/**
 * Decodes a text file in UTF-8. A byte order mark is dropped; line ends are kept.
 *
 * @throws HubError `invalid` with the cause, for any other encoding and for binary data.
 */
export function textIn(bytes: Uint8Array): string {
  refuseNul(bytes);
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch (cause) {
    const message = `it is not UTF-8 (line ${firstInvalidLine(bytes)}); save it as UTF-8`;
    throw new HubError('invalid', message, { cause });
  }
}

/** Splits a text at LF, CRLF and CR. U+2028 and other Unicode separators don't end a line. */
export function linesIn(text: string): string[] {
  return text.split(LINE_END);
}

/**
 * Decodes a PEM file to the form that OpenSSL reads: no byte order mark, and LF as line end. The comments between PEM
 * blocks may be in any 8-bit encoding.
 *
 * @throws HubError `invalid` for UTF-16 and for binary data.
 */
export function pemIn(bytes: Uint8Array): string {
  refuseNul(bytes, 'PEM, in UTF-8');
  // Concatenated files each bring their own mark.
  return linesIn(new TextDecoder().decode(bytes).replaceAll('\ufeff', '')).join('\n');
}

/**
 * Refuses what no text file contains. A decoder does not, so it would misread UTF-16 without a byte order mark.
 *
 * @throws HubError `invalid`, which tells the user to save the file in that `format`.
 */
export function refuseNul(bytes: Uint8Array, format = 'UTF-8'): void {
  if (bytes.includes(0))
    throw new HubError('invalid', `it contains NUL bytes, like UTF-16 or binary data; save it as ${format}`);
}

/** The number, from 1, of the first line that is not UTF-8. */
function firstInvalidLine(bytes: Uint8Array): number {
  // Only invalid bytes change when they are decoded and encoded again.
  const repaired = new TextEncoder().encode(new TextDecoder('UTF-8', { ignoreBOM: true }).decode(bytes));
  const invalid = repaired.findIndex((byte, at) => byte !== bytes[at]);
  return linesIn(new TextDecoder().decode(bytes.subarray(0, invalid))).length;
}
