/** Where the site's input and output are. A page has the same path on the site as in the repository. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';

/** The root of the repository. */
export const ROOT = join(import.meta.dirname, '../..');
/** The input of VitePress: copies of the pages, and the generated API references. */
export const PAGES = join(ROOT, '.tools/site/pages');
/** The built site. */
export const HTML = join(ROOT, '.tools/site/html');
/** The path below which the site is served. The default is a sub-path, so that previews and tests match GitHub Pages. */
export const BASE = posix.join('/', process.env['SITE_BASE'] ?? 'agenthub', '/');

/** The files that git does not ignore. No other file is published. */
export const FILES = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
  cwd: ROOT,
  encoding: 'utf8',
})
  .split('\0')
  .filter((file) => file !== '' && existsSync(join(ROOT, file)));

/** The path of a file on the site, where a README is the index page of its folder. */
export function sitePath(file: string): string {
  return file.replace(/(^|\/)README\.md$/, '$1index.md');
}
