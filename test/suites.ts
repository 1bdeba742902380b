/** Which target of the Makefile runs which test file. */
import { globSync } from 'node:fs';
import { join } from 'node:path';

/** The root of the repository. All paths in this module are relative to it. */
export const ROOT = join(import.meta.dirname, '..');

/** The files of each target. An entry is the beginning of a path, and the longest entry that matches a file decides. */
export const SUITES = {
  // A chosen list that proves the core in minutes. It needs only Node and nats-server, and does not assume Linux.
  test: [
    'test/unit/',
    'test/sim/core.test.ts',
    'test/sim/handlers.test.ts',
    // A real broker: requests, steps, `kill -9`, and the protocol of the Go AgentHub
    'test/integration/client/client.test.ts',
    'test/integration/client/replay/errors.test.ts',
    'test/integration/grpc/eventbus.test.ts',
    'test/chaos/kill.test.ts',
    // Brokers on a real NATS: forwarding and failover
    'test/integration/cluster/cluster.test.ts',
    'test/chaos/cluster.test.ts',
    // The operator's decisions, the CRD and the chart's files
    'test/operator/plan/',
    'test/operator/api/',
    'test/operator/nats-image.test.ts',
    'test/operator/oldest-kubernetes.test.ts',
    'test/stored-data/',
  ],
  'test-broker': ['test/'],
  'test-sdks': [
    'test/conformance/chat',
    'test/conformance/replay/',
    'test/conformance/sdk/',
    'test/conformance/shutdown',
    'test/conformance/values',
    'test/integration/client/',
    'test/integration/project/',
    'test/integration/sdks/',
  ],
  'test-frameworks': ['test/integration/frameworks/'],
  'test-console': ['test/console/', 'test/unit/console/', 'test/integration/http/browser.test.ts'],
  'test-operator': [
    'test/chart/',
    'test/operator/',
    'test/operator/plan/convergence.test.ts',
    'test/operator/plan/pools/obstacles.test.ts',
  ],
  'test-releases': ['test/release/', 'test/chaos/overload.test.ts', 'test/chaos/steps.test.ts'],
  'test-docs': ['test/site/'],
  // Suites that take minutes, or need an idle machine or a Prometheus.
  e2e: [
    'test/e2e/',
    'test/obs/',
    'test/chaos/high-water.test.ts',
    'test/chaos/nats-leaks.test.ts',
    'test/chaos/partition-minority.test.ts',
    'test/chaos/replicas.test.ts',
    'test/chaos/sessions.test.ts',
    'test/integration/project/packages.test.ts',
    'test/integration/sdks/go-race.test.ts',
    'test/operator/kube/faults.test.ts',
    'test/release/held-level.test.ts',
    'test/release/python-sdk.test.ts',
  ],
  // Suites that need root.
  'kube-test': ['test/kube/', 'test/chaos/disks/'],
} as const;

/** CI runs a short form of these files, and `make e2e` the full form: see support/full-form.ts. */
export const TWO_FORMS = [
  'test/chaos/overload.test.ts',
  'test/chaos/unread-results.test.ts',
  'test/conformance/sdk/answerers.test.ts',
  'test/conformance/sdk/large-results.test.ts',
  'test/conformance/sdk/outages.test.ts',
  'test/conformance/sdk/rotation.test.ts',
  'test/conformance/values.test.ts',
  'test/integration/admin/backup-bucket.test.ts',
  'test/integration/cluster/planned-stop.test.ts',
  'test/integration/frameworks/adapters.test.ts',
  'test/integration/frameworks/ai-sdk-chat.test.ts',
  'test/integration/frameworks/ai-sdk-deploys.test.ts',
  'test/integration/frameworks/ai-sdk-generated.test.ts',
  'test/integration/frameworks/ai-sdk-providers.test.ts',
  'test/integration/frameworks/ai-sdk-stored-steps.test.ts',
  'test/integration/frameworks/ai-sdk-validators.test.ts',
  'test/integration/frameworks/ai-sdk.test.ts',
  'test/integration/frameworks/incidents.test.ts',
  'test/integration/frameworks/support-agents.test.ts',
  'test/integration/frameworks/validators.test.ts',
  'test/integration/mcp/approvals.test.ts',
  'test/integration/nats/data-loss.test.ts',
  'test/integration/nats/full-store.test.ts',
  'test/integration/tasks/raised-budgets.test.ts',
  'test/integration/tasks/step-replays.test.ts',
  'test/integration/tasks/unread.test.ts',
  'test/release/bucket-backups.test.ts',
  'test/release/generated-journals.test.ts',
  'test/release/journals.test.ts',
  'test/release/ordinary-upgrade.test.ts',
  'test/release/python-journals.test.ts',
  'test/release/stored-data.test.ts',
  'test/release/too-old.test.ts',
  'test/release/workloads.test.ts',
  'test/sim/planted-bugs.test.ts',
  'test/sim/seeds.test.ts',
];

/** Whether the files of {@link TWO_FORMS} run all of their tests, as in `make e2e`. */
export const IS_FULL_FORM = process.env['FULL_FORMS'] === '1';

/** A target of the Makefile that runs test files. */
export type Target = keyof typeof SUITES;

const ENTRIES = Object.entries(SUITES)
  .flatMap(([target, paths]) => paths.map((path) => ({ target: target as Target, path })))
  .sort((a, b) => b.path.length - a.path.length);

/** The target that runs a file below `test`, or its short form. */
export function targetOf(file: string): Target {
  return ENTRIES.find(({ path }) => file.startsWith(path))!.target;
}

/** The test files in a folder and its subfolders. */
export function testFilesIn(folder: string): string[] {
  return globSync(`${folder}/**/*.test.ts`, { cwd: ROOT }).sort();
}
