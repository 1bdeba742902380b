/** The questions and answers of approvals. Pure. */
import type { Content } from '../values/content.ts';
import { isObject } from './parts/message.ts';

/** The question with which a handler asks whether it may call a tool. */
export interface ToolCall {
  readonly tool: string;
  /** The key of the tool's step. */
  readonly key: string;
  readonly input: unknown;
}

/** Whether a tool call is approved. It is an object only if there is a reason. */
export type Decision = boolean | { readonly approved: boolean; readonly reason: string };

const MAX_NAME_BYTES = 512;

/** The tool call that a question wants approved; undefined for any other question. */
export function toolCallIn(question: Content): ToolCall | undefined {
  let value: unknown;
  try {
    value = question.kind === 'json' ? JSON.parse(question.text(), exactNumber) : undefined;
  } catch {
    return undefined;
  }
  if (!isObject(value) || value['type'] !== 'tool-approval') return undefined;
  const { tool, toolCallId: key, arguments: input = {} } = value;
  return typeof tool === 'string' && typeof key === 'string' ? { tool, key, input } : undefined;
}

/** A reviver for `JSON.parse`: a number that a browser would round becomes a string. */
export function exactNumber(
  _key: string,
  value: unknown,
  { source = '' }: { source?: string } = {},
): unknown {
  if (typeof value !== 'number') return value;
  const isExact = /[.e]/i.test(source)
    ? digitsOf(source) === digitsOf(String(value))
    : Number.isSafeInteger(value);
  return isExact ? value : source;
}

/** The significant digits of a number. */
function digitsOf(number: string): string | undefined {
  return /[1-9](\d*[1-9])?/.exec(number.replaceAll(/\.|e.*/gi, ''))?.[0];
}

/** An empty reason counts as none. */
export function decisionOf(approved: boolean, reason: unknown): Decision {
  return typeof reason === 'string' && reason !== '' ? { approved, reason: reason.toWellFormed() } : approved;
}

/** A user's id within the limits of `onBehalfOf`. */
export function recordedName(user: string): string {
  const bytes = Buffer.from(user.replace(/[\p{Cc}\p{Cs}]/gu, '\ufffd')).subarray(0, MAX_NAME_BYTES);
  return new TextDecoder().decode(bytes, { stream: true });
}

/** The decision in an answer. Any other answer, such as that after a timeout, is a refusal. */
export function decisionIn(answer: Content): Decision {
  let value: unknown;
  try {
    value = answer.kind === 'bytes' ? false : JSON.parse(answer.text().trim());
  } catch {
    return false;
  }
  return isObject(value) ? decisionOf(value['approved'] === true, value['reason']) : value === true;
}

/** Omits the reason unless the schema has one: a handler that expects a boolean would take any object for a yes. */
export function answerFor(decision: Decision, schema: unknown): Decision {
  if (typeof decision === 'boolean') return decision;
  const options = isObject(schema) ? [schema, schema['anyOf']].flat() : [];
  return options.some(hasReason) ? decision : decision.approved;
}

function hasReason(schema: unknown): boolean {
  const properties = isObject(schema) && schema['properties'];
  return isObject(properties) && 'approved' in properties && 'reason' in properties;
}
