import { linesIn } from '../../std/text.ts';

/** A line of input, numbered from 1: its text without the line ending, or why it can't be decoded. */
export type Line =
  | { readonly number: number; readonly text: string; readonly problem?: undefined }
  | { readonly number: number; readonly problem: string };

/** Bounds the memory for input without line endings. No broker accepts a task of this size. */
const MAX_LINE_BYTES = 16 * 1024 * 1024;

/** Drops a byte order mark from each line, because files may have been concatenated. */
const UTF_8 = new TextDecoder('utf-8', { fatal: true });

/**
 * Splits a byte stream in UTF-8 into lines of text. Lines end at LF, CRLF or CR only: unlike in `node:readline`, U+2028
 * and U+2029 are content, and invalid bytes are reported, not replaced.
 */
export class LineDecoder {
  /** The current line, one character per byte. Lines are split before they are decoded. */
  private bytes = '';
  private isAfterCr = false;
  private number = 0;

  /** Returns the lines that `chunk` completes. */
  write(chunk: Uint8Array): Line[] {
    const bytes = Buffer.from(chunk).toString('latin1');
    if (bytes === '') return [];
    const fresh = this.isAfterCr && bytes.startsWith('\n') ? bytes.slice(1) : bytes;
    this.isAfterCr = bytes.endsWith('\r');
    const lines: Line[] = [];
    for (const [index, part] of linesIn(fresh).entries()) {
      if (index > 0) lines.push(this.finishLine());
      if (this.bytes.length <= MAX_LINE_BYTES) this.bytes += part;
    }
    return lines;
  }

  /** Returns the last line, if the input does not end with a line ending. */
  end(): Line[] {
    return this.bytes === '' ? [] : [this.finishLine()];
  }

  private finishLine(): Line {
    const { bytes } = this;
    const number = ++this.number;
    this.bytes = '';
    if (bytes.includes('\0')) return { number, problem: 'contains NUL bytes, like UTF-16 or binary data' };
    if (bytes.length > MAX_LINE_BYTES) return { number, problem: 'is longer than 16 MiB' };
    try {
      return { number, text: UTF_8.decode(Buffer.from(bytes, 'latin1')) };
    } catch {
      return { number, problem: 'is not valid UTF-8' };
    }
  }
}
