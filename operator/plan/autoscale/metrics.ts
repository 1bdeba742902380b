import type { Capacity, LoadSources } from '../../../src/wire/documents/capacity.ts';
import { formatNumber } from '../format.ts';
import {
  baseBytes,
  bytesForLoad,
  connectionCapacity,
  loadCores,
  MAX_BASE_CORES,
  trafficCores,
} from './base-usage.ts';
import type { PoolLoad, ScaleInput } from './pool-load.ts';
import { maxBrokers } from './pool-load.ts';
import { busiestLoad } from './shard-balance.ts';

/** A scaling metric: its current value, its target, and the replica count that it needs. */
export interface Metric {
  readonly name: 'tasksPerSecond' | 'agents' | 'connections' | 'cpu' | 'memory';
  readonly current: string;
  readonly target: string;
  readonly replicas: number;
}

/** A metric, with an explanation for users. */
export interface ExplainedMetric {
  readonly metric: Metric;
  readonly why: string;
  /** The value relative to the target. */
  readonly ratio: number;
}

/** A shard whose load alone exceeds the target of a broker. */
export interface HotShard {
  readonly shard: number;
  /** The target that it exceeds, with its unit. */
  readonly target: string;
  /** Absent if no mailbox dominates the shard. */
  readonly mailbox?: LoadSources['busiestMailbox'];
}

/** From this share of the CPU or the connections that a broker can have, the pool grows whatever its targets are. */
const SATURATION = 0.9;
/** A pool is idle if its load accounts for fewer cores. */
const IDLE_CORES = 0.01;
/** The load of the busiest broker may exceed the target up to this multiple of its largest shard. */
const LARGEST_SHARD_MARGIN = 1.25;
/** The status keeps a figure until it is off by this fraction, because each write notifies all watchers. */
const MAX_FIGURE_ERROR = 0.1;

/** The replica count that each target needs. There must be at least one report. */
export function computeMetrics(input: ScaleInput, view: PoolLoad): readonly ExplainedMetric[] {
  const { tasksPerSecond, agents, cpuPercent, memoryPercent } = input.spec.targets;
  const { documents, missing } = view;
  const metrics: ExplainedMetric[] = [];
  if (tasksPerSecond > 0) {
    const { peak, replicas } = replicasForShards(view.shards.tasksPerSecond, tasksPerSecond, input, view);
    const measured = { name: 'tasksPerSecond', value: peak, target: tasksPerSecond, replicas } as const;
    metrics.push(explain(measured, 'with balanced load, the busiest broker handles', input));
  }
  if (agents > 0) {
    const target = agents * (input.pool.workers ?? 1);
    const total = sum(documents.map(({ activeAgents }) => activeAgents));
    const replicas = replicasForTotal(total, target, documents.length, missing, input);
    const measured = { name: 'agents', value: total / documents.length, target, replicas } as const;
    metrics.push(explain(measured, 'each broker has', input), ...connectionsMetric(input, view));
  }
  if (cpuPercent > 0) metrics.push(cpuMetric(input, view));
  if (memoryPercent > 0) metrics.push(memoryMetric(input, view));
  return metrics;
}

/** Leaves room for the connections of a failed broker on the others. There is no metric while one broker could hold all. */
function connectionsMetric(input: ScaleInput, { documents }: PoolLoad): readonly ExplainedMetric[] {
  const target = Math.max(1, Math.floor(SATURATION * Math.min(...documents.map(connectionCapacity))));
  const replicasFor = (total: number): number => (total <= target ? 1 : Math.ceil(total / target) + 1);
  const reported = sum(documents.map(({ openConnections }) => openConnections));
  // Brokers without a report may have as many connections as the others. That only prevents a scale-down.
  const assumed = (reported * input.brokers.length) / documents.length;
  if (assumed <= target) return [];
  const replicas = Math.max(replicasFor(reported), Math.min(input.current, replicasFor(assumed)));
  const value = Math.round(reported / Math.max(1, input.current - 1));
  const measured = { name: 'connections', value, target, replicas } as const;
  return [explain(measured, 'after the failure of a broker, one broker would have', input)];
}

