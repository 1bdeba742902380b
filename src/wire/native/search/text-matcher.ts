/** The outcome of testing a task. `unknown`: only the text was not found, and a part of the task was not searched. */
export type MatchResult = 'match' | 'mismatch' | 'unknown';

const BACKSLASH = Buffer.from('\\');
const ESCAPES = /(?:\\u[0-9a-fA-F]{4}|\\["\\/bfnrt])+/g;
/** Up to this many bytes, a loop is faster than a call of the runtime. */
const SHORT_BYTES = 64;

/**
 * Finds a text in UTF-8 content, as the content is written or with the escapes of its JSON strings decoded. The content
 * need not be valid JSON, because a search sees only its beginning, and errors quote JSON within other text.
 */
export class TextMatcher {
  private readonly bytes: Buffer;
  private readonly text: string;
  private readonly ignoreCase: boolean;

  /** @param text must not be empty */
  constructor(text: string, ignoreCase: boolean) {
    this.bytes = Buffer.from(text);
    this.text = ignoreCase ? foldCase(text) : text;
    this.ignoreCase = ignoreCase;
  }

  /** Whether the text occurs in `bytes[start, end)`. */
  matches(bytes: Uint8Array, start = 0, end = bytes.length): boolean {
    if (includes(bytes, start, end, this.bytes)) return true;
    const hasEscapes = includes(bytes, start, end, BACKSLASH);
    if (!hasEscapes && !this.ignoreCase) return false;
    const content = viewOf(bytes, start, end).toString();
    return this.occursIn(content) || (hasEscapes && this.occursIn(decodeEscapes(content)));
  }

  private occursIn(content: string): boolean {
    return (this.ignoreCase ? foldCase(content) : content).includes(this.text);
  }
}

/** Lower case alone would tell `ß` from `SS`, and the final `ς` from `σ`. */
function foldCase(text: string): string {
  return text.toLowerCase().toUpperCase();
}

/** Backslashes before the first quote are in no JSON string, and stay. */
function decodeEscapes(content: string): string {
  const quote = content.indexOf('"');
  if (quote < 0) return content;
  const decode = (escapes: string): string => JSON.parse(`"${escapes}"`) as string;
  return content.slice(0, quote) + content.slice(quote).replace(ESCAPES, decode);
}

function includes(bytes: Uint8Array, start: number, end: number, part: Buffer): boolean {
  if (end - start > SHORT_BYTES) return viewOf(bytes, start, end).includes(part);
  for (let at = start; at <= end - part.length; at++) {
    let same = 0;
    while (same < part.length && bytes[at + same] === part[same]) same++;
    if (same === part.length) return true;
  }
  return false;
}

function viewOf(bytes: Uint8Array, start: number, end: number): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
}
