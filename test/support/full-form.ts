import { test } from '@jest/globals';
import { IS_FULL_FORM } from '../suites.ts';

export { IS_FULL_FORM };

const omit = (): void => {};

/** Defines a test that only the full form of its file has. */
export const longTest = (IS_FULL_FORM ? test : Object.assign(omit, { each: () => omit })) as typeof test;

/** The cases of a table: all in the full form, and otherwise those that `isShort` selects. */
export function casesOf<T>(all: readonly T[], isShort: (one: T, index: number) => boolean): T[] {
  return all.filter((one, index) => IS_FULL_FORM || isShort(one, index));
}
