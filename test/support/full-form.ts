import { test } from '@jest/globals';

/** Whether a file that has two forms runs all of its tests, as in `make e2e`. test/suites.ts lists these files. */
export const IS_FULL_FORM = process.env['FULL_FORMS'] === '1';

const omit = (): void => {};

/** Defines a test that only the full form of its file has. */
export const longTest = (IS_FULL_FORM ? test : Object.assign(omit, { each: () => omit })) as typeof test;
