import { durabilityName } from '../../client/tasks/messages.ts';
import { sleep } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import { shortDuration } from '../../std/duration.ts';
import { singleLine } from '../../std/terminal.ts';
import type { Latency, ListShardsResponse, StatsResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Caller } from '../caller.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { aborted } from '../terminal.ts';
import { report } from '../failure.ts';
import { bytes, count, milliseconds, percent, rate } from '../output/format.ts';
import { durationOption, invalidFlag } from '../options.ts';
import type { Column, Output } from '../output/output.ts';
import { numberColumn } from '../output/output.ts';
import { messageView } from '../output/views.ts';
import type { BrokerRow } from './cluster/describe.ts';
import { brokerColumns, brokerView } from './cluster/describe.ts';
import type { MailboxRow } from './mailboxes.ts';
import { fullestMailboxes, keptResultsLast, mailboxColumns } from './mailboxes.ts';
import type { ShardRow } from './shards/ls.ts';
import { SHARD_COLUMNS, shardView } from './shards/ls.ts';

interface Flags {
  readonly once?: boolean;
  readonly here?: boolean;
  readonly interval: number;
}

/** How many mailboxes and shards are shown. JSON output has all shards. */
const MAX_MAILBOXES = 10;
const MAX_SHARDS = 6;

/** The state of the cluster at one moment. */
interface Snapshot {
  readonly stats: StatsResponse;
  readonly mailboxes: readonly MailboxRow[];
  readonly shards: readonly ShardRow[];
  readonly brokers: readonly BrokerRow[];
  /** Whether the statistics lack a broker that they should cover. */
  readonly isPartial: boolean;
}

type Field = readonly [name: string, value: string];

/** Moves the cursor to the top left, and clears the screen below. */
const REDRAW = '\u001b[H\u001b[J';

/** Escape sequences that disable and enable line wrapping. */
const NO_WRAP = '\u001b[?7l';
const WRAP = '\u001b[?7h';

/** `agenthub top` */
export function addTop(program: Command, cli: Cli): void {
  const command = program
    .command('top')
    .description(
      'Watch the cluster: rates, latencies, brokers, the busiest shards and the fullest mailboxes. Any broker reports on the whole cluster.',
    )
    .option('--once', 'print once, and exit')
    .option('--here', 'only the queried broker')
    .addOption(durationOption('--interval', 'time between updates', '1s'))
    .examples(
      ['agenthub top', 'a live view, until Ctrl-C'],
      ['agenthub top --once', 'a snapshot, for a ticket'],
      ['agenthub top --interval 10s -o json', 'a line of JSON every 10 s'],
    )
    .action((flags: Flags) => top(cli, command, flags));
}

async function top(
  cli: Cli,
  command: Command,
  { once = false, here = false, interval }: Flags,
): Promise<void> {
  if (interval === 0) {
    throw invalidFlag('--interval', 'must be longer than 0');
  }
  const output = cli.output(command);
  using interruption = cli.terminal.untilInterrupted();
  const { signal } = interruption;
  const interrupted = aborted(signal);
  using broker = cli.caller(command);
  const { stdout, stderr } = cli.terminal;
  const redraw = once || output.json || !stdout.isTTY ? '' : REDRAW;
  let hasConnected = false;
  do {
    // The exit code is that of the last view.
    cli.isIncomplete = false;
    try {
      const snapshot = await Promise.race([takeSnapshot(cli, broker, here), interrupted]);
      if (snapshot === undefined) return;
      hasConnected = true;
      if (output.json) output.event(snapshotView(snapshot));
      else {
        const screen = screenOf(output, snapshot, cli.clock.now());
        output.formatted(redraw === '' ? screen : `${redraw}${fitted(screen, stdout.rows)}`);
      }
    } catch (error) {
      // Keep running through an outage, because users watch while brokers are replaced.
      if (!hasConnected || toHubError(error).code !== 'unavailable') throw error;
      stdout.write(redraw);
      report(error, stderr, { json: output.json, debug: false });
    }
    if (!once) await sleep(cli.clock, interval, signal);
  } while (!once && !signal.aborted);
}

/** Truncates the view to the terminal's size. Otherwise the first lines, which matter most, would scroll away. */
function fitted(screen: string, rows: number | undefined): string {
  // Some terminals report 0 rows until their size is known.
  const lines = screen.split('\n').slice(0, rows ? rows - 1 : undefined);
  return `${NO_WRAP}${lines.join('\n')}${WRAP}`;
}

async function takeSnapshot(cli: Cli, broker: Caller, here: boolean): Promise<Snapshot> {
  const [stats, mailboxes, { shards }, { brokers }] = await Promise.all([
    broker.call(Admin.method.stats, { cluster: !here }),
    fullestMailboxes(cli, broker, MAX_MAILBOXES).catch((error: unknown) => {
      // This call needs all brokers. With --here, show the local statistics even if another broker is down.
      if (!here || toHubError(error).code !== 'unavailable') throw error;
      return [];
    }),
    shardsOf(broker),
    broker.call(Broker.method.describeCluster, {}),
  ]);
  const own = here ? shards.filter(({ owner }) => owner === stats.broker) : shards;
  const isPartial = !here && stats.brokers < brokers.length;
  return { stats, mailboxes, shards: own.map(shardView), brokers: brokers.map(brokerView), isPartial };
}

