import { PassThrough } from 'node:stream';
import type { Client } from '../../../api/client.ts';
import type { Downloader } from '../../../client/tasks/messages.ts';
import { HubError } from '../../../std/errors.ts';

/** Reads uploads with the rights of one caller. Destroying a stream ends its download. */
export function downloaderOf(client: Pick<Client, 'downloadPayload'>): Downloader {
  return {
    download(ref) {
      const stream = new PassThrough();
      const write = (chunk: Buffer): Promise<void> =>
        new Promise((resolve, reject) => {
          const stop = (): void => reject(new HubError('cancelled', 'the reader has stopped'));
          stream.once('close', stop).write(chunk, (error) => {
            stream.off('close', stop);
            if (error) stop();
            else resolve();
          });
        });
      client.downloadPayload({ ref, offset: 0, write }).then(
        () => stream.end(),
        (error: Error) => stream.destroy(error),
      );
      return stream;
    },
  };
}
