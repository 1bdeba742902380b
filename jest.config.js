import { SUITES } from './test/suites.ts';

// The tests start hundreds of Node processes, and most of a start is compilation.
process.env.NODE_COMPILE_CACHE ??= `${import.meta.dirname}/node_modules/.cache/compiled`;

/** Node strips the types itself: nothing is transformed, and stack traces need no source maps. */
export default {
  testEnvironment: `${import.meta.dirname}/test/support/environment.js`,
  testSequencer: `${import.meta.dirname}/test/support/sequencer.js`,
  transform: {},
  extensionsToTreatAsEsm: ['.ts'],
  roots: ['<rootDir>/src', '<rootDir>/test'],
  testMatch: ['<rootDir>/test/**/*.test.ts'],
  testPathIgnorePatterns: [
    '/node_modules/',
    ...[...SUITES.e2e, ...SUITES['kube-test']].map((path) => `<rootDir>/${path}`),
  ],
  // Only ends tests that hang. It is generous, because a busy machine can be many times slower than an idle one.
  testTimeout: 60_000,
  // More than the cores of a small machine, because most tests also wait for timers and other processes.
  maxWorkers: 3,
  // The workers already fill the cores. `make sim` runs its concurrent tests on all of them.
  maxConcurrency: 1,
  // Each test file gets its own copy of every module, and a worker never frees that memory.
  workerIdleMemoryLimit: '1GB',
  // On a busy machine, a large worker needs more than the default of 500 ms to exit. The environment reports real leaks.
  workerGracefulExitTimeout: 10_000,
  coverageProvider: 'v8',
  collectCoverageFrom: ['src/**/*.ts', '!src/wire/gen/**'],
};
