import { readdir, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { UsageError, singleLine } from './program.ts';
import { readTextFile } from './text-file.ts';

/** A text for the agents. */
export interface Text {
  /** The path, relative to the base folder. */
  readonly file: string;
  readonly content: string;
}

/** The texts that were found, and the files that were skipped. */
export interface Corpus {
  readonly texts: readonly Text[];
  /** For each file that can't be read as a text, its path and the reason. */
  readonly skipped: readonly string[];
}

const ROOT = dirname(dirname(import.meta.dirname));
const OWN_TEXTS = ['README.md', 'CONTRIBUTING.md', 'SECURITY.md', 'CHANGELOG.md', 'docs'];
const FOLDER_HINT = 'Specify a folder with texts: INPUT=path/to/texts';
/** How many skipped files are named. */
const MAX_LISTED = 20;
/** Generated text files, which contain no prose. */
const GENERATED = /\.(svg|map|lock)$/i;
const IGNORED = new Set(['node_modules', 'dist', 'coverage', 'agenthub-data']);

/** Reads the texts in a folder, or the documents of this project. @throws UsageError if there are none. */
export async function readTexts(input: string | undefined): Promise<Corpus> {
  if (input === undefined) {
    const own = await readCorpus(
      OWN_TEXTS.map((name) => join(ROOT, name)),
      ROOT,
    );
    // Only the Markdown pages, without the data files beside them.
    return { texts: own.texts.filter(({ file }) => file.endsWith('.md')), skipped: [] };
  }
  // Only some shells expand the tilde in `make run INPUT=~/notes`.
  const folder = input.replace(/^~(?=\/|$)/, homedir);
  const found = await stat(folder).catch(() => undefined);
  if (found === undefined) throw new UsageError(`There is no folder ${resolve(folder)}. ${FOLDER_HINT}`);
  if (!found.isDirectory())
    throw new UsageError(`${resolve(folder)} is a file. Specify its folder: INPUT=path/to/texts`);
  const corpus = await readCorpus([folder], folder);
  if (corpus.texts.length > 0) return corpus;
  throw new UsageError(`${skippedFiles(corpus)}There are no texts in ${resolve(folder)}. ${FOLDER_HINT}`);
}

/** A line for each skipped file; empty if there are none. */
export function skippedFiles({ skipped }: Corpus): string {
  const more = skipped.length > MAX_LISTED ? [`${skipped.length - MAX_LISTED} more files`] : [];
  return [...skipped.slice(0, MAX_LISTED), ...more].map((file) => `Skipped ${file}.\n`).join('');
}

/** Reads the texts in `places`, which are files or folders. Their paths are relative to `base`. */
async function readCorpus(roots: readonly string[], base: string): Promise<Corpus> {
  const texts: Text[] = [];
  const skipped: string[] = [];
  for (const root of roots) {
    for (const path of await filesIn(root)) {
      const file = relative(base, path);
      try {
        texts.push({ file, content: await readTextFile(path) });
      } catch (error) {
        skipped.push(singleLine(`${file}: ${(error as Error).message}`));
      }
    }
  }
  return { texts, skipped };
}

async function filesIn(root: string): Promise<string[]> {
  const found = await stat(root).catch(() => undefined);
  if (found?.isFile()) return [root];
  if (!found?.isDirectory()) return [];
  const entries = await readdir(root, { withFileTypes: true });
  const inside: string[] = [];
  for (const entry of entries.sort((a, b) => a.name.localeCompare(b.name))) {
    if (entry.name.startsWith('.') || IGNORED.has(entry.name)) continue;
    const path = join(root, entry.name);
    if (entry.isDirectory()) inside.push(...(await filesIn(path)));
    else if (entry.isFile() && !GENERATED.test(entry.name)) inside.push(path);
  }
  return inside;
}
