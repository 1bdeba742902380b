/** The sidebar, from the manual's index and the generated API pages. */
import { globSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import type { DefaultTheme } from 'vitepress';
import { PAGES, sitePath } from './paths.ts';

type Item = DefaultTheme.SidebarItem;

const LINK = /\[([^\]]+)\]\(([^):#]+\.md)\)/g;

const read = (page: string): string => readFileSync(join(PAGES, page), 'utf8');
const group = (text: string, items: Item[]): Item => ({ text, items, collapsed: true });

/** The label is the page's title, because a link of the index may be only a part of a sentence. */
function itemOf(page: string): Item {
  const title = /^# (.+)$/m.exec(read(page))?.[1] ?? page;
  return { text: title.replaceAll('`', ''), link: `/${page.replace(/(\bindex)?\.md$/, '')}` };
}

/** A list entry of the form `Label: link, link` is a group. The label may be a link too. */
function itemsOfEntry(entry: string): Item[] {
  const items = [...entry.matchAll(LINK)].map(([, , link = '']) =>
    itemOf(sitePath(posix.join('docs', link))),
  );
  const label = /^([^:[]+|\[[^\]]+\]\([^)]+\)):\s/.exec(entry)?.[1];
  return label !== undefined && items.length > 1 ? [group(label.replace(LINK, '$1'), items)] : items;
}

function itemsOfSection(section: string, level: number): Item[] {
  const [list = '', ...subsections] = section.split(new RegExp(`^#{${level + 1}} `, 'm'));
  return [
    ...list
      .split(/^(?:-|\d+\.) /m)
      .slice(1)
      .flatMap(itemsOfEntry),
    ...subsections.map((text) => group(text.slice(0, text.indexOf('\n')), itemsOfSection(text, level + 1))),
  ].filter(({ items }) => items?.length !== 0);
}

function apiGroup(language: string): Item {
  const modules = globSync(`api/${language}/*/**/index.md`, { cwd: PAGES }).map(itemOf);
  return {
    ...itemOf(`api/${language}/index.md`),
    items: modules.sort((a, b) => a.text!.localeCompare(b.text!)),
  };
}

/** One sidebar for the manual, and one for the API references. */
export function sidebar(): DefaultTheme.Sidebar {
  return {
    '/': itemsOfSection(read(sitePath('docs/README.md')), 1).map((item, index) => ({
      ...item,
      collapsed: index > 0,
    })),
    '/api/': ['python', 'typescript'].map(apiGroup),
  };
}
