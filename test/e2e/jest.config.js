import config from '../../jest.config.js';
import { SUITES, TWO_FORMS } from '../suites.ts';

/** The long suites that need no root: `make e2e`. */
export default {
  ...config,
  rootDir: '../..',
  testMatch: [...SUITES.e2e, ...TWO_FORMS].map(
    (path) => `<rootDir>/${path}${path.endsWith('/') ? '**/*.test.ts' : ''}`,
  ),
  testPathIgnorePatterns: ['/node_modules/'],
  testTimeout: 600_000,
  maxWorkers: 1,
  maxConcurrency: 5,
  // A test that times out may keep polling, and must not block the remaining units of `make e2e`.
  forceExit: true,
};
