/** What the receiver of a case must get, in the form in which the peers describe values. */
import { expect } from '@jest/globals';
import type { Case, Field, ObjectType, Type } from './cases.ts';

export const SDKS = ['TypeScript', 'Python', 'Go'] as const;
export type Sdk = (typeof SDKS)[number];

/** A caller sends a payload, and a worker sends a result. Go has no schemas, so it sends and gets the JSON form. */
export interface Route {
  readonly from: Sdk;
  readonly to: Sdk;
  readonly side: 'payload' | 'result';
}

type Parts = Record<string, unknown>;

/** Python describes an unset field with its constant default as `{ unset: 7 }`. */
export function expected(type: Type, value: unknown, route: Route): unknown {
  if (value === null) return null;
  switch (type.is) {
    case 'euros':
      return route.to === 'Go' && !senderHasParsed(route, false) ? value : (value as number) * 100;
    case 'list':
      return (value as unknown[]).map((item) => expected(type.of, item, route));
    case 'map':
      return Object.fromEntries(
        Object.entries(value as Parts).map(([key, item]) => [key, expected(type.of, item, route)]),
      );
    case 'nullable':
      return expected(type.of, value, route);
    case 'union':
      return expected(memberOf(type, value), value, route);
    case 'object': {
      const parts = value as Parts;
      const entries = type.fields.map((field): [string, unknown] => [
        field.name,
        field.name in parts ? expected(field.type, parts[field.name], route) : missing(type, field, route),
      ]);
      return Object.fromEntries([...entries, ['$', route.to === 'Python' ? type.name : undefined]]);
    }
    default:
      return value;
  }
}

/** The refusal that the case may cause instead, if any. Only Python's models can't be sent or read without a validation. */
export function allowedRefusal({ type, value }: Case, { from, to, side }: Route): RegExp | undefined {
  const has = (test: (part: Type) => boolean): boolean => typesIn(type).some(test);
  const reasons = [
    [from, to].includes('Python') &&
      has((one) => one.is === 'union' && one.differ === 'nothing') &&
      "can't tell",
    (from === 'Python' || (from === 'TypeScript' && to === 'Python' && side === 'result')) &&
      value !== null &&
      has((one) => one.is === 'euros') &&
      'converted twice',
  ].filter(Boolean);
  return reasons.length > 0 ? new RegExp(reasons.join('|')) : undefined;
}

/** Whether the value has one meaning. A peer without classes means no member of a union whose JSON is the same. */
export function isDefinite({ type }: Case, { from, to }: Route): boolean {
  return (
    (from === 'Python' && to === 'Python') ||
    !typesIn(type).some((one) => one.is === 'union' && one.differ === 'optional')
  );
}

function missing({ name }: ObjectType, { mode }: Field, route: Route): unknown {
  const { from, to, side } = route;
  if (mode === 'tag') return name;
  if (mode === 'optional')
    return from === 'Python' && side === 'result' && to !== 'Python' ? null : undefined;
  const isSent = senderHasParsed(route, true);
  if (!isSent && to === 'Go') return undefined;
  if (mode === 'constant') return to === 'Python' && !(isSent && from === 'TypeScript') ? { unset: 7 } : 7;
  return expect.stringMatching(isSent === (side === 'payload') ? /^caller-/ : /^worker-/);
}

function senderHasParsed({ from, side }: Route, isInModel: boolean): boolean {
  return from !== 'Go' && (side === 'result' || (from === 'Python' && isInModel));
}

function memberOf({ members }: Extract<Type, { is: 'union' }>, value: unknown): ObjectType {
  return members.find(({ name }) => name === (value as Parts)['$'])!;
}

function typesIn(type: Type): Type[] {
  if (type.is === 'union') return [type, ...type.members.flatMap(typesIn)];
  if (type.is === 'object') return [type, ...type.fields.flatMap((field) => typesIn(field.type))];
  return 'of' in type ? [type, ...typesIn(type.of)] : [type];
}
