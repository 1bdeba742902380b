import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { BrokerProcess } from '../../server/server.ts';
import { hasLog, shardsOf } from '../../log/file/disk.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { silent } from '../../std/logger.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { interruptedError, Retries } from '../backup/retries.ts';
import type { Cli } from '../cli.ts';
import { globalFlags } from '../cli.ts';
import type { Command } from '../command.ts';
import { aborted } from '../terminal.ts';
import { BadOutcome } from '../failure.ts';
import { count } from '../output/format.ts';
import { createLogger } from '../../server/logger.ts';
import { addConfigFlags } from '../options.ts';
import { note } from '../output/output.ts';
import { Progress } from '../output/progress.ts';

/** How long crashed brokers may still count as members of their cluster, in milliseconds. */
const MEMBER_EXPIRY_MS = 10_000;

/** The configuration sections that locate the log of the stopped broker. */
const SOURCE_KEYS = ['data', 'nats', 'shards', 'cluster', 'service'];

/** Nothing expires during the import: the new broker applies its own retention. */
const UNLIMITED_RETENTION = {
  taskMs: Infinity,
  resultMs: Infinity,
  deadLetterMs: Infinity,
  payloadGraceMs: Infinity,
};

/** `agenthub import` */
export function addImport(program: Command, cli: Cli): void {
  const command = program
    .command('import')
    .summary('Move the tasks of a stopped broker to a running one')
    .description(
      'Move unfinished tasks, waiting results and dead letters of a stopped broker to the broker given by --broker. Tasks keep their large payloads, events, saved state and open question; the history of ended tasks is not moved. The other options locate the log of the stopped broker, as for its `agenthub serve`. If the import is interrupted, run it again to resume.',
    )
    .examples(
      [
        'agenthub import --data-dir /var/lib/agenthub --broker broker-1:50051',
        'from a single broker to a cluster',
      ],
      [
        'agenthub import --data-log jetstream --nats-stream-prefix old --broker broker-1:50051',
        'from a stopped cluster; its NATS must be running',
      ],
    )
    .action((flags: Record<string, unknown>) => run(cli, command, flags));
  addConfigFlags(command, true);
}

async function run(cli: Cli, command: Command, flags: Record<string, unknown>): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const config = await sourceOf(cli.load(command, flags, SOURCE_KEYS).config, cleanup);
  using target = cli.caller(command);
  // Fails early if the broker can't be reached, or does not permit this.
  await target.call(Admin.method.importTasks, { tasks: [] });
  using interruption = cli.terminal.untilInterrupted();
  const { signal } = interruption;
  const interrupted = aborted(signal);
  // Opening the log can take long, for example while its disk is full.
  const source = await Promise.race([open(cli, command, config), interrupted]);
  if (source === undefined) throw interruptedError();
  try {
    const { Transfer } = await import('../transfer/transfer.ts');
    const { batchSender } = await import('../transfer/import-sender.ts');
    await acquireAllShards(cli, source);
    const send = batchSender(source.broker.log, target, new Retries(cli.clock, cli.terminal.stderr, signal));
    const transfer = new Transfer(source.broker, cli.clock, async (tasks) => {
      const refused = await send(tasks);
      progress.update(total - transfer.left, `${count(transfer.left)} left`);
      return refused;
    });
    const total = transfer.left;
    using progress = new Progress(cli.terminal.stderr, 'importing', total);
    await Promise.race([transfer.run(signal), source.failed.then((error) => Promise.reject(error))]);
    const { imported, refused, left } = transfer;
    cli.output(command).item(
      { ...imported, left },
      {
        tasks: count(imported.tasks),
        results: count(imported.results),
        'dead letters': count(imported.deadLetters),
        left: count(left),
      },
    );
    const others = source.broker.shardMap.layout.pools.filter(({ name }) => name !== config.cluster.pool);
    if (others.length > 0)
      note(
        cli.terminal.stderr,
        `Import each other pool separately: ${others.map(({ name }) => `--cluster-pool ${name}`).join(', ')}`,
      );
    const [first] = refused;
    if (first)
      throw new BadOutcome(
        `${count(refused.length)} were damaged or refused by the target broker, and remain in the source: ${first.message}`,
      );
    if (signal.aborted) throw interruptedError();
  } finally {
    await source.stop();
  }
}

