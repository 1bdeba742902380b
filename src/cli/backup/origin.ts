import { itemIn, readFrames } from './format.ts';
import type { BackupStorage } from './storage.ts';
import { clusterIdIn } from './storage.ts';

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

/**
 * The backups of the clusters that the cluster of `backup` has replaced: it descends from them, and all their backups precede
 * all of its own. An original that has taken a backup since then may still run beside its copy.
 *
 * @param paths sorted newest first, including `backup`. Only names with a cluster id count.
 */
export async function backupsOfPredecessors(
  storage: BackupStorage,
  paths: readonly string[],
  backup: string,
): Promise<string[]> {
  const oldestOwn = paths.findLast((path) => clusterIdIn(path) === clusterIdIn(backup))!;
  const earlier = byCluster(paths).filter(([newest]) => newest! < oldestOwn);
  if (earlier.length === 0) return [];
  const [, ...ancestors] = await originsOf(storage, backup);
  const found: string[] = [];
  for (const backups of earlier) {
    const [store] = await originsOf(storage, backups[0]!);
    if (store !== undefined && ancestors.includes(store)) found.push(...backups);
  }
  return found;
}

/** The newest backup of each cluster that no other one has replaced. `paths` are sorted newest first. */
export async function latestBackups(storage: BackupStorage, paths: readonly string[]): Promise<string[]> {
  const replaced: string[] = [];
  const found: string[] = [];
  for (const [newest] of byCluster(paths)) {
    if (replaced.includes(newest!)) continue;
    found.push(newest!);
    replaced.push(...(await backupsOfPredecessors(storage, paths, newest!)));
  }
  return found.length > 1 || paths.every(clusterIdIn) ? found : await unrelatedBackups(storage, paths);
}

function byCluster(paths: readonly string[]): string[][] {
  return [...Map.groupBy(paths.filter(clusterIdIn), clusterIdIn).values()];
}

/** The newest backup of each store that no newer backup descends from. `paths` are sorted newest first. */
async function unrelatedBackups(storage: BackupStorage, paths: readonly string[]): Promise<string[]> {
  const known = new Set<string>();
  const found: string[] = [];
  for (const path of paths) {
    const origins = await originsOf(storage, path);
    if (origins[0] !== undefined && !known.has(origins[0])) found.push(path);
    for (const origin of origins) known.add(origin);
  }
  return found;
}