/** Keeps the average memory within the target, with no more brokers than the memory above their base usage needs. */
function memoryMetric(input: ScaleInput, { documents, missing }: PoolLoad): ExplainedMetric {
  const { spec, pool } = input;
  const known = documents.length;
  const highWater = Math.min(...documents.map(({ memoryHighWater }) => memoryHighWater));
  const target = (spec.targets.memoryPercent / 100) * highWater;
  const total = sum(documents.map((document) => memoryDemand(document, target)));
  const base = sum(documents.map(baseBytes));
  const room = bytesForLoad(target, base / known, pool.workers ?? 1);
  const forTotal = replicasForTotal(total, target, known, missing, input);
  const replicas = Math.min(forTotal, replicasForTotal(total - base, room, known, missing, input));
  const value = total / known;
  const explained = explain({ name: 'memory', value, target, replicas }, 'each broker has', input);
  return replicas < forTotal && value > target ? withBaseNote(explained) : explained;
}

/**
 * A broker stops large backlogs before its memory is full. It counts as full if these backlogs are in several shards,
 * which more brokers could share. The backlog of a single shard can't be divided, so it counts only up to the target.
 */
function memoryDemand({ memory, memoryHighWater, shards, workers = 1 }: Capacity, target: number): number {
  const refused = shards.flatMap(({ refusedBacklog }) => refusedBacklog?.bytes ?? []);
  if (refused.length > workers) return Math.max(memory, memoryHighWater);
  return Math.max(memory - sum(refused), Math.min(memory, target));
}

/** The shards that exceed the target for tasks or for CPU on any broker. */
export function hotShards(input: ScaleInput, view: PoolLoad): readonly HotShard[] {
  const { shards } = view;
  const [cpu, raisedCpu] = [cpuTarget(input, 1), raisedCpuTarget(input, view, 1)];
  return shards.reports.flatMap((report, position) => {
    if (report === undefined) return [];
    const targets = [
      ['tasksPerSecond', input.spec.targets.tasksPerSecond],
      ['cpu', cpu === 0 || trafficCores(report) > cpu ? cpu : raisedCpu],
    ] as const;
    const exceeded = targets.find(([name, target]) => target > 0 && shards[name][position]! > target);
    if (exceeded === undefined) return [];
    const { shard, work } = report;
    const mailbox = (exceeded[0] === 'cpu' ? work : report)?.busiestMailbox;
    const { show, unit } = FORMATS[exceeded[0]];
    return [{ shard, target: `${show(exceeded[1])} ${unit}`, ...(mailbox && { mailbox }) }];
  });
}

/**
 * Applies the target for CPU. Idle brokers may exceed a low target, and each added broker would then ask for the next.
 * So a low target gets only the brokers that the estimated load needs, or that the raised target needs.
 */
function cpuMetric(input: ScaleInput, view: PoolLoad): ExplainedMetric {
  const { warm, expected } = view;
  const { workers = 1 } = input.pool;
  const measured = measuredCpuMetric(input, view, (processes) => cpuTarget(input, processes));
  const raised = measuredCpuMetric(input, view, (processes) => raisedCpuTarget(input, view, processes));
  const [load, target] = [sum(warm.map(loadCores)), cpuTarget(input, workers)];
  const forLoad = replicasForTotal(load, target, warm.length, expected - warm.length, input);
  const replicas = Math.max(raised.metric.replicas, forLoad);
  if (replicas >= measured.metric.replicas) return measured;
  const value = sum(warm.map(({ cpu }) => cpu)) / warm.length;
  return withBaseNote(explain({ name: 'cpu', value, target, replicas }, 'each broker has', input));
}

/**
 * Keeps the average CPU usage within the target, and also that of the shards on the busiest broker. What a hot shard
 * uses beyond the target adds no brokers, because they could not take it over. It still prevents a scale-down.
 */
