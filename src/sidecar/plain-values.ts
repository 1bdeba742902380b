/** The values that stand for the parts of artifacts and messages, for a caller that does not know A2A. */
import { Part } from '@a2a-js/sdk';

/** The keys in the metadata of a part that mark a model's reasoning. Google ADK uses the first one. */
const THOUGHT_MARKS = ['adk_thought', 'thought'];

/** The parts of one artifact or message. */
export type Group = readonly Part[];

/** Whether a part is a model's reasoning, and so no part of its answer. */
export function isThought({ metadata }: Part): boolean {
  return THOUGHT_MARKS.some((key) => metadata?.[key] === true);
}

/** Whether a part is a file: bytes, a URL, or any content with a file name. */
export function isFile({ content, filename }: Part): boolean {
  return content?.$case === 'raw' || content?.$case === 'url' || filename !== '';
}

/** The text parts of a message, joined, without thoughts. */
export function textIn(message: { readonly parts: Group } | undefined): string {
  return (message?.parts ?? [])
    .map((part) => (part.content?.$case === 'text' && !isThought(part) ? part.content.value : ''))
    .join('');
}

/** The parts of a final message that say more than the artifacts. Many servers repeat an artifact in that message. */
export function additionsTo(artifacts: readonly Group[], message: Group): Part[] {
  const parts = artifacts.flat();
  const texts = [parts, ...artifacts].map((group) => textIn({ parts: group }).trim());
  const repeatsText = texts.includes(textIn({ parts: message }).trim());
  const others = new Set(parts.filter((part) => !isText(part)).map(contentKeyOf));
  return message.filter((part) => (isText(part) ? !repeatsText : !others.has(contentKeyOf(part))));
}

/** One value for several groups: the only part, or all text, or else {@link partsDocument}. */
export function joined(groups: readonly Group[]): unknown {
  const parts = groups.flat().filter(hasValue);
  if (parts.length === 1) return valueOf(parts[0]!);
  if (!parts.every(isText)) return partsDocument(groups);
  const texts = groups.map((group) => group.map(valueOf).join('')).filter((text) => text !== '');
  return texts
    .map((text, index) => (index === texts.length - 1 || text.endsWith('\n') ? text : `${text}\n`))
    .join('');
}

/** `{ parts }`, as in A2A. */
export function partsDocument(groups: readonly Group[]): object {
  const parts = groups.flat().filter(hasValue);
  return { parts: parts.map((part) => Part.toJSON(part)) };
}

/** The text, JSON or bytes of a part. A URL is text. */
export function valueOf({ content }: Part): unknown {
  const value: unknown = content === undefined ? '' : content.value;
  return typeof value === 'string' ? value.toWellFormed() : value;
}

/** Whether a part has any content. */
export function hasValue(part: Part): boolean {
  return valueOf(part) !== '';
}

function isText({ content }: Part): boolean {
  return content?.$case === 'text';
}

function contentKeyOf({ content }: Part): string {
  return content?.$case === 'raw' ? content.value.toString('base64') : JSON.stringify(content ?? null);
}
