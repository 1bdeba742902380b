import { decideScale } from '../../../operator/plan/autoscale/recommender.ts';
import type { ScaleInput } from '../../../operator/plan/autoscale/pool-load.ts';
import type { ScalingStatus } from '../../../operator/api/status.ts';
import { assign, UNASSIGNED } from '../../../src/core/placement/assignment.ts';
import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** The load at one time of the day. */
export interface LoadSample {
  /** Minutes since midnight. */
  readonly minute: number;
  /** Tasks per second, in all shards together. */
  readonly load: number;
  /** Whether the brokers report their load to the operator. */
  readonly reporting: boolean;
}

/** A moment, and the autoscaler's decision at that time. */
export interface ScaledSample extends LoadSample {
  readonly replicas: number;
  /** Tasks per second of the busiest broker. */
  readonly busiest: number;
  readonly reason: string;
}

/** 2026-01-01T00:00:00Z, in Unix milliseconds. */
const MIDNIGHT = 1_767_225_600_000;
const MINUTE_MS = 60_000;
/** Decisions per minute, as with `intervalSeconds: 15`. */
const DECISIONS_PER_MINUTE = 4;

/** The load of an office day: a slow morning, a busy noon, a two-minute burst, a network outage, an evening batch. */
export function officeDay(): LoadSample[] {
  return Array.from({ length: 24 * 60 * DECISIONS_PER_MINUTE }, (_, index) => {
    const minute = index / DECISIONS_PER_MINUTE;
    const hour = minute / 60;
    const bell = (at: number, width: number, height: number): number =>
      height * Math.exp(-(((hour - at) / width) ** 2));
    const wobble = 1 + 0.08 * Math.sin(minute / 3) + 0.05 * Math.sin(minute * 1.7);
    const burst = minute >= 510 && minute < 512 ? 150_000 : 0;
    const batch = hour >= 20 && hour < 21.5 ? 120_000 : 0;
    const load = (8000 + bell(11, 2, 170_000) + bell(15.5, 1.8, 210_000)) * wobble + burst + batch;
    return { minute, load: Math.round(load), reporting: !(hour >= 17.5 && hour < 18.25) };
  });
}

/** What the autoscaler decides during the day, if a new broker serves by the next decision. */
export function replay(
  day: readonly LoadSample[],
  spec: ScaleInput['spec'],
  pool: ScaleInput['pool'],
): readonly ScaledSample[] {
  let current = pool.minReplicas;
  let history: ScalingStatus | undefined;
  let spread = UNASSIGNED;
  let receivedAt = 0;
  let reports: readonly Capacity[] = [];
  return day.map((moment) => {
    const now = MIDNIGHT + Math.round(moment.minute * MINUTE_MS);
    const members = Array.from({ length: current }, (_, at) => ({
      id: `hub-default-${at}`,
      version: '',
      draining: false,
    }));
    spread = assign(spread, members, { shards: pool.shards });
    const documents = members.map(({ id }) => documentOf(id, spread.owners, moment.load / pool.shards, now));
    if (moment.reporting) [reports, receivedAt] = [documents, now];
    const decision = decideScale({
      now,
      spec,
      pool,
      current,
      history,
      brokers: members.map(({ id }) => ({
        pod: id,
        ready: true,
        readySince: 0,
        document: reports.find(({ broker }) => broker === id),
        receivedAt,
      })),
    });
    const busiest = Math.max(...documents.map(({ tasksPerSecond }) => tasksPerSecond));
    current = decision.replicas;
    history = decision.history;
    return { ...moment, replicas: current, busiest, reason: decision.reason };
  });
}

function documentOf(broker: string, owners: readonly string[], each: number, time: number): Capacity {
  const shards = owners.flatMap((owner, shard) =>
    owner === broker ? [{ shard, queued: 0, bytes: 0, tasksPerSecond: each }] : [],
  );
  return {
    broker,
    version: '',
    time,
    activeAgents: 0,
    activeTasks: 0,
    tasksPerSecond: each * shards.length,
    resultsPerSecond: 0,
    progressPerSecond: 0,
    messagesPerSecond: 0,
    cpu: 0,
    memory: 100 * 2 ** 20,
    memoryHighWater: 700 * 2 ** 20,
    eventLoopUtilization: 0,
    openConnections: 0,
    backlog: 0,
    oldestTaskAgeSeconds: 0,
    draining: false,
    loadScore: 0,
    shards,
  };
}
