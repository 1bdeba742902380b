import { describe, expect, test } from '@jest/globals';
import { healthDocument } from '../../../../src/frontend/ops/health-document.ts';
import type { ChildHealth } from '../../../../src/server/processes/aggregate.ts';
import {
  aggregateCapacity,
  aggregateDrain,
  aggregateHealth,
} from '../../../../src/server/processes/aggregate.ts';
import type { Capacity } from '../../../../src/wire/documents/capacity.ts';
import { readCapacity, writeCapacity } from '../../../../src/wire/documents/capacity.ts';
import type { Health } from '../../../../src/wire/documents/health.ts';

function capacity(value: number, shards: readonly number[]): Capacity {
  return {
    broker: `hub.w${value}`,
    version: '1.0.0',
    time: 1000 + value,
    activeAgents: value,
    activeTasks: value,
    tasksPerSecond: value,
    resultsPerSecond: value,
    progressPerSecond: value,
    messagesPerSecond: value,
    cpu: value / 10,
    memory: value,
    memoryHighWater: 100,
    eventLoopUtilization: value / 10,
    openConnections: value,
    connectionLimit: 50,
    backlog: value,
    oldestTaskAgeSeconds: value,
    draining: false,
    loadScore: value / 10,
    shards: shards.map((shard) => ({ shard, queued: value, bytes: value, tasksPerSecond: value })),
  };
}

describe('the capacity of several processes', () => {
  const two = aggregateCapacity('hub', 2, [
    [1, capacity(3, [0, 2])],
    [2, capacity(5, [1])],
  ]);

  test('additive values are summed, and the others take the maximum', () => {
    expect(two).toMatchObject({
      broker: 'hub',
      workers: 2,
      activeAgents: 8,
      activeTasks: 8,
      tasksPerSecond: 8,
      resultsPerSecond: 8,
      progressPerSecond: 8,
      messagesPerSecond: 8,
      cpu: 0.8,
      memory: 8,
      memoryHighWater: 200,
      openConnections: 8,
      connectionLimit: 100,
      backlog: 8,
      eventLoopUtilization: 0.5,
      oldestTaskAgeSeconds: 5,
      loadScore: 0.5,
      time: 1005,
      draining: false,
    });
  });

  test('each shard names its process, and the CPU usage of that process', () => {
    expect(two.shards.map(({ shard, worker, workerCpu }) => [shard, worker, workerCpu])).toEqual([
      [0, 1, 0.3],
      [2, 1, 0.3],
      [1, 2, 0.5],
    ]);
  });

  test('the NATS user is reported only if all processes have the same one', () => {
    const as = (natsUser: string, value: number): Capacity => ({ ...capacity(value, []), natsUser });
    const user = (...documents: Capacity[]): string | undefined =>
      aggregateCapacity(
        'hub',
        2,
        documents.map((document, at) => [at + 1, document] as const),
      ).natsUser;
    expect(user(as('new', 1), as('new', 2))).toBe('new');
    expect(user(as('new', 1), as('old', 2))).toBeUndefined();
    expect(user(as('new', 1), capacity(2, []))).toBeUndefined();
    expect(user(as('new', 1))).toBeUndefined();
  });

  test('the aggregate is a valid capacity document', () => {
    expect(readCapacity(writeCapacity(two))).toEqual(two);
  });
});

describe('the drain of several processes', () => {
  const left = (state: 'draining' | 'drained' | 'serving', count: number) =>
    ({ state, shards: count, sessions: count, activeTasks: count }) as const;

  test('a drain is complete when every process has drained', () => {
    expect(aggregateDrain(true, [left('drained', 0), left('draining', 2)])).toEqual(left('draining', 2));
    expect(aggregateDrain(true, [left('drained', 0), left('drained', 0)])).toEqual(left('drained', 0));
  });

  test('a drain is not complete while a process has not started it', () => {
    expect(aggregateDrain(true, [left('drained', 0), left('serving', 0)]).state).toBe('draining');
  });

  test('a drain does not wait for processes that have exited', () => {
    expect(aggregateDrain(true, [])).toEqual(left('drained', 0));
  });

  test.each([true, false])('a pod is registered if one of its processes is (%s)', (registered) => {
    const statuses = [left('serving', 1), { ...left('serving', 2), registered }];
    expect(aggregateDrain(false, statuses)).toEqual({ ...left('serving', 3), registered });
  });
});

describe('the health of several processes', () => {
  const fit: Health = {
    version: '1.0.0',
    uptimeMs: 1,
    checks: (['life', 'readiness'] as const).map((concerns) => ({
      name: concerns === 'life' ? 'broker' : 'accepting',
      concerns,
      healthy: true,
      checkedAt: 0,
      durationMs: 0,
    })),
  };
  const probeResults = (...workers: ChildHealth[]) => {
    const reports = workers.map((worker, at) => [at + 1, worker] as const);
    const health = aggregateHealth({ version: '1.0.0', uptimeMs: 1, now: 0 }, reports);
    return [healthDocument(health, 'life').status, healthDocument(health, 'readiness').status];
  };
  const ready: ChildHealth = { state: 'ready', health: fit };

  test('the aggregate contains the checks of every process', () => {
    expect(probeResults(ready, ready)).toEqual(['healthy', 'healthy']);
  });

  test('a restarting process does not fail liveness', () => {
    expect(probeResults(ready, { state: 'away', message: 'down' })).toEqual(['healthy', 'unhealthy']);
  });

  test('an unresponsive process fails liveness', () => {
    expect(probeResults(ready, { state: 'mute' })).toEqual(['unhealthy', 'unhealthy']);
  });
});
