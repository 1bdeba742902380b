/** The folder `recordings/<version>`: a manifest, and each file that the release has stored, as `files/<path>.txt`. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { Entry } from '../release/feature-data.ts';
import type { StoredTasks } from '../release/stored-data.ts';
import type { Release } from '../release/versions.ts';
import { decode, encode } from './text-encoding.ts';

/** What a release has stored, according to its own broker and SDK. */
export interface Manifest {
  /** When the broker had stopped, on its own clock. */
  readonly stoppedAtMs: number;
  readonly tasks: StoredTasks;
  readonly entries: readonly Entry[];
}

/** The first line has all fields but the entries, and each further line has an entry. */
const MANIFEST = 'manifest.jsonl';
const SUFFIX = '.txt';

/** Replaces the recording of a release with the files in `source`. */
export function writeRecording(release: Release, source: string, { entries, ...fields }: Manifest): void {
  rmSync(pathIn(release), { recursive: true, force: true });
  write(pathIn(release, MANIFEST), [fields, ...entries].map((line) => `${JSON.stringify(line)}\n`).join(''));
  for (const file of filesIn(source))
    write(pathIn(release, 'files', file + SUFFIX), encode(readFileSync(join(source, file))));
}

/** @throws Error if the release has no recording. */
export function readManifest(release: Release): Manifest {
  const path = pathIn(release, MANIFEST);
  if (!existsSync(path))
    throw new Error(`${release.name} has no recording; run: tools/releases/record.sh ${release.version}`);
  const [fields, ...entries] = readFileSync(path, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  return { ...fields, entries };
}

/** Writes the recorded file or folder `name` into the folder `target`. */
export function unpack(release: Release, name: string, target: string): void {
  const source = pathIn(release, 'files');
  for (const file of filesIn(source).filter((path) => path.startsWith(name) && path.endsWith(SUFFIX)))
    write(join(target, file.slice(0, -SUFFIX.length)), decode(readFileSync(join(source, file), 'utf8')));
}

function pathIn({ version }: Release, ...names: string[]): string {
  return join(import.meta.dirname, 'recordings', version, ...names);
}

function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(folder, join(parentPath, name)));
}

function write(path: string, content: string | Buffer): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}
