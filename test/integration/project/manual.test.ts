import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, describe, expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import type { Example } from '../../support/manual/examples.ts';
import { PLACEHOLDER, readExamples } from '../../support/manual/examples.ts';
import type { Command } from '../../support/manual/toolchains.ts';
import { SEPARATOR, TOOLCHAINS } from '../../support/manual/toolchains.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** Includes the first build of the Go SDK's dependencies, and the installation of Python packages. */
const BUILD_MS = 300_000;
/** Makes a program of a Python module that defines an app. */
const RUN_APP = `
from agenthub.__main__ import main
raise SystemExit(main(["run", "__main__:app", "--broker", "localhost:50051"]))
`;

const { start } = brokers();

describe.each(['ts', 'python', 'go'] as const)("the manual's %s blocks", (language) => {
  const toolchain = TOOLCHAINS[language];
  const examples = readExamples(ROOT, language);
  const ofKind = (...kinds: Example['kind'][]): Example[] =>
    examples.filter(({ kind }) => kinds.includes(kind));
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-manual-'));
  const finished = new AbortController();

  afterAll(() => {
    finished.abort();
    rmSync(folder, { recursive: true });
  });

  // First, so that the next test's compiler also checks the types of this file.
  test(
    'the examples of tests pass',
    async () => {
      const blocks = ofKind('test').map(({ code }) => code);
      const { stdout } = await run(await toolchain.test(folder, blocks.join('\n')));
      expect(stdout).toMatch(/pass [1-9]|\d passed|^ok/);
    },
    BUILD_MS,
  );

  test(
    'the examples print the output that their pages show, and the workers exit on SIGTERM',
    async () => {
      const address = `localhost:${(await start({ auth: { localGroups: 'clerks,payments' } })).embedded.grpcPort}`;
      const runnable = ofKind('program', 'fragment', 'worker', 'app');
      const programs = runnable.map((example) => programOf(example).replaceAll('localhost:50051', address));
      const launcher = await toolchain.build(folder, programs);
      const launch = (...selected: Example[]) =>
        run([...launcher, ...selected.map((example) => `${runnable.indexOf(example)}`)]);

      const workers = ofKind('worker', 'app').map((worker) => launch(worker));
      const printing = ofKind('program', 'fragment');
      const printed = launch(...printing).finally(() =>
        workers.forEach(({ child }) => child.kill('SIGTERM')),
      );
      const [{ stdout }] = await Promise.all([printed, ...workers]);

      const outputs = stdout.split(`${SEPARATOR}\n`);
      expect(printing.length).toBeGreaterThan(10);
      expect(printing.map(({ name }, index) => [name, outputs[index]])).toEqual(
        printing.map(({ name, output }) => [name, output]),
      );
    },
    BUILD_MS,
  );

  function programOf({ kind, code }: Example): string {
    if (kind === 'app') return code + RUN_APP;
    if (kind !== 'fragment') return code;
    const program = ofKind('frame')[0]!.code.replace(PLACEHOLDER, (_, indentation: string) =>
      code.replace(/^(?=.)/gm, indentation),
    );
    return toolchain.complete?.(program) ?? program;
  }

  /** Runs a command with this checkout's `agenthub` on the PATH. Rejects unless the command exits with 0. */
  function run([file, ...args]: Command) {
    const env = { ...process.env, PATH: `${ROOT}${delimiter}${process.env['PATH']}` };
    return promisify(execFile)(file, args, { cwd: folder, env, signal: finished.signal });
  }
});
