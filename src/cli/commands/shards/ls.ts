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
  numberColumn('FIRST', ({ firstSequence }) => firstSequence),
  numberColumn('LAST', ({ lastSequence }) => lastSequence),
  numberColumn('LAG', ({ lag }) => count(lag)),
  numberColumn('LOG', (row) => bytes(row.bytes)),
  numberColumn('TASKS', ({ tasks }) => count(tasks)),
  numberColumn('MAILBOXES', ({ mailboxes }) => count(mailboxes)),
  numberColumn('TASKS/S', ({ tasksPerSecond }) => rate(tasksPerSecond)),
  numberColumn('OUTBOX', ({ outbox }) => count(outbox)),
];

/** The shard's owner, whether its log is stalled, its next owner, and whether it is pinned. */
function ownerText({ owner, assigned, pinned, stalled }: ShardRow): string {
  const now = `${owner || 'none'}${stalled ? ' (log stalled)' : ''}`;
  const next = owner === assigned || assigned === '' ? now : `${now}, moving to ${assigned}`;
  if (pinned === '') return next;
  return pinned === (assigned || owner) ? `${next} (pinned)` : `${next} (pinned to ${pinned})`;
}

/** A shard as JSON. */
export type ShardRow = ReturnType<typeof shardView>;

/** A shard as JSON. */
export function shardView(view: ShardView) {
  const { shard, owner, pool, assigned, pinned, stalled, tasksPerSecond } = view;
  return {
    shard,
    pool,
    owner,
    assigned,
    pinned,
    stalled,
    epoch: Number(view.epoch),
    firstSequence: Number(view.firstSequence),
    lastSequence: Number(view.lastSequence),
    lag: Number(view.lag),
    bytes: Number(view.bytes),
    tasks: Number(view.tasks),
    mailboxes: Number(view.mailboxes),
    tasksPerSecond,
    outbox: Number(view.outbox),
  };
}
