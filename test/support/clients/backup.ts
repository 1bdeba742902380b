import { Readable, Writable } from 'node:stream';
import { itemIn, readFrames } from '../../../src/cli/backup/format.ts';
import type { BackupItem } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TestTerminal } from '../brokers/terminal.ts';

/** Runs `agenthub backup -` into a pipe. The backup waits for `onChunk`, which gets the number of each chunk. */
export async function backUpToPipe(flags: readonly string[], onChunk = (_number: number): unknown => {}) {
  const chunks: Buffer[] = [];
  const stdout = new Writable({
    write(chunk: Buffer, _encoding, done) {
      Promise.resolve(onChunk(chunks.push(chunk))).then(() => done(), done);
    },
  });
  const { code, stderr } = await Object.assign(new TestTerminal(), { stdout }).run('backup', '-', ...flags);
  return { code, stderr, bytes: Buffer.concat(chunks) };
}

/** Runs `agenthub restore -`. */
export function restoreFromPipe(bytes: Buffer, flags: readonly string[]) {
  return new TestTerminal({}, Readable.from([bytes])).run('restore', '-', ...flags);
}

/** Decodes a backup that arrives in these chunks. */
export function itemsOf(...chunks: Buffer[]): Promise<BackupItem[]> {
  return Array.fromAsync(readFrames(Readable.from(chunks), 'the file'), ({ body }) => itemIn(body));
}
