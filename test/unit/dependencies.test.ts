import { globSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { productionModules } from '../support/kube/images.ts';

const ROOT = join(import.meta.dirname, '../..');
const KUBERNETES_CLIENT = '@kubernetes/client-node';

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly bundleDependencies?: readonly string[];
  readonly devDependencies?: Readonly<Record<string, string>>;
}

interface Lock {
  readonly packages: Readonly<
    Record<
      string,
      {
        readonly integrity?: string;
        readonly link?: boolean;
        readonly dev?: boolean;
        readonly peerDependencies?: object;
      }
    >
  >;
}

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const broker = JSON.parse(read('package.json')) as Manifest;
const operator = JSON.parse(read('operator/package.json')) as Manifest;
const { packages: locked } = JSON.parse(read('package-lock.json')) as Lock;
const shipped = { ...broker.dependencies, ...operator.dependencies };

describe('dependencies', () => {
  test('are exactly those that docs/internals/dependencies.md justifies', () => {
    const page = read('docs/internals/dependencies.md').replace(/^## Workarounds$.*?^(?=## )/ms, '');
    const rows = [...page.matchAll(/^\| `([^`]+)`/gm)].map(([, name]) => name);
    expect(rows.toSorted()).toEqual(Object.keys(shipped).toSorted());
  });

  test.each([
    ['src', broker],
    ['operator', operator],
  ])('declared for %s/ are all imported there', (folder, { dependencies }) => {
    const sources = globSync(`${folder}/**/*.ts`, { cwd: ROOT, exclude: ['src/wire/gen/**'] });
    const text = sources.map(read).join('\n');
    const unused = Object.keys(dependencies).filter(
      (name) => !new RegExp(`['"]${name}(/[^'"]*)?['"]`).test(text),
    );
    expect(unused).toEqual([]);
  });

  test('are pinned to one version, and locked by hash', () => {
    for (const version of Object.values({ ...shipped, ...broker.devDependencies }))
      expect(version).toMatch(/^\d+\.\d+\.\d+(-[\w.]+)?$/);
    const unlocked = Object.entries(locked).filter(
      ([path, { integrity, link }]) =>
        path.includes('node_modules/') && link !== true && integrity === undefined,
    );
    expect(unlocked.map(([path]) => path)).toEqual([]);
  });

  test("are bundled together with their peers, so that they never use those of the user's project", () => {
    const names = Object.keys(broker.dependencies);
    const needed = names.flatMap((name) => {
      // The copies of OpenTelemetry's API are made to work together.
      const peers = Object.keys(locked[`node_modules/${name}`]?.peerDependencies ?? {}).filter(
        (peer) => names.includes(peer) && peer !== '@opentelemetry/api',
      );
      return peers.length > 0 ? [name, ...peers] : [];
    });
    expect(new Set(broker.bundleDependencies)).toEqual(new Set(needed));
  });

  test("of the operator are all in the root's node_modules, the only one that the image contains", () => {
    expect(Object.keys(locked).filter((path) => path.startsWith('operator/'))).toEqual([]);
  });
});

describe("the console's packages", () => {
  const { dependencies, devDependencies = {} } = JSON.parse(read('console/package.json')) as Manifest;

  test('are needed only to build it, and are pinned to one version', () => {
    expect(dependencies).toBeUndefined();
    for (const version of Object.values(devDependencies)) expect(version).toMatch(/^\d+\.\d+\.\d+$/);
  });

  test('are all named in docs/internals/dependencies.md', () => {
    const docs = read('docs/internals/dependencies.md');
    const names = Object.keys(devDependencies).filter((name) => !name.startsWith('@types/'));
    expect(names.filter((name) => !docs.includes(`\`${name}\``))).toEqual([]);
  });
});

test("LangGraph's private config keys that the Python SDK uses are those in docs/internals/dependencies.md", () => {
  const keysIn = (text: string) => new Set(text.match(/__pregel_\w+/g));
  const sources = globSync('packages/python/agenthub/**/*.py', { cwd: ROOT }).map(read).join('\n');
  expect(keysIn(read('docs/internals/dependencies.md'))).toEqual(keysIn(sources));
});

test.each(['.', 'console', 'examples/chat/page', 'examples/nextjs', 'tools/lint', 'tools/site'])(
  'the lock file in %s names no registry',
  (folder) => {
    expect(read(`${folder}/package-lock.json`)).not.toMatch(/"resolved": "https?:/);
  },
);

describe('the Kubernetes client library', () => {
  const folder = `node_modules/${KUBERNETES_CLIENT}`;

  test('is not a dependency of the npm package', () => {
    expect(read('package.json')).not.toContain(KUBERNETES_CLIENT);
  });

  test('survives --omit=dev, which selects the packages of the image, the SBOM and the audit', () => {
    expect(locked[folder]).not.toHaveProperty('dev');
    expect(productionModules().map((path) => relative(ROOT, path))).toContain(folder);
  }, 60_000);
});
