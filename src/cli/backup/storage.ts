import type { Retention } from './retention.ts';

/** Where backups are kept: the file system or a bucket. A path is a file name or an `s3://` URL. */
export interface BackupStorage extends Disposable {
  /** Returns the path for a new backup of a cluster in a folder. */
  prepare(folder: string, now: number, clusterId: string): Promise<string>;
  /** Writes a backup, which appears under its path only when it is complete. */
  write(path: string, chunks: AsyncIterable<Buffer>): Promise<void>;
  /** Cleans up the folder after a successful backup. */
  prune(written: string, retention: Retention): Promise<void>;
  /** The paths of the backups in a folder, newest first. */
  list(folder: string): Promise<string[]>;
  open(path: string): Promise<BackupReader>;
}

/** An open backup. */
export interface BackupReader extends AsyncDisposable {
  /** `undefined` for a pipe, which can be read only once, with {@link chunks}. */
  readonly size: number | undefined;
  /** Reads from the start. Each chunk is valid until the next one is requested. */
  chunks(): AsyncIterable<Buffer>;
  read(position: number, length: number): Promise<Buffer>;
}

const BACKUP_NAME = /(?:^|[/\\])agenthub-\d{8}T\d{6}\.\d{3}Z(?:-([0-9a-f]{12}))?\.backup$/;

/** The name of a backup in a folder. Names sort by time. */
export function backupName(now: number, clusterId = ''): string {
  const time = new Date(now).toISOString().replaceAll(/[-:]/g, '');
  return `agenthub-${time}${clusterId === '' ? '' : `-${clusterId}`}.backup`;
}

/** The cluster id in the name of a backup, which may be empty; `undefined` for any other file. */
export function clusterIdIn(path: string): string | undefined {
  const match = BACKUP_NAME.exec(path);
  return match ? (match[1] ?? '') : undefined;
}

/** The backups among the paths of one folder, newest first. */
export function newestFirst(paths: readonly string[]): string[] {
  return paths
    .filter((path) => clusterIdIn(path) !== undefined)
    .sort()
    .reverse();
}
