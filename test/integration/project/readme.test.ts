import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { brokers } from '../../support/brokers/broker.ts';
import { manualProgram } from '../../support/manual.ts';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../../..');
const HANDLER_TYPES = join(ROOT, 'test/support/handler-types/main.ts');

describe.each([
  {
    page: 'README.md',
    program: ([example = '']: readonly string[]) => example,
    says: () => "50 %: attempt 1\nreader { summary: 'Agents send each other tasks.' }\n",
  },
  {
    page: 'docs/reference/typescript.md',
    program: manualProgram,
    says: (outputs: readonly string[]) => outputs.join(''),
  },
])('the program in $page', ({ page, program, says: expectedOutput }) => {
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-readme-'));
  const file = join(folder, 'example.mts');
  const text = readFileSync(join(ROOT, page), 'utf8');
  const { start } = brokers();

  beforeAll(() => {
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
    write('localhost:50051');
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  test('the program and the checks of inferred handler types compile', async () => {
    const compilerOptions = {
      typeRoots: [join(ROOT, 'node_modules/@types')],
      rewriteRelativeImportExtensions: false,
    };
    const project = { extends: join(ROOT, 'tsconfig.json'), compilerOptions, include: ['.', HANDLER_TYPES] };
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(project));
    const tsc = join(ROOT, 'node_modules/.bin/tsc');
    const { stdout } = await run(tsc, ['-p', folder]).catch((failure: { stdout: string }) => failure);
    expect(stdout).toBe('');
  });

  test('the program prints the documented output', async () => {
    const broker = await start();
    write(`localhost:${broker.embedded.grpcPort}`);
    const { stdout } = await run(process.execPath, [file]);
    expect(stdout).toBe(expectedOutput(blocks('text')));
  });

  function blocks(language: string): string[] {
    const fenced = new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\``, 'gm');
    return [...text.matchAll(fenced)].map(([, block = '']) => block);
  }

  /** Writes the program with this checkout as its package and `address` as its broker. */
  function write(address: string): void {
    const client = join(ROOT, 'src/client/index.ts');
    const code = program(blocks('ts')).replaceAll('agenthub/client', client);
    writeFileSync(file, code.replaceAll('localhost:50051', address));
  }
});

test('the test in docs/reference/typescript.md passes', async () => {
  const [, example = ''] =
    /^```js\n([\s\S]*?)^```/m.exec(readFileSync(join(ROOT, 'docs/reference/typescript.md'), 'utf8')) ?? [];
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-readme-'));
  const file = join(folder, 'shout.test.mjs');
  const code = example.replace('agenthub/client', join(ROOT, 'src/client/index.ts'));
  writeFileSync(file, code.replace('node_modules/.bin/agenthub', join(ROOT, 'agenthub')));
  try {
    const { stdout } = await run(process.execPath, ['--test', file], { env: { PATH: process.env['PATH'] } });
    expect(stdout).toContain('pass 1');
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('the Kubernetes steps in the README build and push the image that the chart pulls', () => {
  const readme = readFileSync(join(ROOT, 'README.md'), 'utf8');
  const chart = parse(readFileSync(join(ROOT, 'charts/agenthub/Chart.yaml'), 'utf8')) as {
    appVersion: string;
  };
  const image = `${/--set image\.repository=(\S+)/.exec(readme)?.[1]}:${chart.appVersion}`;
  expect(readme).toContain(`docker build -t ${image} .\ndocker push ${image}\n`);
});
