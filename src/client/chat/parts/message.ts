/** The messages of the AI SDK's `useChat`, and the chunks of its UI message stream. Pure. */

/** An event of the UI message stream. */
export type Chunk = { readonly type: string } & Readonly<Record<string, unknown>>;

/** The decision on a tool call, or the request for one. */
export interface Approval {
  readonly id: string;
  readonly approved?: boolean;
  readonly reason?: string;
  readonly [field: string]: unknown;
}

/** A part of a message, such as text, reasoning, a tool call or data. */
export interface Part {
  readonly type: string;
  readonly id?: string;
  readonly text?: string;
  readonly state?: string;
  readonly toolCallId?: string;
  readonly rawInput?: string;
  readonly approval?: Approval;
  readonly [field: string]: unknown;
}

/** A part that was replaced or, without `from`, appended. */
export interface Change {
  readonly index: number;
  readonly from: Part | undefined;
  readonly to: Part;
  /** What a delta chunk has added to the part's text or raw input; '' for any other change. */
  readonly delta: string;
}

/** A message as `useChat` has it. The AI SDK calls this type `UIMessage`. */
export interface UiMessage {
  readonly id: string;
  readonly role: string;
  readonly parts: readonly Part[];
  readonly metadata?: unknown;
}

const OUTCOMES = new Set<unknown>(['output-available', 'output-error', 'output-denied']);

type Fields = Readonly<Record<string, unknown>>;

/** Whether the value is a JSON object. */
export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Whether two JSON values are equal. Unlike `isDeepStrictEqual`, it ignores from which realm they come. */
export function isEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a))
    return Array.isArray(b) && a.length === b.length && a.every((one, at) => isEqual(one, b[at]));
  if (!isObject(a) || !isObject(b)) return false;
  const names = Object.keys(a);
  return names.length === Object.keys(b).length && names.every((name) => isEqual(a[name], b[name]));
}

/** The object without its fields that are undefined. */
export function defined<T = Chunk>(fields: Fields): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}

/** The named fields that the object has. */
export function pick(fields: Fields, ...names: string[]): Fields {
  return defined(Object.fromEntries(names.map((name) => [name, fields[name]])));
}

/** Whether a part is a tool call. */
export function isTool({ type }: Part): boolean {
  return type === 'dynamic-tool' || type.startsWith('tool-');
}

/** Whether a part is text or reasoning, which grows by deltas. */
export function isBlock({ type }: Part): boolean {
  return type === 'text' || type === 'reasoning';
}

/** Whether a tool call has its result, its error or its denial. */
export function hasOutcome(part: Part): boolean {
  return OUTCOMES.has(part.state) && part['preliminary'] !== true;
}

/** The name of the tool that a part calls. */
export function toolNameOf(part: Part): unknown {
  return part.type === 'dynamic-tool' ? part['toolName'] : part.type.slice('tool-'.length);
}

/** The index at which the parts of the last step begin. */
export function lastStepOf(parts: readonly Part[]): number {
  return parts.findLastIndex(({ type }) => type === 'step-start') + 1;
}
