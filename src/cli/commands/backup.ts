import type { Writable } from 'node:stream';
import { HubError } from '../../std/errors.ts';
import type { BackupItem } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { checkArguments } from '../backup/arguments.ts';
import { fileError } from '../backup/files.ts';
import { encodeBackup } from '../backup/format.ts';
import type { StorageFlags } from '../backup/open-storage.ts';
import { openStorage, VIRTUAL_HOSTS_OPTION } from '../backup/open-storage.ts';
import type { Retention } from '../backup/retention.ts';
import { Retries } from '../backup/retries.ts';
import { Tally } from '../backup/tally.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { BadOutcome } from '../failure.ts';
import { count } from '../output/format.ts';
import { integerParser } from '../options.ts';
import { Output, warn } from '../output/output.ts';

type Flags = StorageFlags & Retention;

/** `agenthub backup` */
export function addBackup(program: Command, cli: Cli): void {
  const command = program
    .command('backup')
    .summary('Back up a running broker or cluster')
    .description(
      'Back up the tasks, results, dead letters, schedules, large payloads, task records, cards, pauses, throttles and webhooks of all namespaces, while the broker or cluster runs. The backup contains secrets.',
    )
    .argument('[file]', 'file or s3://bucket/key to write, or - for standard output')
    .option('--dir <folder>', 'write a backup named by its UTC time in this folder or s3://bucket/prefix')
    .option(
      '--keep <n>',
      'then delete all but the newest n backups of this cluster in --dir',
      integerParser(1),
    )
    .option(
      '--prune-predecessors',
      'let --keep also delete the backups of the clusters that this one was restored from',
    )
    .option(...VIRTUAL_HOSTS_OPTION)
    .examples(
      ['agenthub backup hub.backup', 'write one file'],
      ['agenthub backup - | gzip > hub.backup.gz', 'write to a pipe'],
      ['agenthub backup --dir /backups --keep 7', 'keep the last seven'],
      ['agenthub backup --dir s3://backups/hub --keep 7', 'the same in a bucket, with the AWS_* variables'],
    );
  command.action((file: string | undefined, flags: Flags) =>
    run(cli, command, file, flags).catch((error: unknown) => {
      throw fileError(error, 'written');
    }),
  );
}

async function run(cli: Cli, command: Command, file: string | undefined, flags: Flags): Promise<void> {
  const { dir, keep } = flags;
  const { stdout, stderr } = cli.terminal;
  checkArguments(file, dir, stdout);
  if (keep !== undefined && dir === undefined) throw new HubError('invalid', '--keep needs --dir');
  if (flags.prunePredecessors && keep === undefined)
    throw new HubError('invalid', '--prune-predecessors needs --keep');
  using interruption = cli.terminal.untilInterrupted();
  using storage = await openStorage(cli, file ?? dir!, flags, interruption.signal);
  using source = cli.caller(command);
  const { download } = await import('../backup/download.ts');
  const { lossCheck } = await import('../backup/loss-check.ts');
  const retries = new Retries(cli.clock, stderr, interruption.signal);
  const first = await retries.first(() => source.call(Admin.method.exportBackup, {}));
  const checkLoss = lossCheck(cli.terminal, dir !== undefined);
  checkLoss(first);
  const path = file ?? (await storage.prepare(dir!, cli.clock.now(), first.clusterId));
  using tally = new Tally(stderr, cli.clock, 'backing up');
  const chunks = encode(cli, download(first, source, retries, checkLoss), Number(first.totalTasks), tally);
  await (path === '-' ? writeTo(stdout, chunks) : storage.write(path, chunks));
  const output = cli.output(command);
  const warnings = warningsOf(first.items);
  // Standard error has the report of a backup to a pipe, which must stay valid JSON.
  if (path !== '-' || !output.json) for (const warning of warnings) warn(stderr, warning);
  tally.report(path === '-' ? new Output(stderr, output.json) : output, path, warnings);
  const { damaged } = tally.counts;
  // An older backup may have the only intact copy, so none is deleted.
  if (damaged > 0)
    throw new BadOutcome(
      `the backup has everything except damaged data (${count(damaged)}); purge the damaged tasks`,
    );
  if (dir !== undefined) await storage.prune(path, flags);
}

function warningsOf(firstPage: readonly BackupItem[]): string[] {
  const ids = firstPage.flatMap(({ unfinishedErasures }) => unfinishedErasures).map(({ id }) => id);
  return ids.length === 0
    ? []
    : [`the backup may have the data of erasures that were in progress: ${ids.join(', ')}`];
}

async function* encode(
  { terminal }: Cli,
  downloaded: AsyncIterable<BackupItem>,
  totalTasks: number,
  tally: Tally,
): AsyncGenerator<Buffer> {
  async function* items(): AsyncGenerator<BackupItem> {
    for await (const item of downloaded) {
      if (item.item.case === 'damage') warn(terminal.stderr, item.item.value);
      tally.add(item);
      yield item;
    }
  }
  for await (const chunk of encodeBackup(items())) {
    yield chunk;
    tally.bytes += chunk.length;
    tally.show(tally.entries / Math.max(1, totalTasks));
  }
}

async function writeTo(stream: Writable, chunks: AsyncIterable<Buffer>): Promise<void> {
  // Other commands exit with 0 when their reader stops early. A backup has failed then.
  stream.removeAllListeners('error').on('error', () => {});
  for await (const chunk of chunks)
    await new Promise<void>((resolve, reject) =>
      stream.write(chunk, (error) => (error ? reject(error) : resolve())),
    );
}
