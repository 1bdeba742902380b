/** Builds the site, and fails if a link or an anchor has no target. */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { build } from 'vitepress';
import { brokenLinks } from './broken-links.ts';
import { withDiagrams } from './diagrams.ts';
import { BASE, FILES, HTML, PAGES, ROOT, sitePath } from './paths.ts';
import { writeTypeScriptApi } from './typescript-api.ts';

const HERE = import.meta.dirname;

rmSync(dirname(PAGES), { recursive: true, force: true });
for (const file of FILES.filter((path) => /\.(md|png|svg)$/.test(path))) {
  const copy = join(PAGES, sitePath(file));
  cpSync(join(ROOT, file), copy);
  if (file.endsWith('.md')) writeFileSync(copy, await withDiagrams(readFileSync(copy, 'utf8'), copy));
}
cpSync(join(ROOT, 'console/src/shell/logo.svg'), join(PAGES, 'public/logo.svg'));
// The compiled pages import Vue.
symlinkSync(join(HERE, 'node_modules'), join(PAGES, '../node_modules'));

await writeTypeScriptApi(join(PAGES, 'api/typescript'));
execFileSync(
  join(ROOT, '.tools/site-python/bin/python'),
  [join(HERE, 'python_api.py'), join(PAGES, 'api/python')],
  { stdio: 'inherit' },
);
await build(HERE);

const broken = brokenLinks(HTML, BASE);
if (broken.length > 0) {
  console.error(
    `These links have no target. Correct them in the Markdown of their pages:\n${broken.join('\n')}`,
  );
  process.exit(1);
}
console.log(`The site is in ${relative(ROOT, HTML)}. To read it, run: make docs-preview`);
