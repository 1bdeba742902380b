/**
 * Tells the usage that follows a broker's load from its base usage, which every added broker would have too. A broker
 * can't measure the difference, so the load is estimated from the figures that it reports.
 */
import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import type { ShardReport } from './shard-cpu.ts';

const KIB = 2 ** 10;
const MIB = 2 ** 20;

/** The most that a process uses without load, in cores. It is about twice the usage on a slow machine. */
export const MAX_BASE_CORES = 0.125;
/** The bounds of the memory that a process uses without load. It varies with uncollected garbage. */
const MIN_BASE_BYTES = 96 * MIB;
const MAX_BASE_BYTES = 256 * MIB;
const USUAL_BASE_BYTES = 160 * MIB;
/** The memory that a process may use for its load, however low the target is. */
const MIN_LOAD_BYTES = 16 * MIB;

/** CPU seconds at a low rate, when nothing is batched, for a unit of `work`. */
const WORK_COST = 25e-6;
/** The least that an idle agent with its own connection costs; see docs/benchmarks/many-agents.md. */
const CONNECTION_CORES = 45e-6;
const CONNECTION_BYTES = 64 * KIB;
const AGENT_BYTES = KIB;
/** The buffers and the garbage of the traffic that takes one core at those costs. */
const TRAFFIC_BYTES_PER_CORE = 128 * MIB;
/** The heap is larger than its live objects. */
const HEAP_OVERHEAD = 2;

/** The cores that the traffic of a shard accounts for. Batches take far less, so the measured usage is the bound. */
export function trafficCores({ work }: ShardReport): number {
  return (work?.perSecond ?? 0) * WORK_COST;
}

/** The cores that the traffic and the connections of a broker account for. */
export function loadCores({ shards, openConnections }: Capacity): number {
  return shards.reduce((sum, shard) => sum + trafficCores(shard), openConnections * CONNECTION_CORES);
}

/** The part of a broker's memory that its backlog, agents and traffic don't account for, within the usual bounds. */
export function baseBytes({ memory, shards, openConnections, activeAgents, workers = 1 }: Capacity): number {
  let load = HEAP_OVERHEAD * (openConnections * CONNECTION_BYTES + activeAgents * AGENT_BYTES);
  for (const shard of shards) {
    const held = (shard.indexBytes ?? 0) + (shard.cachedBytes ?? 0);
    // The reserve for a failed broker is as large as the backlog at most.
    load += (HEAP_OVERHEAD + 1) * held + TRAFFIC_BYTES_PER_CORE * trafficCores(shard);
  }
  return Math.min(memory, workers * MAX_BASE_BYTES, Math.max(workers * MIN_BASE_BYTES, memory - load));
}

/** The memory that a target leaves for the load of that many processes, which use `base` bytes without load. */
export function bytesForLoad(target: number, base: number, processes: number): number {
  return Math.max(target - base, processes * MIN_LOAD_BYTES);
}

/** A target for the memory of one process, raised if the `idle` bytes of the process would leave no room for load. */
export function reachableBytes(target: number, idle: number): number {
  return Math.max(target, Math.min(idle, MAX_BASE_BYTES) + MIN_LOAD_BYTES);
}

/** The most connections that a broker holds before it refuses connections, or refuses tasks for lack of memory. */
export function connectionCapacity(document: Capacity): number {
  const { connectionLimit = Infinity, memoryHighWater, workers = 1 } = document;
  const bytes = bytesForLoad(memoryHighWater, workers * USUAL_BASE_BYTES, workers);
  return Math.min(connectionLimit, Math.floor(bytes / CONNECTION_BYTES));
}
