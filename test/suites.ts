/** Which target of the Makefile runs which test file. An entry is a file, or a folder if it ends with a slash. */
import { globSync } from 'node:fs';
import { join } from 'node:path';

/** The root of the repository. All paths in this module are relative to it. */
export const ROOT = join(import.meta.dirname, '..');

/** Suites that take minutes, or need an idle machine or a Prometheus. */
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

/** Suites of CI that need more than Node, Python and Go, or that would make `make test` slow. */
export const EXTENDED_SUITES = [
  // Chrome
  'test/console/',
  'test/integration/http/browser.test.ts',
  // nginx
  'test/conformance/sdk/nginx.test.ts',
  'test/integration/http/nginx.test.ts',
  // An S3 server
  'test/integration/admin/backup-bucket.test.ts',
  // PostgreSQL
  'test/integration/sdks/databases.test.ts',
  // Helm, or a Kubernetes API server
  'test/chart/',
  'test/operator/controller/crd-installer.test.ts',
  'test/operator/controller/reconciler.test.ts',
  'test/operator/kube/apiserver.test.ts',
  'test/operator/mutations.test.ts',
  'test/operator/operator.test.ts',
  // The frameworks
  'test/integration/sdks/adapters.test.ts',
  'test/integration/sdks/ai-sdk-chat.test.ts',
  'test/integration/sdks/ai-sdk-deploys.test.ts',
  'test/integration/sdks/ai-sdk-providers.test.ts',
  'test/integration/sdks/ai-sdk-stored-steps.test.ts',
  'test/integration/sdks/ai-sdk.test.ts',
  'test/integration/sdks/incidents.test.ts',
  'test/integration/sdks/support-agents.test.ts',
  'test/integration/sdks/web-apps.test.ts',
  // A C compiler
  'test/integration/sdks/go-race.test.ts',
  // The code of old releases
  'test/release/',
  // Minutes of CPU time: load with faults, fuzzing, and the tests of the simulations themselves
  'test/chaos/',
  'test/integration/bad-input/attacks.test.ts',
  'test/integration/bad-input/fuzz.test.ts',
  'test/sim/planted-bugs.test.ts',
  'test/soak/soak.test.ts',
];

/** CI runs a short form of these files, and `make e2e` the full form: see support/full-form.ts. */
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
  'test/integration/sdks/ai-sdk-deploys.test.ts',
  'test/integration/sdks/ai-sdk-providers.test.ts',
  'test/integration/sdks/ai-sdk.test.ts',
  'test/integration/sdks/incidents.test.ts',
  'test/integration/sdks/support-agents.test.ts',
  'test/integration/tasks/raised-budgets.test.ts',
  'test/integration/tasks/step-replays.test.ts',
  'test/operator/operator.test.ts',
  'test/release/held-level.test.ts',
];

/** A target of the Makefile that runs test files. */
export type Target = 'test' | 'test-extended' | 'e2e' | 'kube-test';

/** The target that runs a test file, or its short form. */
export function targetOf(file: string): Target {
  const isIn = (suites: readonly string[]): boolean => suites.some((path) => file.startsWith(path));
  if (isIn(['test/kube/'])) return 'kube-test';
  if (isIn(LONG_SUITES)) return 'e2e';
  return isIn(EXTENDED_SUITES) ? 'test-extended' : 'test';
}

/** The test files in a folder and its subfolders. */
export function testFilesIn(folder: string): string[] {
  return globSync(`${folder}/**/*.test.ts`, { cwd: ROOT }).sort();
}
