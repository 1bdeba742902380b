/** Suites that take minutes, or need an idle machine or a Prometheus. `make e2e` runs them; `make test` does not. */
export const LONG_SUITES = [
  'test/e2e/',
  'test/obs/',
  'test/chaos/high-water.test.ts',
  'test/chaos/nats-leaks.test.ts',
  'test/chaos/replicas.test.ts',
  'test/chaos/sessions.test.ts',
  'test/integration/project/packages.test.ts',
  'test/operator/kube/faults.test.ts',
  'test/release/history-rollback.test.ts',
];

/** `make test` runs a short form of these files, and `make e2e` the full form: see test/support/full-form.ts. */
export const TWO_FORMS = [
  'test/conformance/sdk/answerers.test.ts',
  'test/conformance/sdk/outages.test.ts',
  'test/integration/admin/backup-bucket.test.ts',
  'test/integration/cluster/planned-stop.test.ts',
  'test/integration/mcp/approvals.test.ts',
  'test/integration/nats/data-loss.test.ts',
  'test/integration/nats/full-store.test.ts',
  'test/integration/sdks/adapters.test.ts',
  'test/integration/sdks/ai-sdk-chat.test.ts',
  'test/integration/sdks/ai-sdk.test.ts',
  'test/integration/sdks/incidents.test.ts',
  'test/integration/sdks/support-agents.test.ts',
  'test/integration/tasks/raised-budgets.test.ts',
  'test/operator/operator.test.ts',
  'test/release/held-level.test.ts',
];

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
  // test/kube needs root: `make kube-test`.
  testPathIgnorePatterns: [
    '/node_modules/',
    '<rootDir>/test/kube/',
    ...LONG_SUITES.map((path) => `<rootDir>/${path}`),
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
