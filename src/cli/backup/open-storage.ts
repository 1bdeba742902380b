import { HubError } from '../../std/errors.ts';
import type { Cli } from '../cli.ts';
import { fileStorage } from './files.ts';
import type { BackupStorage } from './storage.ts';

/** The flags that say where backups are. */
export interface StorageFlags {
  readonly dir?: string;
  readonly s3VirtualHosts?: boolean;
}

/** The flag and the help text of {@link StorageFlags.s3VirtualHosts}. */
export const VIRTUAL_HOSTS_OPTION = [
  '--s3-virtual-hosts',
  'name the bucket in the host of AWS_ENDPOINT_URL_S3 instead of the path',
] as const;

/** The storage of a path. The S3 client is loaded only for an `s3://` URL. */
export async function openStorage(
  { terminal }: Cli,
  path: string,
  { s3VirtualHosts = false }: StorageFlags,
  signal: AbortSignal,
): Promise<BackupStorage> {
  if (!/^\s*(s3:|\w{2,}:\/\/)/i.test(path)) return fileStorage(terminal.stderr);
  if (!/^s3:\/\/[\w.-]+(\/|$)/.test(path))
    throw new HubError(
      'invalid',
      'a URL must have the form s3://bucket/path; name the server in AWS_ENDPOINT_URL_S3',
    );
  if (/\p{Cc}|\s$|\/\/|\/\.\.?(\/|$)/u.test(path.slice('s3:/'.length)))
    throw new HubError(
      'invalid',
      `the URL ${JSON.stringify(path)} has a control character, white space at its end, or a segment that is empty, "." or ".."`,
    );
  const [{ S3Connection }, { S3Storage }] = await Promise.all([
    import('./s3/connection.ts'),
    import('./s3/storage.ts'),
  ]);
  return new S3Storage(new S3Connection(terminal.env, path, s3VirtualHosts, signal), terminal.stderr);
}
