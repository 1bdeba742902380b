import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { HubError, messageOf } from '../std/errors.ts';
import { renameFile, syncFolder } from '../std/files.ts';
import type { Snapshot, SnapshotStorage } from './local-store.ts';

const CONTENT = z.object({
  format: z.literal(1),
  revision: z.int(),
  documents: z.array(z.tuple([z.string(), z.object({ value: z.string(), revision: z.int() })])),
});

/** The files, and the consequence of deleting each. */
const FILES = {
  'metadata.json': 'invalidates all task tokens, and removes pauses and run-time throttles',
  'cards.json': 'deletes all cards',
} as const;

/** A file of documents in the data folder of a single broker. The caller must hold the folder's lock. */
export class MetadataFile implements SnapshotStorage {
  readonly #folder: string;
  readonly #name: keyof typeof FILES;
  readonly #path: string;

  constructor(folder: string, name: keyof typeof FILES = 'metadata.json') {
    this.#folder = folder;
    this.#name = name;
    this.#path = join(folder, name);
  }

  async load(): Promise<Snapshot | undefined> {
    let text: string;
    try {
      text = await readFile(this.#path, 'utf8');
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw unavailable(this.#name, 'read', cause);
    }
    try {
      const { revision, documents } = CONTENT.parse(JSON.parse(text));
      return { revision, documents: new Map(documents) };
    } catch {
      // The parser's error is dropped, because it may quote a secret.
      throw new HubError(
        'corrupt',
        `${this.#name} in the data folder is damaged or has an unknown format; restore it, or delete it, ` +
          `which ${FILES[this.#name]}`,
      );
    }
  }

  async save({ revision, documents }: Snapshot): Promise<void> {
    const content: z.infer<typeof CONTENT> = { format: 1, revision, documents: [...documents] };
    const temporary = `${this.#path}.tmp`;
    try {
      // Owner-only, because the documents may include a signing key.
      await writeFile(temporary, JSON.stringify(content), { mode: 0o600, flush: true });
      await renameFile(temporary, this.#path);
      await syncFolder(this.#folder);
    } catch (cause) {
      throw unavailable(this.#name, 'written', cause);
    }
  }
}

/** Remote callers read this message, so it has the error's code instead of its text with the path. */
function unavailable(name: string, verb: 'read' | 'written', cause: unknown): HubError {
  const reason = (cause as NodeJS.ErrnoException).code ?? messageOf(cause);
  return new HubError('unavailable', `${name} in the data folder can't be ${verb}: ${reason}`, {
    cause,
  });
}