function measuredCpuMetric(
  input: ScaleInput,
  view: PoolLoad,
  targetFor: (processes: number) => number,
): ExplainedMetric {
  const { current, pool } = input;
  const { warm, expected, shards } = view;
  const [target, processTarget] = [targetFor(pool.workers ?? 1), targetFor(1)];
  const replicasFor = (total: number): number =>
    replicasForTotal(total, target, warm.length, expected - warm.length, input);
  const total = sum(warm.map(({ cpu }) => cpu));
  const excess = sum(shards.cpu.map((cpu) => Math.max(0, cpu - processTarget)));
  const forTotal = replicasFor(total);
  const replicas = Math.min(forTotal, Math.max(current, replicasFor(total - excess)));
  const busiest = replicasForShards(shards.cpu, processTarget, input, view);
  if (busiest.replicas > replicas) {
    const measured = { value: busiest.peak, target: processTarget, replicas: busiest.replicas };
    return explain(
      { name: 'cpu', ...measured },
      'with balanced load, the shards of the busiest broker use',
      input,
    );
  }
  const value = warm.length === 0 ? 0 : total / warm.length;
  const { why, ...rest } = explain({ name: 'cpu', value, target, replicas }, 'each broker has', input);
  if (warm.length === 0) return { ...rest, why: 'CPU usage does not count until the brokers have warmed up' };
  return { ...rest, why: replicas < forTotal ? `${why}; more brokers can't relieve a hot shard` : why };
}

/** The target for that many processes of one pod, in cores. */
function cpuTarget(input: ScaleInput, processes: number): number {
  const { spec, pool } = input;
  return Math.min((spec.targets.cpuPercent / 100) * pool.cpuCores, highestCpuTarget(input, processes));
}

/** A process uses about one core at most, and a pod no more than its limit, so a higher target would never be exceeded. */
function highestCpuTarget({ spec, pool }: ScaleInput, processes: number): number {
  const usable = Math.min(processes, pool.cpuLimit ?? Infinity);
  return (SATURATION * usable) / (1 + spec.tolerancePercent / 100);
}

/**
 * The target for usage that the load does not account for, such as that of queries. It is at least the base usage of two
 * brokers, so that one can replace both. Only an idle pool that is not throttled can ignore its CPU limit for that.
 */
function raisedCpuTarget(input: ScaleInput, { warm }: PoolLoad, processes: number): number {
  const { cpuLimit = Infinity } = input.pool;
  const isIdle =
    sum(warm.map(loadCores)) < IDLE_CORES && warm.every(({ cpu }) => cpu < SATURATION * cpuLimit);
  const raised = Math.max(cpuTarget(input, processes), 2 * MAX_BASE_CORES * processes);
  return isIdle ? raised : Math.min(raised, highestCpuTarget(input, processes));
}

/**
 * The replica count for a metric that adds up across brokers. Brokers without a report count as idle when scaling up,
 * and as being at the target when scaling down. A broker that does not exist always counts as idle.
 */
function replicasForTotal(
  total: number,
  target: number,
  known: number,
  missing: number,
  { spec, current, brokers }: ScaleInput,
): number {
  if (known === 0) return current;
  const tolerance = spec.tolerancePercent / 100;
  const withinTarget = total <= known * target;
  const assumed = withinTarget ? total + (brokers.length - known) * target : total;
  const pessimistic = assumed / ((known + missing) * target);
  if (Math.abs(1 - pessimistic) <= tolerance || withinTarget !== pessimistic < 1) return current;
  const replicas = Math.max(1, Math.ceil(assumed / target));
  // Brokers that are being removed still report. A low average load must not cause a scale-up.
  return pessimistic < 1 ? Math.min(current, replicas) : Math.max(current, replicas);
}

/**
 * The smallest replica count at which the shards of the busiest broker stay within the target, and their load at the
 * current count. A hot shard exceeds the target on any broker, so it only requires that its broker has no second one.
 */
