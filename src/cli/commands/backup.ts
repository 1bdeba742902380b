import type { Writable } from 'node:stream';
import { HubError } from '../../std/errors.ts';
import type { BackupItem } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { checkArguments } from '../backup/arguments.ts';
import { fileError, prepareFolder, prune, writeAtomically } from '../backup/files.ts';
import { encodeBackup } from '../backup/format.ts';
import { Retries } from '../backup/retries.ts';
import { Tally } from '../backup/tally.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { BadOutcome } from '../failure.ts';
import { count } from '../output/format.ts';
import { integerParser } from '../options.ts';
import { Output, warn } from '../output/output.ts';

interface Flags {
  readonly dir?: string;
  readonly keep?: number;
}

/** `agenthub backup` */
export function addBackup(program: Command, cli: Cli): void {
  const command = program
    .command('backup')
    .summary('Back up a running broker or cluster')
    .description(
      'Back up the tasks, results, dead letters, schedules, large payloads, task records, cards, pauses, throttles and webhooks of all namespaces, while the broker or cluster runs. The backup contains secrets.',
    )
    .argument('[file]', 'file to write, or - for standard output')
    .option('--dir <folder>', 'write agenthub-<UTC time>.backup in this folder')
    .option('--keep <n>', 'then delete all but the newest n backups in --dir', integerParser(1))
    .examples(
      ['agenthub backup hub.backup', 'write one file'],
      ['agenthub backup - | gzip > hub.backup.gz', 'write to a pipe'],
      ['agenthub backup --dir /backups --keep 7', 'keep the last seven'],
    );
  command.action((file: string | undefined, flags: Flags) =>
    run(cli, command, file, flags).catch((error: unknown) => {
      throw fileError(error, 'written');
    }),
  );
}

async function run(
  cli: Cli,
  command: Command,
  file: string | undefined,
  { dir, keep }: Flags,
): Promise<void> {
  const { stdout, stderr } = cli.terminal;
  checkArguments(file, dir, stdout);
  if (keep !== undefined && dir === undefined) throw new HubError('invalid', '--keep needs --dir');
  const path = file ?? (await prepareFolder(dir!, cli.clock.now()));
  using tally = new Tally(stderr, cli.clock, 'backing up');
  const chunks = backUp(cli, command, tally);
  await (path === '-' ? writeTo(stdout, chunks) : writeAtomically(path, chunks));
  const output = cli.output(command);
  tally.report(path === '-' ? new Output(stderr, output.json) : output, path);
  const { damaged } = tally.counts;
  // An older backup may have the only intact copy, so none is deleted.
  if (damaged > 0)
    throw new BadOutcome(
      `the backup has everything except damaged data (${count(damaged)}); purge the damaged tasks`,
    );
  if (keep !== undefined) await prune(path, keep);
}

async function* backUp(cli: Cli, command: Command, tally: Tally): AsyncGenerator<Buffer> {
  const { terminal, clock } = cli;
  using interruption = terminal.untilInterrupted();
  using source = cli.caller(command);
  const { download } = await import('../backup/download.ts');
  const retries = new Retries(clock, terminal.stderr, interruption.signal);
  const first = await retries.first(() => source.call(Admin.method.exportBackup, {}));
  async function* items(): AsyncGenerator<BackupItem> {
    for await (const item of download(first, source, retries)) {
      if (item.item.case === 'damage') warn(terminal.stderr, item.item.value);
      tally.add(item);
      yield item;
    }
  }
  for await (const chunk of encodeBackup(items())) {
    yield chunk;
    tally.bytes += chunk.length;
    tally.show(tally.entries / Math.max(1, Number(first.totalTasks)));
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
