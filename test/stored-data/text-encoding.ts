/**
 * Bytes as lines of ASCII. A line is `<count>|<bytes>|`, and stands for `count` copies of its bytes; the default is 1.
 * Unprintable bytes and `%` are written as in a URL.
 */

const LINE_BYTES = 64;
/** The longest pattern whose repetitions are found. */
const MAX_PERIOD = 40;
/** Shorter repetitions don't get their own line. */
const MIN_REPEATED_BYTES = 12;

/** Encodes bytes as text. */
export function encode(bytes: Buffer): string {
  let text = '';
  let written = 0;
  const write = (length: number, count = 1): void => {
    if (length === 0) return;
    text += `${count === 1 ? '' : count}|${escape(bytes.toString('latin1', written, written + length))}|\n`;
    written += length * count;
  };
  for (let at = 0; at < bytes.length; at = Math.max(at + 1, written)) {
    const repetition = repetitionAt(bytes, at);
    if (repetition || at - written === LINE_BYTES) write(at - written);
    if (repetition) write(repetition.period, repetition.count);
  }
  write(bytes.length - written);
  return text;
}

/** The reverse of {@link encode}. @throws Error if a line is malformed. */
export function decode(text: string): Buffer {
  const parts = (text.match(/.+/g) ?? []).map((line) => {
    const [, count, escaped] = /^(\d*)\|(.+)\|$/.exec(line) ?? [];
    if (escaped === undefined) throw new Error(`a recording has the malformed line ${line}`);
    const bytes = escaped.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
    return Buffer.alloc(bytes.length * Number(count || 1), bytes, 'latin1');
  });
  return Buffer.concat(parts);
}

function escape(bytes: string): string {
  return bytes.replace(/[^ -~]|%/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

function repetitionAt(bytes: Buffer, start: number): { period: number; count: number } | undefined {
  for (let period = 1; period <= MAX_PERIOD; period++) {
    let end = start + period;
    while (end < bytes.length && bytes[end] === bytes[end - period]) end++;
    const count = Math.floor((end - start) / period);
    if ((count - 1) * period >= MIN_REPEATED_BYTES) return { period, count };
  }
  return undefined;
}
