/** The mistakes in a page that fail `make docs`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { brokenLinks } from '../../tools/site/broken-links.ts';
import { withDiagrams } from '../../tools/site/diagrams.ts';

const folder = mkdtempSync(join(tmpdir(), 'agenthub-site-'));
afterAll(() => rmSync(folder, { recursive: true }));

test('a link is broken if its file or its anchor is missing, or if it leaves the sub-path', () => {
  const valid = ['./', './#title', '/base/index.html#title', 'https://example.com/'];
  const broken = ['./missing.html', './#missing', '#title', '/index.html', './missing.ts'];
  writeFileSync(join(folder, 'index.html'), '<h1 id="title">');
  writeFileSync(
    join(folder, 'page.html'),
    [...valid, ...broken].map((link) => `<a href="${link}">`).join(''),
  );
  expect(brokenLinks(folder, '/base/')).toEqual(broken.map((link) => `page.html: ${link}`));
});

test('a diagram with a syntax error is rejected', async () => {
  const render = (edge: string) =>
    withDiagrams(`\`\`\`mermaid\nflowchart TD\n${edge}\n\`\`\``, join(folder, 'page.md'));
  await expect(render('a --> b[B]')).resolves.toContain('<img');
  await expect(render('a --> b[B')).rejects.toThrow('Correct this Mermaid diagram in page.md');
});
