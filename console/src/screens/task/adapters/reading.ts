import { isJson, parseJson } from '../../../api/json.ts';
import type { Content } from '../../../api/types.ts';

/** The members of a stored object. */
export type Fields = Readonly<Record<string, unknown>>;

/** A part of a model's response, or the outcome of a tool. A part of an unknown type is `other`. */
export interface Block {
  readonly kind: 'text' | 'reasoning' | 'call' | 'output' | 'error' | 'other';
  readonly content: Content;
  /** The tool that the model calls. */
  readonly tool?: string;
}

/** What the stored result of an adapter's step says. */
export interface Reading {
  readonly blocks: readonly Block[];
  readonly model?: unknown;
  readonly finishReason?: unknown;
  readonly inputTokens?: unknown;
  readonly outputTokens?: unknown;
}

/** The stored formats of one adapter. Each function returns `undefined` for any other format. */
export interface Formats {
  readonly model: (stored: Fields) => Reading | undefined;
  readonly tool?: (stored: Fields) => Block | undefined;
}

/** The members of an object. Any other value has none. */
export function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}

/** The items of an array. Any other value has none. */
export function itemsOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** A block that shows a string as text, and any other value as JSON. */
export function block(kind: Block['kind'], value: unknown): Block {
  return { kind, content: typeof value === 'string' ? { text: value } : { json: value } };
}

/** A model may write arguments that are not valid JSON. Those stay text. */
export function call(tool: string, input: unknown): Block {
  return { ...block('call', typeof input === 'string' && isJson(input) ? parseJson(input) : input), tool };
}
