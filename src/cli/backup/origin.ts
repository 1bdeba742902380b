import { itemIn, readFrames } from './format.ts';
import type { BackupStorage } from './storage.ts';

/**
 * Identifies the store that a backup was taken from, followed by the stores whose backups were restored into it. Empty if
 * that is unknown. The ids are those of the webhook keys, which last as long as a store, and which all releases write.
 */
export async function originsOf(storage: Pick<BackupStorage, 'open'>, path: string): Promise<string[]> {
  try {
    await using backup = await storage.open(path);
    for await (const { body } of readFrames(backup.chunks(), path)) {
      const { item } = itemIn(body);
      if (item.case === 'webhookKeys') return item.value.split(' ').map((key) => key.split('.')[0]!);
      if (item.case === 'controls') break;
    }
  } catch {
    // An unreadable file must not prevent the use of the others.
  }
  return [];
}

/** The newest backup of each store that no newer backup descends from. `paths` are sorted newest first. */
export async function unrelatedBackups(storage: BackupStorage, paths: readonly string[]): Promise<string[]> {
  const known = new Set<string>();
  const found: string[] = [];
  for (const path of paths) {
    const origins = await originsOf(storage, path);
    if (origins[0] !== undefined && !known.has(origins[0])) found.push(path);
    for (const origin of origins) known.add(origin);
  }
  return found;
}
