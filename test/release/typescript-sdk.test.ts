import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { readExamples } from '../support/manual/examples.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE as release, MIXED_VERSIONS, programFor } from './versions.ts';

/** Types that resolve to `never` unless `New` lacks something that `Old` has. */
const TYPE_CHECKS = `
type None<Removed extends never> = Removed;
type Arity<T> = NonNullable<T> extends (...args: infer Args) => unknown ? Args['length'] : never;
// Each copy of the SDK has its own type for an internal symbol.
type PublicKeys<T> = Extract<keyof T, string | Extract<SymbolConstructor[keyof SymbolConstructor], symbol>>;
type RemovedMembers<Old, New> = [Old] extends [string] ? Exclude<Old, New> : Exclude<PublicKeys<Old>, keyof New>;
type ChangedArities<Old, New> = {
  [Key in keyof Old & keyof New]: [Arity<Old[Key]>] extends [Arity<New[Key]>] ? never : Key;
}[keyof Old & keyof New];
// Only the SDK's own session calls these methods of workers and listeners.
type SessionCallbacks = 'deliver' | 'aborted' | 'lost';
// The changelog has an upgrade step for these.
type Breaks = 'defaults' | 'ask';
type Removed<Old, New> = Exclude<
  RemovedMembers<Old, New> | ([Old] extends [object] ? ChangedArities<Old, New> : never),
  SessionCallbacks | Breaks
>;
`;

const IMPORT = /^import .*\n/gm;

/** Arguments for the exported types whose parameters have no default. */
const TYPE_ARGUMENTS: Readonly<Record<string, string>> = {
  ContractEvent: '<unknown>',
  ContractOutcome: '<unknown>',
  ContractResult: '<unknown>',
  Stored: '<string>',
  TypedResult: '<unknown>',
  TypedTask: '<unknown>',
};

describe(`the TypeScript SDK of ${release.name}`, () => {
  test(
    'every export, member and argument still exists, and the programs in its manual still compile',
    async () => {
      await using sandbox = new Sandbox();
      const types = exportedTypes(release);
      expect(types).toContain('TaskInput');
      const comparison = [
        `import type * as Old from '${release.sdk}';`,
        `import type * as New from '${CURRENT.sdk}';`,
        TYPE_CHECKS,
        'export type Values = None<Removed<typeof Old, typeof New>>;',
        ...types.map((name) => {
          const type = name + (TYPE_ARGUMENTS[name] ?? '');
          return `export type ${name} = None<Removed<Old.${type}, New.${type}>>;`;
        }),
      ];
      writeFileSync(join(sandbox.dir, 'exports.mts'), comparison.join('\n'));
      writeFileSync(join(sandbox.dir, 'manual.mts'), manual(CURRENT, 'localhost:50051').program);
      const project = {
        extends: CURRENT.path('tsconfig.json'),
        compilerOptions: {
          typeRoots: [CURRENT.path('node_modules/@types')],
          rewriteRelativeImportExtensions: false,
        },
        include: ['.'],
      };
      writeFileSync(join(sandbox.dir, 'tsconfig.json'), JSON.stringify(project));
      expect(await sandbox.run(CURRENT.path('node_modules/.bin/tsc'), '--pretty', '-p', '.')).toBe('');
    },
    TIMEOUT_MS,
  );

  test.each(MIXED_VERSIONS)(
    'the programs in its manual print the documented output with the SDK of $sdk.name and the broker of $broker.name',
    async ({ sdk, broker }) => {
      await using sandbox = new Sandbox();
      const groups = ['--auth-local-groups', 'clerks,payments'];
      const { grpc } = await sandbox.serve(broker.cli, '--data-log', 'memory', ...groups);
      const { program, output } = manual(sdk, grpc);
      expect(output).not.toBe('');
      writeFileSync(join(sandbox.dir, 'manual.mts'), program);
      expect(await sandbox.run('node', 'manual.mts')).toBe(output);
    },
    TIMEOUT_MS,
  );
});

/** The names of the types and classes that the SDK exports. */
function exportedTypes(version: Version): string[] {
  const lists = version.read('src/client/index.ts').match(/(?<=^export (type )?\{)[^}]+/gm) ?? [];
  // Constants and service descriptors are only values; `buf breaking` checks the content of the latter.
  return lists
    .flatMap((list) => list.match(/\b[A-Z]\w+/g) ?? [])
    .filter((name) => !/^(Admin|Broker|[A-Z_]+)$/.test(name));
}

/** The TypeScript examples of the release as one program that imports `sdk`, and the output that its manual shows. */
function manual(sdk: Version, address: string): { program: string; output: string } {
  const all = readExamples(release.path(), 'ts');
  const blocks = ['frame', 'fragment'].flatMap((kind) => all.filter((example) => example.kind === kind));
  const [connection = '', ...examples] = blocks.map(({ code }) => programFor(sdk, code));
  const imports = new Set(examples.flatMap((example) => example.match(IMPORT) ?? []));
  const scopes = examples.map((example) => `{\n${example.replace(IMPORT, '')}}\n`);
  const program = [...imports, connection, ...scopes]
    .join('')
    .replace("from 'zod'", () => `from '${release.path('node_modules/zod/index.js')}'`)
    .replace("from 'pino'", () => `from '${release.path('node_modules/pino/pino.js')}'`)
    .replaceAll('agenthub/client', sdk.sdk)
    .replaceAll('localhost:50051', address);
  return { program, output: blocks.map(({ output }) => output).join('') };
}