/** The shards, or none if the caller may not see them, as within a namespace. */
async function shardsOf(broker: Caller): Promise<Pick<ListShardsResponse, 'shards'>> {
  try {
    return await broker.call(Admin.method.listShards, {});
  } catch (error) {
    if (toHubError(error).code !== 'permission') throw error;
    return { shards: [] };
  }
}

/** The shards without a working owner, then the busiest; none if all are idle. */
function noteworthy(shards: readonly ShardRow[]): ShardRow[] {
  const isUnserved = ({ tasks, stalled }: ShardRow): boolean => tasks === undefined || stalled;
  const isActive = ({ tasksPerSecond = 0, lag = 0, tasks = 0 }: ShardRow): boolean =>
    tasksPerSecond + lag + tasks > 0;
  const busiest = shards
    .filter((row) => !isUnserved(row) && isActive(row))
    .sort((a, b) => b.tasksPerSecond! - a.tasksPerSecond! || b.tasks! - a.tasks!);
  return [...shards.filter(isUnserved), ...busiest].slice(0, MAX_SHARDS);
}

function screenOf(output: Output, snapshot: Snapshot, now: number): string {
  const { stats, mailboxes, shards, brokers, isPartial } = snapshot;
  const { routing, processing, endToEnd, append } = stats;
  const measured = { routing, processing, 'end to end': endToEnd, append };
  const latencies = Object.entries(measured).flatMap(([name, latency]) =>
    latency ? [{ name, latency }] : [],
  );
  const { bold, dim, yellow } = output.colors;
  const line = (name: string, fields: readonly Field[]): string =>
    `${dim(name.padEnd(11))} ${fields.map(([label, value]) => `${dim(label)} ${value}`).join('   ')}`;
  const state = stats.draining ? yellow('draining') : 'serving';
  // A caller in a namespace sees only the statistics of that namespace.
  const all = stats.memoryBytes > 0n;
  const who = stats.brokers <= 1 ? stats.broker : `${stats.brokers} brokers`;
  return [
    `${bold(singleLine(who))}  ${singleLine(stats.version)}  up ${shortDuration(stats.uptimeSeconds * 1000)}  ${durabilityName(stats.durability)}  ${state}`,
    ...(isPartial ? [yellow(`These figures cover only ${stats.brokers} of ${brokers.length} brokers.`)] : []),
    '',
    line('per second', [
      ['tasks', rate(stats.tasksPerSecond)],
      ...fieldsIf(all, [
        ['results', rate(stats.resultsPerSecond)],
        ['progress', rate(stats.progressPerSecond)],
        ['messages', rate(stats.messagesPerSecond)],
      ]),
    ]),
    line('since start', [
      ['accepted', count(Number(stats.accepted))],
      ...fieldsIf(all, [
        ['completed', count(Number(stats.completed))],
        ['failed', count(Number(stats.failed))],
        ['dead', count(Number(stats.dead))],
        ['redelivered', count(Number(stats.redelivered))],
        ['refused', count(Number(stats.refused))],
      ]),
    ]),
    line('now', [
      ['queued', count(Number(stats.queued))],
      ['running', count(Number(stats.running))],
      ['agents', count(stats.agents)],
      ['sessions', count(stats.sessions)],
    ]),
    ...(all
      ? [
          line('machine', [
            ['memory', bytes(Number(stats.memoryBytes))],
            ['cpu', percent(stats.cpu)],
            ['loop', percent(stats.eventLoopUtilization)],
            ['log', bytes(Number(stats.logBytes))],
            ['load', percent(stats.load)],
          ]),
        ]
      : []),
    '',
    output.table(latencies, [
      { head: 'LATENCY (ms)', value: ({ name }) => name },
      numberColumn('P50', ({ latency }) => latencyText(latency, latency.p50)),
      numberColumn('P90', ({ latency }) => latencyText(latency, latency.p90)),
      numberColumn('P99', ({ latency }) => latencyText(latency, latency.p99)),
      numberColumn('MAX', ({ latency }) => latencyText(latency, latency.max)),
      numberColumn('COUNT', ({ latency }) => count(Number(latency.count))),
    ]),
    '',
    output.table(brokers, brokerColumns(now)),
    ...tableIfAny(output, noteworthy(shards), SHARD_COLUMNS),
    ...tableIfAny(output, keptResultsLast(mailboxes), mailboxColumns(mailboxes)),
  ].join('\n');
}

/** Empty without samples, because 0 ms would be misleading. */
function latencyText({ count: measured }: Latency, ms: number): string {
  return measured === 0n ? '' : milliseconds(ms);
}

function fieldsIf(shown: boolean, fields: readonly Field[]): readonly Field[] {
  return shown ? fields : [];
}

function tableIfAny<T>(output: Output, rows: readonly T[], columns: readonly Column<T>[]): string[] {
  return rows.length === 0 ? [] : ['', output.table(rows, columns)];
}

/** The snapshot as JSON. `members` is the number of brokers that the statistics cover. */
function snapshotView({ stats, mailboxes, shards, brokers }: Snapshot): object {
  const { brokers: members, ...metrics } = stats;
  const durability = durabilityName(stats.durability);
  return { ...messageView(metrics), durability, members, brokers, shards, mailboxes };
}
