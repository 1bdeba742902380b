import { readFile, stat } from 'node:fs/promises';

/** Larger files are unlikely to be prose. */
const MAX_BYTES = 1024 * 1024;

/**
 * Reads a text file in UTF-8. All line endings become LF.
 *
 * @throws Error that says why the file is not such a text.
 */
export async function readTextFile(path: string): Promise<string> {
  if ((await stat(path)).size > MAX_BYTES) throw new Error('larger than 1 MiB');
  const text = decode(await readFile(path)).replaceAll(/\r\n?/g, '\n');
  if (text.trim() === '') throw new Error('empty');
  return text;
}

function decode(bytes: Buffer): string {
  // UTF-16 without a byte order mark can be valid UTF-8.
  if (bytes.includes(0)) throw new Error('binary or UTF-16; save the file as UTF-8');
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error('not UTF-8; save the file as UTF-8', { cause });
  }
}