function replicasForShards(
  loads: readonly number[],
  target: number,
  { spec, pool, current }: ScaleInput,
  { shards: { reports, owners }, ids, missing }: PoolLoad,
): { readonly peak: number; readonly replicas: number } {
  const tolerance = spec.tolerancePercent / 100;
  const { workers = 1 } = pool;
  // It would take many brokers, and gain little, to remove the last small shards from beside a large one.
  const allowedLoad = (assumed: readonly number[]): number =>
    Math.max(target, LARGEST_SHARD_MARGIN * Math.max(0, ...assumed.filter((load) => load <= target)));
  const peakLoad = (assumed: readonly number[], count: number): number =>
    busiestLoad({ loads: assumed, owners, brokers: ids }, count * workers, target);

  const peak = peakLoad(loads, current);
  const allowed = allowedLoad(loads);
  let replicas = current;
  if (peak > allowed * (1 + tolerance)) {
    while (replicas < maxBrokers(pool) && peakLoad(loads, replicas) > allowed) replicas++;
    return { peak, replicas };
  }

  // For a scale-down, a hot shard counts as being at the target. Otherwise its broker would seem to have room.
  const capped = loads.map((load) => Math.min(load, target));
  const allowedCapped = allowedLoad(capped);
  if (peakLoad(capped, current) < allowedCapped * (1 - tolerance)) {
    // Assume that the owners of unreported shards are at the target.
    const unreported = reports.filter((report) => report === undefined).length;
    const each = Math.min(target, (Math.max(1, missing) * workers * target) / unreported);
    const assumed = capped.map((load, position) => (reports[position] ? load : Math.max(load, each)));
    while (replicas > 1 && peakLoad(assumed, replicas - 1) <= allowedCapped) replicas--;
  }
  return { peak, replicas };
}

interface Format {
  readonly show: (value: number) => string;
  readonly unit: string;
  /** How much the shown number varies on a broker that is almost idle. */
  readonly noise: number;
}

const FORMATS: Readonly<Record<Metric['name'], Format>> = {
  tasksPerSecond: { show: formatNumber, unit: 'tasks/s', noise: 1 },
  agents: { show: formatNumber, unit: 'agents', noise: 0 },
  connections: { show: formatNumber, unit: 'connections', noise: 0 },
  cpu: { show: (cores) => `${cores.toFixed(2)} cores`, unit: 'of CPU', noise: 0.025 },
  memory: { show: (bytes) => `${Math.round(bytes / 2 ** 20)} MiB`, unit: 'of memory', noise: 32 },
};

function explain(
  {
    name,
    value,
    target,
    replicas,
  }: { name: Metric['name']; value: number; target: number; replicas: number },
  subject: string,
  { current, history }: ScaleInput,
): ExplainedMetric {
  const { show, unit, noise } = FORMATS[name];
  const needed = replicas === 1 ? 'one broker is' : `${replicas} brokers are`;
  const conclusion = replicas === current ? '' : `; ${needed} needed`;
  const before = history?.metrics?.find((metric) => metric.name === name && metric.replicas === replicas);
  const figure = before && isClose(before.current, show(value), noise) ? before.current : show(value);
  return {
    metric: { name, current: figure, target: show(target), replicas },
    why: `${subject} ${figure} ${unit}, target ${show(target)}${conclusion}`,
    ratio: numberIn(figure) / numberIn(show(target)),
  };
}

function withBaseNote({ why, ...rest }: ExplainedMetric): ExplainedMetric {
  return { ...rest, why: `${why} (what every broker uses without load does not count)` };
}

function isClose(shown: string, measured: string, noise: number): boolean {
  const [before, now] = [numberIn(shown), numberIn(measured)];
  return Math.abs(now - before) <= Math.max(noise, MAX_FIGURE_ERROR * before);
}

/** The number of a figure such as `1,800` or `0.50 cores`. */
function numberIn(figure: string): number {
  return Number.parseFloat(figure.replaceAll(',', ''));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
