import { HubError } from './errors.ts';

const ADVICE = 'save it as UTF-8';
const LINE_END = /\r\n?|\n/;

/**
 * Decodes a text file: UTF-8 with or without a byte order mark, or UTF-16 with one. The mark is dropped; line ends are
 * kept.
 *
 * @throws HubError `invalid` with the cause, for any other encoding and for binary data.
 */
export function textIn(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  if (encoding === 'UTF-32') throw new HubError('invalid', `it is UTF-32; ${ADVICE}`);
  // Checked first: UTF-16 without a mark may be invalid UTF-8, too, but that would be the wrong cause to name.
  if (encoding === 'UTF-8' && bytes.includes(0)) throw nulError();
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    const problem =
      encoding === 'UTF-8'
        ? `it is not UTF-8 (line ${firstInvalidLine(bytes)})`
        : 'it is truncated or damaged UTF-16';
    throw new HubError('invalid', `${problem}; ${ADVICE}`, { cause });
  }
  if (text.includes('\0')) throw nulError();
  return text;
}

/** Splits a text at LF, CRLF and CR. U+2028 and other Unicode separators don't end a line. */
export function linesIn(text: string): string[] {
  return text.split(LINE_END);
}

/**
 * Decodes a PEM file to the form that OpenSSL reads: no byte order mark, and LF as line end. The comments between PEM
 * blocks may be in any 8-bit encoding.
 */
export function pemIn(bytes: Uint8Array): string {
  const text = encodingOf(bytes) === 'UTF-8' ? new TextDecoder().decode(bytes) : textIn(bytes);
  // Concatenated files each bring their own mark.
  return linesIn(text.replaceAll('\ufeff', '')).join('\n');
}

/** The encoding that the byte order mark names; UTF-8 without one. */
export function encodingOf(bytes: Uint8Array): 'UTF-8' | 'UTF-16LE' | 'UTF-16BE' | 'UTF-32' {
  const startsWith = (...mark: readonly number[]): boolean => mark.every((byte, at) => bytes[at] === byte);
  if (startsWith(0xff, 0xfe, 0, 0) || startsWith(0, 0, 0xfe, 0xff)) return 'UTF-32';
  if (startsWith(0xff, 0xfe)) return 'UTF-16LE';
  return startsWith(0xfe, 0xff) ? 'UTF-16BE' : 'UTF-8';
}

/** The number, from 1, of the first line that is not UTF-8. */
function firstInvalidLine(bytes: Uint8Array): number {
  // Only invalid bytes change when they are decoded and encoded again.
  const repaired = new TextEncoder().encode(new TextDecoder('UTF-8', { ignoreBOM: true }).decode(bytes));
  const invalid = repaired.findIndex((byte, at) => byte !== bytes[at]);
  return linesIn(new TextDecoder().decode(bytes.subarray(0, invalid))).length;
}

function nulError(): HubError {
  return new HubError(
    'invalid',
    `it contains NUL bytes, so it is binary, or UTF-16 without a byte order mark; ${ADVICE}`,
  );
}
