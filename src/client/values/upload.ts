import { HubError } from '../../std/errors.ts';
import { brand } from '../base/brand.ts';
import { checkOptionNames, name, optionNames } from '../base/checks.ts';
import type { ChunkSource, UploadSource } from './upload-source.ts';
import { chunkSourceOf } from './upload-source.ts';

/**
 * Wraps a stream, a Blob or bytes as the payload of a task or as a handler's result. It is uploaded before the task or
 * the result is sent, and may be as large as the broker's `limits.payloadBytes`. The receiver reads it with `open()`.
 *
 * Bytes and Blobs, such as those of `fs.openAsBlob`, are sent again after a broken connection, and can be used for many
 * tasks. A stream can be used once, and is closed afterwards.
 *
 * @throws HubError `invalid` for any other source.
 */
export function upload(source: UploadSource, options: UploadOptions = {}): Upload {
  checkOptionNames(options, OPTION_NAMES);
  const { contentType = source instanceof Blob ? source.type : '' } = options;
  return new Upload(chunkSourceOf(source), name(contentType, 'contentType'));
}

/** Options of {@link upload}. */
export interface UploadOptions {
  /** Media type of the payload. Default: the type of a Blob, or none. */
  readonly contentType?: string | undefined;
}

const OPTION_NAMES = optionNames<UploadOptions>({ contentType: true });

/** A payload that is transferred apart from its task or result. Created by {@link upload}. */
export class Upload {
  readonly source: ChunkSource;
  readonly contentType: string;

  constructor(source: ChunkSource, contentType: string) {
    this.source = source;
    this.contentType = contentType;
  }

  /** Refuses to become a part of a JSON payload, a chunk, a state or an answer, which would lose the content. */
  toJSON(): never {
    throw new HubError('invalid', 'upload() can only be the whole payload of a task, or a whole result');
  }
}

brand(Upload, 'Upload');
