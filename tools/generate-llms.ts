/** Writes llms.txt: the pages of the manual's index, each with its first sentences, for coding assistants. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';

const ROOT = join(import.meta.dirname, '..');
const LINK = /\[([^\]]+)\]\(([^)#]+)[^)]*\)/g;
/** The heading under which the format lists what a reader with little room may skip. */
const OPTIONAL = 'Optional';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** Up to two sentences of the text that precedes a page's sections and examples. */
function summaryOf(page: string): string {
  const [introduction = ''] = page.split(/^(?:## |```)/m);
  const paragraph = introduction.split(/\n{2,}/).find((block) => /^[\w`[*]/.test(block)) ?? '';
  const text = paragraph.replaceAll('\n', ' ').replace(LINK, '$1');
  return /^(?:.+?[.?](?= [^a-z]|\s*$)){1,2}/.exec(text)?.[0] ?? '';
}

function entryOf(path: string): string {
  const page = read(path);
  const title = /^# (.+)$/m.exec(page)?.[1] ?? path;
  return [`- [${title}](${path})`, summaryOf(page)].filter(Boolean).join(': ');
}

function sectionOf(indexSection: string): string {
  const [heading = ''] = indexSection.split('\n');
  const paths = new Set([...indexSection.matchAll(LINK)].map(([, , link = '']) => posix.join('docs', link)));
  return `## ${heading === 'Internals' ? OPTIONAL : heading}\n\n${[...paths].map(entryOf).join('\n')}\n`;
}

const { description } = JSON.parse(read('package.json')) as { description: string };
const sections = read('docs/README.md').split(/^## /m).slice(1).map(sectionOf);
const text = ['# AgentHub\n', `> ${description}\n`, ...sections].join('\n');
writeFileSync(join(process.argv[2] ?? '.', 'llms.txt'), text);
