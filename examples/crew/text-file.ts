import { isUtf8 } from 'node:buffer';
import { readFile, stat } from 'node:fs/promises';

/** Larger files are unlikely to be prose. */
const MAX_BYTES = 1024 * 1024;

/**
 * Reads a text file in UTF-8, or in UTF-16 with a byte order mark. All line endings become LF.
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
  const mark = bytes.toString('hex', 0, 2);
  const encoding = mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8';
  const text = new TextDecoder(encoding).decode(bytes);
  if (text.includes('\0'))
    throw new Error('binary, or in an encoding other than UTF-8 and UTF-16 with a byte order mark');
  if (encoding !== 'utf-8' || isUtf8(bytes)) return text;
  const lines = bytes.toString('latin1').split(/\r\n?|\n/);
  const invalid = lines.findIndex((line) => !isUtf8(Buffer.from(line, 'latin1')));
  throw new Error(`line ${invalid + 1} is not UTF-8; save the file as UTF-8`);
}