/** Checks that the log exists, because opening would create it, and reads its shard count, stream settings and residency. */
async function sourceOf(config: Config, cleanup: AsyncDisposableStack): Promise<Config> {
  const { data, nats, cluster } = config;
  if (data.log === 'memory')
    throw new HubError(
      'invalid',
      'there is nothing to import: an in-memory log is lost when its broker stops',
      {
        field: 'data.log',
      },
    );
  if (data.log === 'jetstream') {
    const { findJetStreamLog } = await import('../../log/jetstream/jetstream-log.ts');
    const { findPools } = await import('../../cluster/nats/store.ts');
    const access = { ...nats, prefix: nats.streamPrefix, logger: silent };
    const stored = await findJetStreamLog(access);
    if (stored) {
      const { shards, ...copies } = stored;
      // The private broker is the only one of its pool, so its settings would replace those of the pool.
      const { residency } = (await findPools(access)).find(({ name }) => name === cluster.pool) ?? {};
      const poolPayloads = residency?.isConfined ? 'confined' : 'shared';
      const own = { ...cluster, poolTags: residency?.tags, poolPayloads } as const;
      // `data.dir` may have the record of another NATS with this prefix, so the source would count as replaced.
      const dir = join(tmpdir(), `agenthub-import-${randomUUID()}`);
      cleanup.defer(() => rm(dir, { recursive: true, force: true }));
      return { ...config, data: { ...data, dir }, shards, nats: { ...nats, ...copies }, cluster: own };
    }
    const message = `NATS has no broker data under ${nats.streamPrefix}; specify the prefix with --nats-stream-prefix`;
    throw new HubError('not_found', message);
  }
  if (hasLog(data.dir)) return { ...config, shards: (await shardsOf(data.dir)) ?? config.shards };
  throw new HubError('not_found', `${data.dir} has no broker data; specify the folder with --data-dir`);
}

/** Starts a private broker on the log. */
async function open(cli: Cli, command: Command, config: Config): Promise<BrokerProcess> {
  const { data, nats, shards, cluster, service } = config;
  const defaults = loadConfig({ env: {}, flags: {} }).config;
  const { startBroker } = await import('../../server/server.ts');
  const log = { level: globalFlags(command).debug ? 'debug' : 'warn', format: 'auto' } as const;
  return await startBroker(
    {
      ...defaults,
      data,
      nats,
      shards,
      cluster: { ...cluster, address: undefined },
      service,
      grpc: { ...defaults.grpc, host: '127.0.0.1', port: 0 },
      retention: { ...defaults.retention, ...UNLIMITED_RETENTION },
      // The default limits would delete from a history that the stopped broker kept for longer.
      history: { ...defaults.history, enabled: false },
    },
    createLogger({ log, service }, cli.terminal.stderr),
  );
}

/** Waits until this broker owns all shards of its pool. Any other owner would still deliver tasks. */
async function acquireAllShards({ clock }: Cli, { broker }: BrokerProcess): Promise<void> {
  const { cluster, shardMap } = broker;
  const others = (): string[] => cluster.members().flatMap(({ id }) => (id === broker.id ? [] : [id]));
  const pool = cluster.members().find(({ id }) => id === broker.id)?.pool;
  const served = (): boolean =>
    broker.owners.length >= (shardMap.layout.pools.find(({ name }) => name === pool)?.shards ?? 1);
  for (const until = clock.now() + MEMBER_EXPIRY_MS; others().length > 0 || !served();) {
    if (clock.now() > until) {
      const message =
        others().length > 0
          ? `brokers of the source cluster are still running: ${others().join(', ')}; stop them first`
          : 'the source cluster has not released its shards; try again';
      throw new HubError('conflict', message);
    }
    await sleep(clock, 100);
  }
}
