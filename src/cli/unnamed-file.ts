import { randomUUID } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { open, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Opens a temporary file, and unlinks it at once, so that the file disappears even if this process is killed. */
export async function openUnnamedFile(): Promise<FileHandle> {
  const path = join(tmpdir(), `agenthub-${randomUUID()}`);
  const file = await open(path, 'ax+', 0o600);
  await unlink(path);
  return file;
}
