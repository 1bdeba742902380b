/** The units of the long suites. A unit should take at most 15 minutes on two cores. */
import { LAST_RELEASE } from './release/versions.ts';
import type { Target } from './suites.ts';
import { targetOf, testFilesIn, TWO_FORMS } from './suites.ts';

/** A command that passes or fails as a whole. */
export interface Unit {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  readonly env?: Readonly<Record<string, string>>;
  /** The files and folders that the outcome depends on, as git pathspecs. */
  readonly inputs: readonly string[];
}

const JEST = [
  'node',
  '--experimental-vm-modules',
  '--disable-warning=ExperimentalWarning',
  'node_modules/jest/bin/jest.js',
] as const;

const BROKER = ['src', 'proto', 'package-lock.json'];
const TEST_TOOLS = ['test/support', 'tools', 'Makefile', 'jest.config.js'];
const PYTHON = [...BROKER, 'packages/python', 'packages/server', 'examples', 'tools'];
const OPERATOR = [...BROKER, ...TEST_TOOLS, 'operator', 'crds', 'charts', 'test/operator'];
const WITHOUT_MANUAL = ['.', ':!docs', ':!*.md', ':!llms.txt'];

/** The files of `make e2e` that read the manual, or that pack the repository. */
const MANUAL_READERS =
  /^test\/(obs\/|integration\/project\/|release\/surface\.|e2e\/(browser|install|phoenix|python-package|release-sdks|runtimes|sso|traefik|tutorial)\.)/;

/** The number of parts of each file that is too long for one unit. */
const PARTS: Readonly<Record<string, number>> = {
  'test/e2e/install.test.ts': 2,
  'test/e2e/partitions.test.ts': 3,
  'test/e2e/release-upgrade.test.ts': 3,
  'test/integration/frameworks/adapters.test.ts': 3,
};
const ADAPTERS = ['pydantic-ai', 'openai-agents', 'langchain'];

/** A target of the Makefile that runs units. */
export type LongTarget = 'e2e' | 'kube-test' | 'nightly';

/** The units of a target, in the order in which they start. Only `nightly` uses the seed. */
export function unitsOf(target: LongTarget, seed = 1): Unit[] {
  if (target === 'nightly') return nightlyUnits(seed);
  if (target === 'kube-test') return kubeUnits();
  return [
    ...ADAPTERS.map((name) => make(`adapter-${name}-oldest`, PYTHON)),
    make('operator-test-oldest', OPERATOR),
    make('operator-test-newest', OPERATOR),
    make('e2e-types', PYTHON),
    ...[...TWO_FORMS, ...filesOf(target)].flatMap((file) => {
      const inputs = MANUAL_READERS.test(file) ? ['.'] : WITHOUT_MANUAL;
      const unit = { ...jest('e2e', file, inputs), env: { FULL_FORMS: '1' } };
      return split(unit, PARTS[file] ?? 1);
    }),
  ];
}

function kubeUnits(): Unit[] {
  return filesOf('kube-test').map((file) => jest('kube', file, ['.']));
}

/** Random tests that CI runs with a few fixed seeds. */
function nightlyUnits(seed: number): Unit[] {
  const seeds = (count: number): string => `${seed}-${seed + count - 1}`;
  const agents = (count: number): NonNullable<Unit['env']> => ({
    AGENT_SEEDS: seeds(count),
    BASELINE: LAST_RELEASE.version,
  });
  const search = (name: string, env: NonNullable<Unit['env']>, ...command: Unit['command']): Unit => ({
    name,
    command,
    env,
    inputs: ['.'],
  });
  return [
    ...split(search('sim', { SEEDS: `${seed}-` }, 'make', 'sim'), 12),
    search('fuzz', { SEED: `${seed}`, DURATION: '10m' }, 'make', 'fuzz'),
    search('properties', { PROPERTY_SEED: `${seed}` }, ...JEST, 'test/unit', 'test/operator/plan'),
    search('chaos', { SEED: `${seed}` }, 'make', 'chaos'),
    search('partitions', { SEED: `${seed}`, DURATION: '12m' }, 'make', 'partitions'),
    search('random-handlers', { HANDLER_SEEDS: seeds(20) }, 'make', 'test-sdks', 'TESTS=random-handlers'),
    search('workloads', { WORKLOAD_SEEDS: seeds(8) }, 'make', 'test-releases', 'TESTS=workloads'),
    search('agents-ai-sdk', agents(30), 'make', 'test-frameworks', 'TESTS=ai-sdk-generated'),
    ...ADAPTERS.map((name) =>
      search(
        `agents-${name}`,
        agents(100),
        `.tools/${name}/bin/python`,
        '-m',
        'pytest',
        '--maxfail=3',
        `packages/python/tests/frameworks/${name.replace('-', '_')}/test_generated.py`,
      ),
    ),
  ];
}

function filesOf(target: Target): string[] {
  return testFilesIn('test').filter((file) => targetOf(file) === target);
}

function jest(suite: string, file: string, inputs: readonly string[]): Unit {
  const args = ['--config', `test/${suite}/jest.config.js`, '--runTestsByPath', file];
  return { name: file, command: [...JEST, ...args], inputs };
}

function make(target: string, inputs: readonly string[]): Unit {
  return { name: target, command: ['make', target], inputs };
}

/** Part `i/n` has every nth test. support/environment.js reads `JEST_PART`. */
function split(unit: Unit, count: number): Unit[] {
  if (count === 1) return [unit];
  return Array.from({ length: count }, (_, index) => `${index + 1}/${count}`).map((part) => ({
    ...unit,
    name: `${unit.name}:${part}`,
    env: { ...unit.env, JEST_PART: part },
  }));
}
