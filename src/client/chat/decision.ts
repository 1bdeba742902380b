/** The answers to approvals. Pure. */
import type { Content } from '../values/content.ts';
import type { Decision } from './request.ts';
import { decisionOf, isObject } from './request.ts';

const MAX_NAME_BYTES = 512;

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
