import { randomUUID } from 'node:crypto';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { Broker, connect } from '../../../src/client/index.ts';
import { SqliteHistory } from '../../../src/history/sqlite/sqlite-history.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock as clock } from '../../../src/std/system.ts';
import type { SearchTasksRequestSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { SummaryFields } from '../../support/fixtures/summaries.ts';
import { batchOf, summary } from '../../support/fixtures/summaries.ts';
import { median } from '../figures.ts';

/** How many tasks have the rare value of every field. */
export const RARE_TASKS = 10;

const BATCH = 5000;
const PAGE = 100;

type Request = MessageInitShape<typeof SearchTasksRequestSchema>;

/** The measured searches by name, given the time at which the first task ended. */
export const FILTERS: Readonly<Record<string, (firstMs: number) => Request>> = {
  none: () => ({}),
  'time, the oldest second': (firstMs) => ({ untilMs: BigInt(firstMs + 1000) }),
  ...Object.fromEntries(
    Object.entries<(value: string) => Request>({
      mailbox: (value) => ({ mailbox: `type:${value}` }),
      type: (type) => ({ type }),
      state: (value) => ({ states: [value === 'rare' ? TaskState.FAILED : TaskState.SUCCEEDED] }),
      requester: (requester) => ({ requester }),
      executor: (executor) => ({ executor }),
      conversation: (contextId) => ({ contextId }),
      header: (tenant) => ({ headers: { tenant } }),
      'id prefix': (value) => ({ idPrefix: value === 'rare' ? value : 'a' }),
    }).flatMap(([name, request]) => [
      [`${name}, common`, () => request('common-0')],
      [`${name}, rare`, () => request('rare')],
    ]),
  ),
};

/** Writes the summaries of that many tasks into a data folder. Returns the time at which the first one ended. */
export async function fillHistory(dir: string, tasks: number): Promise<number> {
  const limits = { maxAgeMs: 24 * 3_600_000, maxBytes: 2 ** 30 };
  const history = await SqliteHistory.open({ ...limits, dir, flushRecords: false, clock, logger: silent });
  const firstMs = Date.now() - tasks;
  let writing: Promise<unknown> | undefined;
  for (let first = 0; first < tasks; first += BATCH) {
    const numbers = Array.from({ length: Math.min(BATCH, tasks - first) }, (_, index) => first + index);
    const batch = batchOf(
      numbers.map((number) => summary({ ...fieldsOf(number, tasks), endedMs: firstMs + number })),
    );
    await writing;
    writing = history.append({ batches: [batch], gaps: [] });
  }
  await writing;
  await history.close();
  return firstMs;
}

/** The median time of each search at the broker, in milliseconds. */
export async function searchTimes(
  port: number,
  firstMs: number,
  rounds: number,
): Promise<Record<string, number>> {
  const hub = await connect({ address: `127.0.0.1:${port}` });
  const times = new Map<string, number[]>(Object.keys(FILTERS).map((name) => [name, []]));
  try {
    for (let round = 0; round < rounds; round++) {
      for (const [name, request] of Object.entries(FILTERS)) {
        const began = performance.now();
        const { records } = await hub.call(Broker.method.searchTasks, request(firstMs));
        times.get(name)!.push(performance.now() - began);
        const expected = name.endsWith('rare') ? RARE_TASKS : PAGE;
        if (records.length !== expected)
          throw new Error(`the search by ${name} found ${records.length} tasks, not ${expected}`);
      }
    }
  } finally {
    await hub.close();
  }
  return Object.fromEntries([...times].map(([name, all]) => [name, median(all)]));
}

function fieldsOf(number: number, tasks: number): SummaryFields {
  const isRare = number % (tasks / RARE_TASKS) === 0;
  const value = isRare ? 'rare' : `common-${number % 16}`;
  return {
    id: isRare ? `rare-${number}` : randomUUID(),
    mailbox: `type:${value}`,
    type: value,
    requester: value,
    executor: value,
    contextId: value,
    headers: { tenant: value },
    outcome: isRare ? Outcome.FAILED : Outcome.SUCCEEDED,
    payload: 'x'.repeat(100),
  };
}
