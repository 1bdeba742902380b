import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Lists the links of a built site whose file or anchor is missing, as `page: link`. Ignores links to other sites. */
export function brokenLinks(folder: string, base: string): string[] {
  const pages = new Map(
    globSync('**/*.html', { cwd: folder }).map((page) => [page, readFileSync(join(folder, page), 'utf8')]),
  );

  function hasTarget(page: string, link: string): boolean {
    if (URL.canParse(link)) return true;
    const { pathname, hash } = new URL(link, `file://${base}${page}`);
    if (!pathname.startsWith(base)) return false;
    const file = decodeURIComponent(pathname).replace(/\/$/, '/index.html').slice(base.length);
    const html = pages.get(file);
    if (html === undefined) return existsSync(join(folder, file));
    return hash === '' || html.includes(` id="${decodeURIComponent(hash.slice(1))}"`);
  }

  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g)]
      .filter(([, link = '']) => !hasTarget(page, link))
      .map(([, link = '']) => `${page}: ${link}`),
  );
}
