import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { configKeys } from '../../src/config/keys.ts';
import { REMOVED_KEY } from '../../src/config/load.ts';
import { EXCERPT_PAGES } from '../support/manual/examples.ts';
import { TUTORIAL_TEXT, tutorialFile } from '../support/manual/tutorial.ts';

const ROOT = join(import.meta.dirname, '../..');
const INDEX = 'docs/README.md';
const MARKDOWN = ['*.md', '{charts,docs,examples,packages,src}/**/*.md', '{test,tools}/README.md'];
const SOURCES =
  '{charts,console/src,crds,examples,operator,packages,proto,src,tools}/**/*.{go,json,md,proto,py,sh,tpl,ts,tsx,txt,yaml}';
/** Generated pages. Only their links are checked here. */
const GENERATED = new Set([
  'docs/reference/brokercluster.md',
  'docs/reference/cli.md',
  'docs/reference/configuration.md',
  'docs/reference/metrics.md',
]);

const pages = globSync(['*.md', 'docs/**/*.md', '{src,test,tools}/README.md'], { cwd: ROOT }).map((path) => ({
  path,
  text: read(path),
}));
const handwritten = pages.filter(({ path }) => !GENERATED.has(path) && !path.startsWith('docs/benchmarks/'));

describe('the documentation', () => {
  test('every link has a target', () => {
    const broken = pages.flatMap(({ path, text }) =>
      linksOf(text)
        .filter((link) => !hasTarget(path, link))
        .map((link) => `${path}: ${link}`),
    );
    expect(broken).toEqual([]);
  });

  test('every page and heading that code, charts, alerts and dashboards mention exists', () => {
    // The lookbehind excludes the URLs of other projects.
    const mention = /(?<![\w/.])docs\/[\w/-]+\.md(#[\w-]+)?/g;
    const mentions = globSync(SOURCES, { cwd: ROOT, exclude: ['**/node_modules'] }).flatMap((path) =>
      (read(path).match(mention) ?? []).map((link) => ({ path, link })),
    );
    expect(mentions.length).toBeGreaterThan(0);
    expect(mentions.filter(({ link }) => !hasTarget('README.md', link))).toEqual([]);
  });

  test('the index links to every page of the manual', () => {
    const listed = linksOf(read(INDEX)).map((link) => targetOf(INDEX, link));
    const manual = globSync('docs/**/*.md', { cwd: ROOT, exclude: [INDEX, 'docs/benchmarks/**'] });
    expect(manual.filter((path) => !listed.includes(path))).toEqual([]);
  });

  test('every page is reachable from the README', () => {
    const found = new Set(['README.md']);
    for (const path of found) {
      for (const link of linksOf(read(path))) {
        const target = targetOf(path, link);
        if (target.endsWith('.md') && existsSync(join(ROOT, target))) found.add(target);
      }
    }
    const lost = pages
      .map(({ path }) => path)
      .filter((path) => !found.has(path) && !path.startsWith('docs/benchmarks/'));
    expect(lost).toEqual([]);
  });

  test('the code on the pages about frameworks is taken from the examples', () => {
    const unindented = (code: string) => code.replace(/^ +/gm, '').trim();
    const options = { cwd: ROOT, exclude: ['**/node_modules'] };
    const programs = globSync('examples/{support,chat,databases,web}/**/*.{py,ts,tsx}', options)
      .map(read)
      .map(unindented);
    const blocks = globSync(EXCERPT_PAGES, options).flatMap((path) =>
      [...read(path).matchAll(/^```(?:python|tsx?)\n(.*?)^```/gms)].map(([, code = '']) => code),
    );
    const isExcerpt = (code: string) => {
      const parts = code.split(/^ *(?:\/\/ )?\.\.\.$/m).map(unindented);
      return programs.some((program) => parts.every((part) => program.includes(part)));
    };
    expect(blocks.filter((code) => !isExcerpt(code))).toEqual([]);
  });

  test('the guide to chats shows all changed lines of the patch for Next.js, which are at most 25', () => {
    const changesIn = (diff: string) => diff.match(/^[+-](?!\+\+ |-- ).*/gm);
    const changes = changesIn(read('examples/nextjs/agenthub.patch'))!;
    expect(changesIn(/^```diff\n(.*?)^```/ms.exec(read('docs/guides/chat.md'))![1]!)).toEqual(changes);
    expect(changes.length).toBeLessThanOrEqual(25);
  });

  test("the tutorial has at most 1,500 words, and its agent is the README's example", () => {
    expect(TUTORIAL_TEXT.split(/\s+/).length).toBeLessThanOrEqual(1500);
    expect(read('README.md')).toContain(`\`\`\`python\n${tutorialFile('support.py')}\`\`\``);
  });

  test('no shell block has a comment, which interactive zsh would pass on as arguments, or a <placeholder>, which is a redirection', () => {
    const comments = globSync(MARKDOWN, { cwd: ROOT, exclude: ['**/node_modules'] }).flatMap((path) =>
      shellCommentsOf(read(path)).map((comment) => `${path}: ${comment}`),
    );
    expect(comments).toEqual([]);
  });

  test.each([
    ["make run # it's one\n# two\nmake test # that's three", ["# it's one", '# two', "# that's three"]],
    ['echo \'a # b\' "c \\" # d" \\# url#anchor $#', []],
    ["push <registry>/a '<token>' <in.txt >out", ['<registry>']],
    ["cat <<'END' # one\n# it's text\nEND\nls # two", ['# one', '# two']],
  ])('the comments of the shell block %j are %j', (code, comments) => {
    expect(shellCommentsOf(`  \`\`\`sh\n${code}\n  \`\`\`\n# Heading\n`)).toEqual(comments);
  });

  test('every documented make target exists', () => {
    const rules = globSync(['Makefile', 'tools/*.mk'], { cwd: ROOT }).map(read).join('\n');
    const targets = new Set(rules.match(/^[a-z][a-z0-9-]*(?=:)/gm));
    expect(unknown(/\bmake ([a-z][a-z0-9-]*)/g, (target) => targets.has(target))).toEqual([]);
  });

  test('every documented command exists', () => {
    const commands = (read('docs/reference/cli.md').match(/^## agenthub .+$/gm) ?? []).map((line) =>
      line.split(' ').slice(2),
    );
    const exists = (noun: string, verb: string | undefined): boolean =>
      commands.some(
        ([first, second]) =>
          first === noun && (second === undefined || verb === undefined || second === verb),
      );
    expect(unknown(/(?<![\w/])agenthub ([a-z]+)(?: ([a-z]+(?:-[a-z]+)*)\b)?/g, exists)).toEqual([]);
  });

  test('every documented configuration key exists', () => {
    const keys = new Set(configKeys().map(({ key }) => key));
    const sections = new Set([...keys].map((key) => key.split('.')[0]));
    // Not keys: chart values after `helm --set`, files such as `tls.crt`, `grpc.aio`, and names in snake case.
    const named = /(?<![\w./-]|--set )([a-z]+)\.(?!(?:crt|key|sqlite|aio)\b)([a-z][a-zA-Z0-9]*)(?![\w./-])/g;
    const missing = unknown(named, (section, key) => !sections.has(section) || keys.has(`${section}.${key}`));
    // An upgrade step has to name a key that was removed.
    expect(missing.filter((use) => !(use.startsWith('CHANGELOG.md:') && REMOVED_KEY.test(use)))).toEqual([]);
  });

  test('every documented metric exists', () => {
    const metrics = new Set(read('docs/reference/metrics.md').match(/\b(agenthub|process|nodejs)_\w+/g));
    const named = /\b((?:agenthub|process|nodejs)_\w+)/g;
    const pytestFixture = 'agenthub_broker';
    expect(unknown(named, (name) => metrics.has(name) || name === pytestFixture)).toEqual([]);
  });

  test("each figure in the README's table of speed is on the page that its row links to", () => {
    const numbersIn = (text: string): string[] => text.match(/\d+(?:[.,]\d+)*/g) ?? [];
    const rows = [...tableBelow('README.md', '## Speed')];
    expect(rows.length).toBeGreaterThan(1);
    for (const [name, figures] of rows) {
      const published = numbersIn(read(linksOf(name)[0]!));
      const stated = numbersIn([name, ...figures].join(' '));
      expect([name, stated.filter((n) => !published.includes(n))]).toEqual([name, []]);
    }
  });

  test('the example of a cluster for 5,000 agents covers the estimates from the benchmarks', () => {
    const estimates = tableBelow('docs/reference/scale.md', '## Requests between agents').get('5,000')!;
    const [perSecond, brokers, mib, natsCores] = estimates.map(Number);
    expect([perSecond, brokers]).toEqual([500, 2]);
    expect(mib).toBeLessThanOrEqual(560);
    expect(natsCores).toBeLessThanOrEqual(3);
  });

  test("the README's steps for Kubernetes are those of the page that a test executes", () => {
    const [, steps = ''] = /^## Kubernetes\n.*?^```sh\n(.*?)^```/ms.exec(read('README.md'))!;
    const blocks = [...read('docs/start/kind.md').matchAll(/^```sh\n(.*?)^```/gms)].map(([, code]) => code);
    expect(blocks.slice(0, 2).join('')).toBe(steps);
  });

  test('the steps for production build and push the image that the chart pulls', () => {
    const page = read('docs/operating/kubernetes.md');
    const { appVersion } = parse(read('charts/agenthub/Chart.yaml')) as { appVersion: string };
    const image = `${/--set image\.repository=(\S+)/.exec(page)?.[1]}:${appVersion}`;
    expect(page).toContain(`docker build --platform linux/amd64 -t ${image} .\ndocker push ${image}\n`);
  });

  test('every metric recommended for monitoring is on a dashboard', () => {
    const dashboards = globSync('charts/agenthub/dashboards/*.json', { cwd: ROOT }).map(read).join();
    const [, watched = ''] = read('docs/operating/observability.md').split('## Key metrics');
    const metrics = watched.split('\n## ')[0]!.match(/agenthub_\w+/g)!;
    expect(metrics.filter((metric) => !dashboards.includes(metric))).toEqual([]);
  });
});

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8');
}

/** The cells of the first table below a heading, keyed by the first cell of each row. */
function tableBelow(path: string, heading: string): Map<string, string[]> {
  const [, table = ''] =
    /\n\|.*\n\| -.*\n((?:\|.*\n)+)/.exec(read(path).split(`\n${heading}\n`)[1] ?? '') ?? [];
  const rows = table.replaceAll('**', '').trim().split('\n');
  return new Map(
    rows.map((row) => {
      const [name = '', ...figures] = row
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim());
      return [name, figures];
    }),
  );
}

