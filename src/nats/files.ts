import { readFileSync } from 'node:fs';
import { HubError, toHubError } from '../std/errors.ts';
import { linesIn, pemIn, textIn } from '../std/text.ts';

/**
 * Reads the file with credentials that the key `nats.<field>` names. See {@link decodeCredentials}.
 *
 * @throws HubError `invalid` if the file can't be read or decoded.
 */
export function readCredentials(field: string, path: string): string {
  return decodeCredentials(field, path, readBytes(field, path));
}

/**
 * The text of a file without a byte order mark, trailing blank lines and the last line end, and with LF between lines.
 * Other white space stays, because it may belong to a password.
 *
 * @throws HubError `invalid` if the encoding is not supported.
 */
export function decodeCredentials(field: string, path: string, bytes: Uint8Array): string {
  return linesIn(decode(field, path, bytes, textIn))
    .join('\n')
    .replace(/\n\s*$/, '');
}

/**
 * Reads certificates or a key. Node would ignore a CA file that is not PEM, and then blame the server's certificate.
 *
 * @throws HubError `invalid` if the file can't be read, or is not PEM.
 */
export function readPem(field: string, path: string): string {
  const text = decode(field, path, readBytes(field, path), pemIn);
  if (/^-----BEGIN /m.test(text)) return text;
  throw invalidFile(field, `${path} has no line that begins with -----BEGIN; save it as PEM, in UTF-8`);
}

function readBytes(field: string, path: string): Uint8Array {
  try {
    return readFileSync(path);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw invalidFile(field, `${path} can't be read (${code}); specify a readable file`, cause);
  }
}

function decode(field: string, path: string, bytes: Uint8Array, decoder: typeof textIn): string {
  try {
    return decoder(bytes);
  } catch (cause) {
    throw invalidFile(field, `${path} can't be read: ${toHubError(cause).message}`, cause);
  }
}

function invalidFile(field: string, problem: string, cause?: unknown): HubError {
  return new HubError('invalid', `nats.${field}: ${problem}`, { field: `nats.${field}`, cause });
}
