import { durabilityName } from '../../client/tasks/messages.ts';
import type { DescribeClusterResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { bytes, count, milliseconds, percent, rate } from '../output/format.ts';
import type { Output } from '../output/output.ts';
import { numberColumn } from '../output/output.ts';
import type { LedgerTotals } from './ledger.ts';
import type { Load } from './load.ts';
import type { BenchPlan } from './plan.ts';
import type { Timeline } from './timeline.ts';
import type { Timings } from './timings.ts';

/** Above this utilization of its event loop, the benchmark delays its own tasks. */
const SATURATED = 0.9;

/** The outcome of a benchmark. */
export interface BenchOutcome {
  readonly plan: BenchPlan;
  readonly cluster: DescribeClusterResponse;
  readonly load: Pick<Load, 'ledger' | 'measured' | 'utilization'>;
  readonly timings: Timings;
  readonly timeline: Timeline;
  /** Number of connections broken on purpose. */
  readonly broken: number;
}

/** Describes lost, duplicated and reordered tasks, and wrong results; empty if there are none. */
export function describeFaults({ lost, doubled, wrong, disordered }: LedgerTotals): string {
  const faults = [
    lost > 0 ? `${count(lost)} accepted tasks lost` : '',
    doubled > 0 ? `${count(doubled)} results duplicated` : '',
    wrong > 0 ? `${count(wrong)} results wrong` : '',
    disordered > 0 ? `${count(disordered)} tasks out of order` : '',
  ];
  return faults.filter((fault) => fault !== '').join(', ');
}

/** The report as JSON. */
export function reportView({ plan, cluster, load, timings, timeline, broken }: BenchOutcome): object {
  const { ack, delivered, completed } = timings.percentiles();
  return {
    plan,
    broker: { id: cluster.broker, log: cluster.log, durability: durabilityName(cluster.durability) },
    seconds: timings.seconds,
    tasksPerSecond: perSecond(load, timings),
    benchUtilization: load.utilization,
    latencyMs: { ack, delivered, ...(plan.results ? { completed } : {}) },
    ledger: load.ledger.totals(),
    ...(plan.breakMs > 0 ? { connectionsBroken: broken } : {}),
    timeline: timeline.seconds,
  };
}

/** The report as human-readable text. */
export function reportText({ plan, cluster, load, timings, broken }: BenchOutcome, output: Output): string {
  const { bold, dim, green, red, yellow } = output.colors;
  const totals = load.ledger.totals();
  const { ack, delivered, completed } = timings.percentiles();
  const rows = [
    { name: 'publish → ack', ...ack },
    { name: 'publish → delivered', ...delivered },
    ...(plan.results ? [{ name: 'publish → result', ...completed }] : []),
  ];
  const targetRate = plan.rate > 0 ? `${count(plan.rate)} tasks/s` : 'saturation';
  const faults = describeFaults(totals);
  const bottleneck = `The benchmark was busy ${percent(load.utilization)} of the time, so the broker may be faster. Run several benchmarks at once, on other cores than the broker.`;
  return [
    `${targetRate}, ${plan.publishers} publishers, ${plan.agents} agents on ${plan.mailboxes} mailboxes, ` +
      `${plan.sessions} sessions, ${plan.fanOut > 1 ? `${plan.fanOut} tasks at a time, ` : ''}${plan.payloadBytes.map(bytes).join(', ')} payload, batches of up to ${plan.batch}` +
      `${plan.handlerMs > 0 ? `, handlers of ${count(plan.handlerMs)} ms` : ''}; ` +
      `log: ${cluster.log}, ${durabilityName(cluster.durability)}`,
    '',
    `${bold(`${rate(perSecond(load, timings))} tasks/s`)} ended in ${timings.seconds.toFixed(1)} s`,
    ...(load.utilization > SATURATED ? [yellow(bottleneck)] : []),
    '',
    output.table(rows, [
      { head: 'LATENCY (ms)', value: ({ name }) => name },
      numberColumn('P50', ({ p50 }) => milliseconds(p50)),
      numberColumn('P90', ({ p90 }) => milliseconds(p90)),
      numberColumn('P99', ({ p99 }) => milliseconds(p99)),
      numberColumn('P99.9', ({ p999 }) => milliseconds(p999)),
      numberColumn('MAX', ({ max }) => milliseconds(max)),
      numberColumn('TASKS', (row) => count(row.count)),
    ]),
    '',
    Object.entries(totals)
      .map(([name, value]) => `${dim(name)} ${count(value as number)}`)
      .join('   '),
    ...(plan.breakMs > 0 ? [`${count(broken)} connections broken on purpose`] : []),
    faults === '' ? green('Nothing lost, duplicated or out of order.') : red(faults),
  ].join('\n');
}

function perSecond({ measured }: Pick<Load, 'measured'>, { seconds }: Timings): number {
  return seconds > 0 ? measured / seconds : 0;
}
