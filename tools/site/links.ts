/** Makes the links that were written for the repository work on the site. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import type { MarkdownEnv, MarkdownRenderer } from 'vitepress';
import { FILES, HTML, ROOT, sitePath } from './paths.ts';

/** The URL below which a host shows the repository's files. Without it, the site has copies of the linked files. */
const SOURCE_URL = process.env['SITE_SOURCE_URL'];

/** The contents of those copies, by their path on the site. A folder's copy is the list of its files. */
const copies = new Map<string, string | Buffer>();

function sourceLink(path: string): string | undefined {
  const files = FILES.filter((file) => file === path || file.startsWith(`${path}/`));
  if (files.length === 0) return undefined;
  if (SOURCE_URL) return `${SOURCE_URL}/${path}`;
  // Servers hide names that begin with a dot, and browsers download files with an unknown extension.
  const copy = `/source/${path}${/\.(png|svg)$/.test(path) ? '' : '.txt'}`.replaceAll('/.', '/_');
  copies.set(copy, files[0] === path ? readFileSync(join(ROOT, path)) : files.join('\n'));
  return copy;
}

/** A Markdown plugin. It leaves a link without a target unchanged, for the link check to report. */
export function repositoryLinks(md: MarkdownRenderer): void {
  md.core.ruler.push('repository-links', ({ tokens, env }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      const [, path, hash = ''] = /^([^:#]+)(#.*)?$/.exec(token.attrGet('href') ?? '') ?? [];
      if (path === undefined) continue;
      const target = posix
        .join(dirname((env as MarkdownEnv).relativePath), decodeURI(path))
        .replace(/\/$/, '');
      const link = path.endsWith('.md') ? sitePath(path) : sourceLink(target);
      if (link !== undefined) token.attrSet('href', link + hash);
    }
  });
}

/** Adds the linked source files to the built site. */
export function writeLinkedSources(): void {
  for (const [path, content] of copies) {
    mkdirSync(dirname(join(HTML, path)), { recursive: true });
    writeFileSync(join(HTML, path), content);
  }
}
