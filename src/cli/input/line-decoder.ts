import { isUtf8 } from 'node:buffer';
import { encodingOf, linesIn } from '../../std/text.ts';

/** A line of input, numbered from 1: its text without the line ending, or why it can't be decoded. */
export type Line =
  | { readonly number: number; readonly text: string; readonly problem?: undefined }
  | { readonly number: number; readonly problem: string };

/** The byte order marks of UTF-32 and UTF-16. The encoding is undecided while the input is a prefix of one. */
const BYTE_ORDER_MARKS = [Buffer.of(0xff, 0xfe, 0, 0), Buffer.of(0, 0, 0xfe, 0xff), Buffer.of(0xfe, 0xff)];

/** Bounds the memory for input without line endings. No broker accepts a task of this size. */
const MAX_LINE_UNITS = 16 * 1024 * 1024;

/**
 * Splits a byte stream into lines of text. The stream is UTF-8, or UTF-16 with a byte order mark. Lines end at LF, CRLF
 * or CR only: unlike in `node:readline`, U+2028 and U+2029 are content, and invalid bytes are reported, not replaced.
 */
export class LineDecoder {
  private encoding: ReturnType<typeof encodingOf> | undefined;
  /** An incomplete byte order mark, or half of a UTF-16 code unit. */
  private undecoded: Buffer = Buffer.alloc(0);
  /** The current line, one character per code unit. Lines are split before they are validated. */
  private units = '';
  private isAfterCr = false;
  private number = 0;

  /** Returns the lines that `chunk` completes. */
  write(chunk: Uint8Array): Line[] {
    this.undecoded = Buffer.concat([this.undecoded, chunk]);
    if (this.encoding === undefined && isIncompleteMark(this.undecoded)) return [];
    return this.split();
  }

  /** Returns the last line, if the input does not end with a line ending. */
  end(): Line[] {
    const lines = this.split();
    if (this.undecoded.length > 0)
      lines.push({ number: ++this.number, problem: 'ends in the middle of a UTF-16 character' });
    else if (this.units !== '') lines.push(this.finishLine());
    return lines;
  }

  private split(): Line[] {
    const units = this.takeUnits();
    if (units === '') return [];
    const fresh = this.isAfterCr && units.startsWith('\n') ? units.slice(1) : units;
    this.isAfterCr = units.endsWith('\r');
    const lines: Line[] = [];
    for (const [index, part] of linesIn(fresh).entries()) {
      if (index > 0) lines.push(this.finishLine());
      if (this.units.length <= MAX_LINE_UNITS) this.units += part;
    }
    return lines;
  }

  private takeUnits(): string {
    const bytes = this.undecoded;
    this.encoding ??= encodingOf(bytes);
    const isUtf16 = this.encoding.startsWith('UTF-16');
    const whole = bytes.subarray(0, isUtf16 ? bytes.length - (bytes.length % 2) : undefined);
    this.undecoded = bytes.subarray(whole.length);
    if (this.encoding === 'UTF-16BE') whole.swap16();
    return whole.toString(isUtf16 ? 'utf16le' : 'latin1');
  }

  private finishLine(): Line {
    const { units, encoding } = this;
    const number = ++this.number;
    this.units = '';
    if (encoding === 'UTF-32') return { number, problem: 'is UTF-32' };
    if (units.includes('\0'))
      return {
        number,
        problem: 'has a NUL character, as in binary data or UTF-16 without a byte order mark',
      };
    if (units.length > MAX_LINE_UNITS) return { number, problem: 'is longer than 16 MiB' };
    if (encoding !== 'UTF-8')
      return units.isWellFormed() ? textLine(number, units) : { number, problem: 'is not valid UTF-16' };
    const bytes = Buffer.from(units, 'latin1');
    if (isUtf8(bytes)) return textLine(number, bytes.toString());
    return { number, problem: 'is not valid UTF-8, and may be Latin-1 or Windows-1252' };
  }
}

function isIncompleteMark(bytes: Buffer): boolean {
  return BYTE_ORDER_MARKS.some(
    (mark) => bytes.length < mark.length && bytes.equals(mark.subarray(0, bytes.length)),
  );
}

/** Any line can start with a byte order mark, because files may have been concatenated. */
function textLine(number: number, text: string): Line {
  return { number, text: text.replace(/^\uFEFF/, '') };
}
