/** Turns the parts of an answer or a question into the content of a tool result. */
import { isUtf8 } from 'node:buffer';
import type { CallToolResult, ContentBlock } from '@modelcontextprotocol/server';
import type { Body } from '../../../client/tasks/messages.ts';
import { HubError } from '../../../std/errors.ts';
import { unescapeUnicode, withoutOpenEscape } from '../../../std/json-escapes.ts';
import { continued, singleLine } from '../../../std/terminal.ts';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import { mediaKind } from '../../../wire/native/tasks/payload-text.ts';
import { callOf } from './advice.ts';
import { mediaBlockOf, MAX_MEDIA_BYTES } from './media.ts';
import type { Part } from './parts.ts';
import { partsIn } from './parts.ts';

/** Maximum bytes of text in one tool result: about 10,000 tokens of English. */
const PAGE_BYTES = 40_000;
/** Maximum number of images and sounds in one tool result. */
const MAX_MEDIA_BLOCKS = 20;

/** Maximum bytes after the first one of a character in UTF-8. */
const MAX_CONTINUATION_BYTES = 3;

const QUOTE = '> ';

/** The page of a task's text that a call asks for. */
export interface PageRequest {
  readonly id: string;
  readonly mailbox: string;
  /** Where the page starts, in bytes. */
  readonly offset: number;
  /** Whether the text is shown as a {@link quotation}. Otherwise it is exact. */
  readonly isQuoted?: boolean;
}

/** A tool result with lines of this server. A line break within one comes from a task, and continues as a quotation. */
export function message(...lines: readonly string[]): CallToolResult {
  return { content: [textBlock(lines.map((line) => continued(line, QUOTE)).join('\n'))] };
}

/** A task's text that stands between lines of this server, and must not pass for one. */
export function quotation(text: string): string {
  return QUOTE + continued(text, QUOTE);
}

function textBlock(text: string): ContentBlock {
  return { type: 'text', text: text.toWellFormed() };
}

/**
 * One page of the text of all parts, with a note on how to read the next. The first page comes with the images and
 * sounds. Any other binary part is described in the text.
 *
 * @throws HubError `invalid` if the offset is beyond the end of the text.
 */
export function blocksOfParts(parts: readonly Part[], page: PageRequest): ContentBlock[] {
  const texts: string[] = [];
  const media: ContentBlock[] = [];
  for (const { payload, contentType } of parts.flatMap(partsIn)) {
    const bytes = asBuffer(payload);
    const block = media.length < MAX_MEDIA_BLOCKS ? mediaBlockOf(bytes, contentType) : undefined;
    if (block) media.push(block);
    else if (isUtf8(bytes)) texts.push(readable(bytes.toString(), contentType));
    else texts.push(describeBinary(bytes.length, contentType, page));
  }
  if (texts.length === 0) return media;
  const whole = Buffer.from(texts.join('\n'));
  checkOffset(page, whole.length);
  const { start, end } = boundsOf(whole.subarray(page.offset));
  const shown = whole.toString('utf8', page.offset + start, page.offset + end);
  const blocks = pageBlocks(shown, page, page.offset + end, whole.length);
  return page.offset === 0 ? [...blocks, ...media] : blocks;
}

/** Like {@link blocksOfParts}, for an upload. Of a large one, only the bytes up to the end of the page are read. */
export async function blocksOfUpload(upload: Body, page: PageRequest): Promise<ContentBlock[]> {
  const { size, contentType } = upload;
  if (size <= MAX_MEDIA_BYTES)
    return blocksOfParts([{ payload: await read(upload, 0, size), contentType }], page);
  checkOffset(page, size);
  const window = await read(upload, page.offset, page.offset + PAGE_BYTES + 1);
  const { start, end } = boundsOf(window);
  const bytes = window.subarray(start, end);
  if (!isUtf8(bytes) || bytes.includes(0) || start > MAX_CONTINUATION_BYTES)
    return message(describeBinary(size, contentType, page)).content;
  const mayCutEscape = mediaKind(contentType) === 'json' && end < window.length;
  const shown = mayCutEscape ? withoutOpenEscape(bytes.toString()) : bytes.toString();
  const next = page.offset + start + Buffer.byteLength(shown);
  return pageBlocks(readable(shown, contentType), page, next, size);
}

/** Reads the bytes of a body from `start` up to `end`, or up to its own end. */
async function read(body: Body, start: number, end: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let position = 0;
  for await (const chunk of body.open() as AsyncIterable<Uint8Array>) {
    if (position + chunk.length > start)
      chunks.push(asBuffer(chunk).subarray(Math.max(0, start - position), end - position));
    position += chunk.length;
    if (position >= end) break;
  }
  return Buffer.concat(chunks);
}

function readable(content: string, contentType: string): string {
  return mediaKind(contentType) === 'json' ? unescapeUnicode(content) : content;
}

function describeBinary(size: number, contentType: string, { id, mailbox }: PageRequest): string {
  return singleLine(
    `[${size} bytes of ${contentType || 'binary data'}, which a tool can't return. ` +
      `With the id ${id} and --mailbox ${mailbox}, agenthub task get --raw result prints a result, ` +
      `and agenthub task follow prints streamed output.]`,
  );
}

function checkOffset({ offset }: PageRequest, size: number): void {
  if (offset > size)
    throw new HubError(
      'invalid',
      `offset ${offset} is beyond the end of the result, which has ${size} bytes`,
    );
}

/** The bounds of the whole characters among the first {@link PAGE_BYTES} of UTF-8. */
function boundsOf(bytes: Buffer): { readonly start: number; readonly end: number } {
  const isWithinCharacter = (index: number): boolean => ((bytes[index] ?? 0) & 0xc0) === 0x80;
  let [start, end] = [0, Math.min(PAGE_BYTES, bytes.length)];
  while (start < end && isWithinCharacter(start)) start++;
  while (end > start && isWithinCharacter(end)) end--;
  return { start, end };
}

/** The text of a page, and a note unless it is the last. */
function pageBlocks(
  text: string,
  { id, offset, isQuoted }: PageRequest,
  end: number,
  size: number,
): ContentBlock[] {
  const block = textBlock(isQuoted ? quotation(text) : text);
  if (end === size) return [block];
  const next = callOf('get_result', { task_id: id, offset: end });
  return [
    block,
    ...message(`[Truncated: bytes ${offset} to ${end} of ${size}. To continue, call ${next}]`).content,
  ];
}
