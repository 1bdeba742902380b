import { basename } from 'node:path';
import { HubError } from '../../std/errors.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { checkArguments } from '../backup/arguments.ts';
import { fileError } from '../backup/files.ts';
import { itemIn, readFrames } from '../backup/format.ts';
import { recordInitialRestore } from '../backup/initial-restore.ts';
import type { StorageFlags } from '../backup/open-storage.ts';
import { openStorage, VIRTUAL_HOSTS_OPTION } from '../backup/open-storage.ts';
import { latestBackups } from '../backup/origin.ts';
import { PartBuffer } from '../backup/part-buffer.ts';
import { Restore } from '../backup/restore.ts';
import { interruptedError, Retries } from '../backup/retries.ts';
import type { BackupStorage } from '../backup/storage.ts';
import { Tally } from '../backup/tally.ts';
import type { Caller } from '../caller.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { BadOutcome } from '../failure.ts';
import { count } from '../output/format.ts';

interface Flags extends StorageFlags {
  readonly once?: boolean;
  readonly withErasedData?: boolean;
}

/** What the steps of one restore share. */
interface Run {
  readonly cli: Cli;
  readonly command: Command;
  readonly storage: BackupStorage;
  readonly target: Caller;
  readonly retries: Retries;
  readonly signal: AbortSignal;
  readonly withErasedData: boolean;
}

/** `agenthub restore` */
export function addRestore(program: Command, cli: Cli): void {
  const command = program
    .command('restore')
    .summary('Restore a backup into a running broker or cluster')
    .description(
      'Add the contents of a backup to a running broker or cluster, with any kind of log and any number of shards. A file is verified first. Repeat the erasures that the warnings name, and then start the agents. If the restore is interrupted, run it again.',
    )
    .argument('[file]', 'file or s3://bucket/key to read, or - for standard input')
    .option('--dir <folder>', 'restore the newest backup in this folder or s3://bucket/prefix')
    .option('--once', 'restore only into a new cluster, and do nothing if that has been done')
    .option('--with-erased-data', 'restore even if the cluster has erased data since the backup')
    .option(...VIRTUAL_HOSTS_OPTION)
    .examples(
      ['agenthub restore hub.backup', 'read one file'],
      ['gunzip < hub.backup.gz | agenthub restore -', 'read from a pipe'],
      ['agenthub restore --dir s3://backups/hub', 'read the newest backup in a bucket'],
    );
  command.action(async (file: string | undefined, flags: Flags) => {
    checkArguments(file, flags.dir, cli.terminal.stdin);
    if (flags.once && file === '-') throw new HubError('invalid', '--once needs a file or --dir');
    try {
      await execute(cli, command, file, flags);
    } catch (error) {
      throw fileError(error, 'read');
    }
  });
}

async function execute(cli: Cli, command: Command, file: string | undefined, flags: Flags): Promise<void> {
  using interruption = cli.terminal.untilInterrupted();
  const { signal } = interruption;
  using storage = await openStorage(cli, file ?? flags.dir!, flags, signal);
  using target = cli.caller(command);
  const retries = new Retries(cli.clock, cli.terminal.stderr, signal);
  const run = {
    cli,
    command,
    storage,
    target,
    retries,
    signal,
    withErasedData: flags.withErasedData ?? false,
  };
  if (!flags.once) return await restoreFrom(run, file ?? (await choose(run, flags.dir!)));
  const before = await recordInitialRestore(target, retries, {});
  if (before.complete && file !== undefined && basename(file) !== basename(before.source))
    throw new HubError(
      'precondition',
      `the cluster has started from ${before.source}; another backup needs empty storage`,
    );
  if (before.complete)
    return cli
      .output(command)
      .item({ file: before.source, alreadyRestored: true }, { 'already restored': before.source });
  const source = file ?? (await choose(run, flags.dir!, before.source));
  await restoreFrom(run, source, async () => {
    const { complete } = await recordInitialRestore(target, retries, { source });
    if (complete) throw new HubError('aborted', 'another restore has completed in the meantime');
  });
  await recordInitialRestore(target, retries, { source, complete: true });
}

/** The newest backup in a folder, unless the restore of another one has begun. */
async function choose({ storage }: Run, folder: string, begun = ''): Promise<string> {
  const paths = await storage.list(folder);
  if (paths.includes(begun)) return begun;
  const [newest] = paths;
  if (newest === undefined)
    throw new HubError('not_found', `${folder} has no backup that \`agenthub backup --dir\` has written`);
  // The newest backup may be that of an empty cluster, which has started after the loss.
  const candidates = await latestBackups(storage, paths);
  if (candidates.length > 1)
    throw new HubError(
      'precondition',
      `${folder} has backups of several clusters; name one of their newest: ${candidates.join(', ')}`,
    );
  return newest;
}

/** @param begin called after the backup was verified, before anything is sent */
async function restoreFrom(
  { cli, command, storage, target, retries, signal, withErasedData }: Run,
  path: string,
  begin?: () => Promise<void>,
): Promise<void> {
  const { terminal, clock } = cli;
  const screen = terminal.stderr;
  await using file = path === '-' ? undefined : await storage.open(path);
  const size = file?.size;
  await retries.first(() => target.call(Admin.method.restoreBackup, {}));
  async function* chunks(tally: Tally): AsyncGenerator<Buffer> {
    const input: AsyncIterable<Buffer> = file?.chunks() ?? terminal.stdin;
    for await (const chunk of input) {
      if (signal.aborted) throw interruptedError();
      tally.bytes += chunk.length;
      tally.show(size && tally.bytes / size);
      yield chunk;
    }
  }
  if (size !== undefined) {
    using verified = new Tally(screen, clock, 'verifying');
    for await (const { body } of readFrames(chunks(verified), path)) verified.add(itemIn(body));
  }
  await begin?.();
  using tally = new Tally(screen, clock, 'restoring');
  await using buffer = new PartBuffer(size === undefined ? undefined : file);
  const restore = new Restore({ target, retries, buffer, tally, screen, withErasedData });
  await restore.run(readFrames(chunks(tally), file ? path : 'the input'));
  tally.report(cli.output(command), path, [...restore.warnings]);
  const { refused } = restore;
  if (refused)
    throw new BadOutcome(
      `the broker has refused ${count(refused.count)} of the items, and restored the others: ${refused.first.message}`,
    );
  if (restore.overlapsErasure)
    throw new BadOutcome('an erasure has started during the restore, and may have missed data; repeat it');
  const { damaged } = tally.counts;
  if (damaged > 0)
    throw new BadOutcome(
      `the backup lacks data that was damaged in its cluster (${count(damaged)}), and everything else was restored; an older backup may have that data`,
    );
}
