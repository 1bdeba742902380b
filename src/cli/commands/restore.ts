import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import { HubError } from '../../std/errors.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { checkArguments } from '../backup/arguments.ts';
import { fileError, newestIn } from '../backup/files.ts';
import { itemIn, readFrames } from '../backup/format.ts';
import { PartBuffer } from '../backup/part-buffer.ts';
import { Restore } from '../backup/restore.ts';
import { interruptedError, Retries } from '../backup/retries.ts';
import { Tally } from '../backup/tally.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { BadOutcome } from '../failure.ts';
import { count } from '../output/format.ts';

const READ_BYTES = 1024 * 1024;

/** `agenthub restore` */
export function addRestore(program: Command, cli: Cli): void {
  const command = program
    .command('restore')
    .summary('Restore a backup into a running broker or cluster')
    .description(
      'Add the contents of a backup to a running broker or cluster, with any kind of log and any number of shards. A file is verified first. Start the agents afterwards. If the restore is interrupted, run it again.',
    )
    .argument('[file]', 'file to read, or - for standard input')
    .option('--dir <folder>', 'restore the newest backup in this folder')
    .examples(
      ['agenthub restore hub.backup', 'read one file'],
      ['gunzip < hub.backup.gz | agenthub restore -', 'read from a pipe'],
    );
  command.action(async (file: string | undefined, { dir }: { readonly dir?: string }) => {
    checkArguments(file, dir, cli.terminal.stdin);
    try {
      await run(cli, command, file ?? (await newestIn(dir!)));
    } catch (error) {
      throw fileError(error, 'read');
    }
  });
}

async function run(cli: Cli, command: Command, path: string): Promise<void> {
  const { terminal, clock } = cli;
  const screen = terminal.stderr;
  await using file = path === '-' ? undefined : await open(path);
  const size = file && (await sizeOf(file, path));
  using interruption = terminal.untilInterrupted();
  using target = cli.caller(command);
  const retries = new Retries(clock, screen, interruption.signal);
  await retries.first(() => target.call(Admin.method.restoreBackup, {}));
  async function* chunks(tally: Tally): AsyncGenerator<Buffer> {
    const input: AsyncIterable<Buffer> = file ? chunksOf(file, size !== undefined) : terminal.stdin;
    for await (const chunk of input) {
      if (interruption.signal.aborted) throw interruptedError();
      tally.bytes += chunk.length;
      tally.show(size && tally.bytes / size);
      yield chunk;
    }
  }
  if (size !== undefined) {
    using verified = new Tally(screen, clock, 'verifying');
    for await (const { body } of readFrames(chunks(verified), path)) verified.add(itemIn(body));
  }
  using tally = new Tally(screen, clock, 'restoring');
  await using buffer = new PartBuffer(size === undefined ? undefined : file);
  const restore = new Restore({ target, retries, buffer, tally, screen });
  await restore.run(readFrames(chunks(tally), file ? path : 'the input'));
  tally.report(cli.output(command), path);
  const { refused } = restore;
  if (refused)
    throw new BadOutcome(
      `the broker has refused ${count(refused.count)} of the items, and restored the others: ${refused.first.message}`,
    );
  const { damaged } = tally.counts;
  if (damaged > 0)
    throw new BadOutcome(
      `the backup lacks data that was damaged in its cluster (${count(damaged)}), and everything else was restored; an older backup may have that data`,
    );
}

/** The size of a file; `undefined` for a pipe. */
async function sizeOf(file: FileHandle, path: string): Promise<number | undefined> {
  const stats = await file.stat();
  if (stats.isDirectory()) throw new HubError('invalid', `${path} is a folder; use --dir`);
  return stats.isFile() ? stats.size : undefined;
}

/** Each chunk is valid until the next one is requested. */
async function* chunksOf(file: FileHandle, isSeekable: boolean): AsyncGenerator<Buffer> {
  const buffer = Buffer.allocUnsafe(READ_BYTES);
  for (let position = 0; ;) {
    const { bytesRead } = await file.read(buffer, 0, READ_BYTES, isSeekable ? position : null);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