function linksOf(text: string): string[] {
  const prose = text.replace(/^```[\s\S]*?^```/gm, '').replace(/`[^`\n]*`/g, '');
  return [...prose.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, link = '']) => link)
    .filter((link) => !/^[a-z]+:/.test(link));
}

function targetOf(path: string, link: string): string {
  const [file = ''] = link.split('#');
  return file === '' ? path : relative(ROOT, join(ROOT, dirname(path), file));
}

function hasTarget(path: string, link: string): boolean {
  const target = targetOf(path, link);
  const anchor = link.split('#')[1];
  if (!existsSync(join(ROOT, target))) return false;
  return anchor === undefined || anchorsOf(read(target)).has(anchor);
}

/** The anchors that GitHub generates for the headings. */
function anchorsOf(text: string): Set<string> {
  const headings = [...text.replace(/^```[\s\S]*?^```/gm, '').matchAll(/^#+ (.+)$/gm)];
  return new Set(
    headings.map(([, heading = '']) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N}\s_-]/gu, '')
        .replace(/\s/g, '-'),
    ),
  );
}

/** The matches of `pattern` in the code of handwritten pages for which `exists` returns false. */
function unknown(pattern: RegExp, exists: (...names: [string, string | undefined]) => boolean): string[] {
  return handwritten.flatMap(({ path, text }) =>
    codeOf(text).flatMap((code) =>
      [...code.matchAll(pattern)]
        .filter(([, first = '', second]) => !exists(first, second))
        .map(([match]) => `${path}: ${match}`),
    ),
  );
}

/** In a shell block, a `#` at the start of a word begins a comment, except in quotes and here-documents. */
function shellCommentsOf(text: string): string[] {
  const hereDocument = /(<<-? ?['"]?(\w+).*\n)[\s\S]*?^\s*\2$/gm;
  const quotedOrComment = /\\.|'[^']*'|"(?:\\[\s\S]|[^"\\])*"|(?<!\S)#.*|<[a-z][a-z -]*[a-z]>/g;
  return [...text.matchAll(/^ *```(?:sh|bash|shell|zsh)\n(.*?)^ *```/gms)]
    .flatMap(([, code = '']) => code.replace(hereDocument, '$1').match(quotedOrComment) ?? [])
    .filter((token) => /^[#<]/.test(token));
}

/** Code spans, and the lines of shell and INI blocks. */
function codeOf(text: string): string[] {
  const blocks = [...text.matchAll(/^```(?:sh|ini)\n([\s\S]*?)^```/gm)].flatMap(([, code = '']) =>
    code.split('\n'),
  );
  const prose = text.replace(/^```[\s\S]*?^```/gm, '');
  return [...blocks, ...[...prose.matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code)];
}
