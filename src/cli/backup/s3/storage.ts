import { paginateListObjectsV2 } from '@aws-sdk/client-s3';
import { HubError, messageOf } from '../../../std/errors.ts';
import type { Screen } from '../../../std/terminal.ts';
import { BadOutcome } from '../../failure.ts';
import { warn } from '../../output/output.ts';
import { backupsOfPredecessors } from '../origin.ts';
import type { Retention } from '../retention.ts';
import { warnOfForeignBackups } from '../retention.ts';
import type { BackupReader, BackupStorage } from '../storage.ts';
import { backupName, clusterIdIn, newestFirst } from '../storage.ts';
import type { S3Connection } from './connection.ts';
import { objectAt } from './connection.ts';
import { openObject } from './reader.ts';
import { upload } from './upload.ts';

/** Backups in a bucket. Clusters may share a folder there, so each name has the id of its cluster. */
export class S3Storage implements BackupStorage {
  readonly #connection: S3Connection;
  readonly #screen: Screen;

  constructor(connection: S3Connection, screen: Screen) {
    this.#connection = connection;
    this.#screen = screen;
  }

  async prepare(folder: string, now: number, clusterId: string): Promise<string> {
    // Reveals a wrong endpoint or a missing permission before the upload.
    await this.list(folder);
    return withSlash(folder) + backupName(now, clusterId);
  }

  write(url: string, chunks: AsyncIterable<Buffer>): Promise<void> {
    return upload(this.#connection, checkObject(url), chunks);
  }

  async prune(written: string, retention: Retention): Promise<void> {
    const { keep, prunePredecessors } = retention;
    await this.#abortUploads(written).catch((error: unknown) => warn(this.#screen, messageOf(error)));
    if (keep === undefined) return;
    try {
      if (clusterIdIn(written) === '') throw new Error('the broker has sent no id that marks its backups');
      const all = await this.list(folderOf(written));
      if (!all.includes(written)) throw new Error('the server does not list the new backup');
      const inherited = new Set(prunePredecessors ? await backupsOfPredecessors(this, all, written) : []);
      const others = all.filter((url) => clusterIdIn(url) !== clusterIdIn(written) && !inherited.has(url));
      warnOfForeignBackups(this.#screen, folderOf(written), others, retention);
      for (const url of all.filter((each) => precedes(each, written) || inherited.has(each)).slice(keep - 1))
        await this.#connection.call(`${url} can't be deleted`, (s3, options) =>
          s3.deleteObject(objectAt(url), options),
        );
    } catch (cause) {
      throw new BadOutcome(`the backup was written, but old backups remain: ${messageOf(cause)}`, { cause });
    }
  }

  list(folder: string): Promise<string[]> {
    const { Bucket, Key: Prefix } = objectAt(withSlash(folder));
    return this.#connection
      .call(`${folder} can't be listed`, async (client, options) => {
        const urls: string[] = [];
        for await (const { Contents = [] } of paginateListObjectsV2(
          { client },
          { Bucket, Prefix, Delimiter: '/' },
          options,
        ))
          urls.push(...Contents.map(({ Key = '' }) => `s3://${Bucket}/${Key}`));
        return newestFirst(urls);
      })
      .catch((error: unknown) => {
        // The server has taken the name of the bucket for a key.
        if (!messageOf(error).includes('(NoSuchKey:')) throw error;
        throw new HubError(
          'invalid',
          `${folder} can't be listed: the S3 endpoint must not name a bucket in its host or path`,
          { cause: error },
        );
      });
  }

  open(url: string): Promise<BackupReader> {
    return openObject(this.#connection, checkObject(url));
  }

  [Symbol.dispose](): void {
    this.#connection.client.destroy();
  }

  /** The parts of a killed backup are in no listing of objects, but take space. */
  #abortUploads(written: string): Promise<void> {
    const { Bucket, Key: Prefix } = objectAt(folderOf(written));
    return this.#connection.call("unfinished uploads can't be deleted", async (s3, options) => {
      const inFolder = await s3.listMultipartUploads({ Bucket, Prefix }, options);
      // MinIO takes a prefix for a whole key. Other servers may deny a listing without a prefix.
      const { Uploads = [] } = inFolder.Uploads?.length
        ? inFolder
        : await s3.listMultipartUploads({ Bucket }, options).catch(() => inFolder);
      for (const { Key = '', UploadId } of Uploads)
        if (precedes(`s3://${Bucket}/${Key}`, written))
          await s3.abortMultipartUpload({ Bucket, Key, UploadId }, options);
    });
  }
}

/** Whether `url` is an earlier backup of the same cluster. Later ones stay, or concurrent backups could delete each other. */
function precedes(url: string, written: string): boolean {
  return url < written && folderOf(url) === folderOf(written) && clusterIdIn(url) === clusterIdIn(written);
}

function checkObject(url: string): string {
  if (objectAt(url).Key === '' || url.endsWith('/'))
    throw new HubError('invalid', `${url} is a folder; use --dir`);
  return url;
}

function folderOf(url: string): string {
  return url.slice(0, url.lastIndexOf('/') + 1);
}

function withSlash(folder: string): string {
  return folder.endsWith('/') ? folder : `${folder}/`;
}
