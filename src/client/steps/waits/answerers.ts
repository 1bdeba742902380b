/** The option `answerers` of a wait. Pure. */
import { checkAnswerers } from '../../../core/answerers.ts';
import { invalidField } from '../../checks.ts';
import type { RunObserver } from '../host.ts';

/** Returns a copy. @throws HubError `invalid` */
export function checkedAnswerers(given: unknown): string[] {
  const patterns: unknown[] = Array.isArray(given) ? [...(given as unknown[])] : [undefined];
  if (!patterns.every((pattern) => typeof pattern === 'string'))
    throw invalidField('answerers', "must be a list of patterns, such as ['group:clerks']");
  checkAnswerers(patterns);
  return patterns;
}

/** Whether the broker has enforced other answerers than the handler now requires. */
export function haveChanged(
  recorded: readonly string[] = [],
  required?: readonly string[],
  observer?: RunObserver,
): boolean {
  const differs = (other: readonly string[]): boolean =>
    new Set(recorded).symmetricDifference(new Set(other)).size > 0;
  return required !== undefined && differs(required) && (!observer || differs(observer.scriptedAnswerers));
}
