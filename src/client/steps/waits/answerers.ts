/** The option `answerers` of a wait. Pure. */
import { checkAnswerers, REQUESTER_OR_MANAGER } from '../../../core/answerers.ts';
import type { Suspension } from '../../../wire/native/frames/client-batch.ts';
import { checkOptionNames, invalidField, optionNames } from '../../base/checks.ts';
import type { SenderOptions } from '../context.ts';
import type { RunObserver } from '../host.ts';

const SUSPEND_OPTION_NAMES = optionNames<SenderOptions>({ answerers: true });

/** The fields for the options of `suspend`. @throws HubError `invalid` */
export function suspensionTermsOf(options: SenderOptions): Pick<Suspension, 'answerers' | 'admitsRequester'> {
  checkOptionNames(options, SUSPEND_OPTION_NAMES);
  if (options.answerers === undefined) return {};
  const answerers = checkedAnswerers(options.answerers);
  return haveChanged(REQUESTER_OR_MANAGER, answerers) ? { answerers } : { admitsRequester: true };
}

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
