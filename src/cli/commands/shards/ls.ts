import type { ShardView } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { bytes, count, rate } from '../../output/format.ts';
import type { Column } from '../../output/output.ts';
import { numberColumn } from '../../output/output.ts';

/** `agenthub shards ls` */
export function addShardsLs(shards: Command, cli: Cli): void {
  const command = shards
    .command('ls', { isDefault: true })
    .description('List the shards with their owners, logs and load')
    .examples(['agenthub shards', 'the same as agenthub shards ls'], ['agenthub shards -o json', 'as JSON'])
    .action(async () => {
      using broker = cli.caller(command);
      const { shards } = await broker.call(Admin.method.listShards, {});
      cli.output(command).list(shards.map(shardView), SHARD_COLUMNS, 'No shards.');
    });
}

/** Columns of the table of shards. */
export const SHARD_COLUMNS: readonly Column<ShardRow>[] = [
  numberColumn('SHARD', ({ shard }) => shard),
  { head: 'OWNER', value: ownerText },
  { head: 'POOL', value: ({ pool }) => pool },
  numberColumn('EPOCH', ({ epoch }) => epoch),
  reportedColumn('FIRST', 'firstSequence', String),
  reportedColumn('LAST', 'lastSequence', String),
  reportedColumn('LAG', 'lag', count),
  reportedColumn('LOG', 'bytes', bytes),
  reportedColumn('TASKS', 'tasks', count),
  reportedColumn('MAILBOXES', 'mailboxes', count),
  reportedColumn('TASKS/S', 'tasksPerSecond', rate),
  reportedColumn('OUTBOX', 'outbox', count),
];

/** A column for a figure that only the shard's owner knows. */
function reportedColumn(
  head: string,
  field: keyof ReturnType<typeof figuresOf>,
  show: (value: number) => string,
): Column<ShardRow> {
  return numberColumn(head, ({ [field]: value }) => (value === undefined ? '?' : show(value)));
}

/** The shard's owner, whether it responds, whether its log is stalled, its next owner, and whether it is pinned. */
function ownerText({ owner, assigned, pinned, stalled, tasks }: ShardRow): string {
  const isSilent = owner !== '' && tasks === undefined;
  const now = `${owner || 'none'}${isSilent ? ' (no answer)' : ''}${stalled ? ' (log stalled)' : ''}`;
  const next = owner === assigned || assigned === '' ? now : `${now}, moving to ${assigned}`;
  if (pinned === '') return next;
  return pinned === (assigned || owner) ? `${next} (pinned)` : `${next} (pinned to ${pinned})`;
}

/** A shard as JSON. */
export type ShardRow = ReturnType<typeof shardView>;

/** A shard as JSON. It has no figures unless its owner has responded. */
export function shardView(view: ShardView) {
  const { shard, owner, pool, assigned, pinned, stalled } = view;
  return {
    shard,
    pool,
    owner,
    assigned,
    pinned,
    stalled,
    epoch: Number(view.epoch),
    ...(view.ownedSinceMs > 0n && figuresOf(view)),
  };
}

function figuresOf(view: ShardView) {
  return {
    firstSequence: Number(view.firstSequence),
    lastSequence: Number(view.lastSequence),
    lag: Number(view.lag),
    bytes: Number(view.bytes),
    tasks: Number(view.tasks),
    mailboxes: Number(view.mailboxes),
    tasksPerSecond: view.tasksPerSecond,
    outbox: Number(view.outbox),
  };
}
