import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { create, toBinary } from '@bufbuild/protobuf';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { costPage } from '../../../../src/api/tasks/query/cost-report.ts';
import { qualified } from '../../../../src/core/namespace.ts';
import { HISTORY_FILE } from '../../../../src/history/sqlite/schema.ts';
import { StoreService } from '../../../../src/history/sqlite/service.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { silent as logger } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { GetCostRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { writeCostEntry } from '../../../../src/wire/native/streams/cost-entry.ts';
import { writeField } from '../../../../src/wire/native/streams/stream-events.ts';
import type { SummaryFields } from '../../../support/fixtures/summaries.ts';
import { batchOf, summary } from '../../../support/fixtures/summaries.ts';
import { SeededRandom } from '../../../support/random.ts';

const HOUR = 3_600_000;
const BEGAN = 1_800_000_000_000;

let dir: string;
let now: number;
let service: StoreService;

function open(maxAgeMs = HOUR, maxBytes = 2 ** 24): void {
  let elapsed = 0;
  // Each look at the clock takes long, so a few thousand summaries need several parts.
  const clock: Clock = Object.assign(Object.create(systemClock), {
    now: () => now,
    elapsed: () => (elapsed += 400),
  });
  service = new StoreService({ dir, maxAgeMs, maxBytes, flushRecords: false, clock, logger });
  service.append({ batches: [], gaps: [], beganMs: now });
}

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-history-'));
  now = BEGAN;
});

afterEach(async () => {
  await service.close();
  rmSync(dir, { recursive: true });
});

function add(tasks: (SummaryFields & { key?: string; cost: number })[]): void {
  const batch = new ByteWriter();
  for (const { key = '', cost, ...fields } of tasks) {
    const record = summary({ endedMs: now, ...fields });
    record.task!.fairnessKey = key;
    const writer = new ByteWriter();
    writer.bytes(toBinary(TaskRecordSchema, record));
    writeCostEntry(writer, { cost, estimatedCost: 0 });
    writeField(batch, 1, writer.written());
  }
  service.append({ batches: [batch.take()], gaps: [] });
}

const page = (request = {}, namespace = '', index: Pick<StoreService, 'sumCost'> = service) =>
  costPage(index, namespace, create(GetCostRequestSchema, request), now);

/** The total cost, and each gap with its times since the beginning. */
async function outline(sinceMs = 0, namespace = '') {
  const { total, gaps } = await page({ sinceMs: BigInt(sinceMs) }, namespace);
  const times = gaps.map((gap) => [gap.cause, Number(gap.sinceMs) - BEGAN, Number(gap.untilMs) - BEGAN]);
  return [Number(total!.cost ?? NaN), ...times];
}

test('the parts and pages of a long period have each task once, although a batch arrives twice', async () => {
  open();
  const random = new SeededRandom(1);
  const tasks = Array.from({ length: 5000 }, (_, id) => ({
    id: `${id}`,
    key: `key-${random.below(250)}`,
    cost: 1 + random.below(2 ** 32 - 1),
    endedMs: BEGAN + random.below(4000),
  }));
  add(tasks);
  add(tasks.slice(0, 100));
  now += 4000;
  let parts = 0;
  const counting = { sumCost: (query) => (parts++, service.sumCost(query)) };
  const found: [string, number][] = [];
  for (let pageToken = '', pages = 1; ; pages++) {
    const { groups, total, gaps, nextPageToken } = await page({ pageSize: 100, pageToken }, '', counting);
    expect([total!.tasks, gaps]).toEqual([5000n, []]);
    expect(parts).toBeGreaterThan(2 * pages);
    for (const { fairnessKey, sum } of groups) found.push([fairnessKey, Number(sum!.cost)]);
    // The period of later pages does not grow.
    add([{ id: `later-${pages}`, key: 'key-99', cost: 1, endedMs: ++now }]);
    if ((pageToken = nextPageToken) === '') break;
  }
  const byKey = Map.groupBy(tasks, ({ key }) => key);
  expect(found).toEqual(
    [...byKey.keys()].sort().map((key) => [key, byKey.get(key)!.reduce((sum, { cost }) => sum + cost, 0)]),
  );
});

test('expired tasks are a gap, also after the limit is raised', async () => {
  open();
  add([{ cost: 1 }]);
  now += HOUR + 500;
  expect(await outline(BEGAN)).toEqual([NaN, ['deleted', 0, 499]]);
  add([{ cost: 20 }]);
  expect(await outline()).toEqual([20]);
  await service.close();
  open(10 * HOUR);
  expect(await outline(BEGAN - 7)).toEqual([20, ['not_started', -7, -1], ['deleted', 0, 499]]);
  expect((await page({ untilMs: BigInt(BEGAN + 1) })).gaps.map(({ cause }) => cause)).toEqual([
    'not_started',
    'deleted',
  ]);
});

test('evicted tasks are a gap only for their namespace', async () => {
  open(HOUR, 2 ** 20);
  add([{ mailbox: qualified('quiet', 'a'), cost: 3 }]);
  for (let id = 0; id < 100; id++)
    add([
      { id: `${id}`, mailbox: qualified('loud', 'a'), cost: 1, endedMs: ++now, payload: 'x'.repeat(16_000) },
    ]);
  const [kept] = (await outline(0, 'loud')) as [number];
  expect(kept).toBeLessThan(100);
  expect(await outline(0, 'loud')).toEqual([kept]);
  expect(await outline(BEGAN, 'loud')).toEqual([kept, ['deleted', 0, 100 - kept]]);
  expect(await outline(BEGAN, 'quiet')).toEqual([3]);
});

test('a file without cost opens, and its time and its tasks are gaps', async () => {
  open();
  const old = (endedMs: number) => service.append({ batches: [batchOf([summary({ endedMs })])], gaps: [] });
  old(now);
  await service.close();
  const file = new DatabaseSync(join(dir, HISTORY_FILE));
  file.exec('DROP TABLE coverage');
  file.close();
  now += 5000;
  open();
  add([{ cost: 4 }]);
  expect(await outline()).toEqual([4]);
  expect(await outline(BEGAN)).toEqual([4, ['old_version', 0, 0], ['not_started', 0, 4999]]);
  // After a rollback, or from an older broker of the cluster.
  old((now += 5000));
  expect(await outline()).toEqual([4, ['old_version', 10_000, 10_000]]);
});
