import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { readablePage } from '../../../../../src/api/tasks/query/readable-page.ts';
import { pageToken, parsePageToken } from '../../../../../src/history/history.ts';
import { systemClock } from '../../../../../src/std/system.ts';
import type { SearchTasksRequest } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  SearchTasksRequestSchema,
  SearchTasksResponseSchema,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import fc from '../../../../support/fast-check.ts';
import { summary } from '../../../../support/fixtures/summaries.ts';

const NOW = 1_800_000_000_000;

interface Ended {
  readonly id: string;
  readonly endedMs: number;
  readonly requester: string;
}

/** All pages that the requester `me` gets from an index whose pages have three tasks, and take `stepMs` each. */
async function pagesOf(tasks: readonly Ended[], pageSize: number, stepMs = 0) {
  let elapsed = 0;
  const clock = { ...systemClock, now: () => NOW, elapsed: () => elapsed };
  const newestFirst = tasks
    .map((task, serial) => ({ ...task, serial }))
    .sort((a, b) => b.endedMs - a.endedMs || b.serial - a.serial);
  const search = async (request: SearchTasksRequest) => {
    elapsed += stepMs;
    const before = parsePageToken(request.pageToken || `${NOW + 1}-0`);
    const rest = newestFirst.filter(
      (task) => (task.endedMs - before.endedMs || task.serial - before.serial) < 0,
    );
    const nextPageToken = rest.length > 3 ? pageToken(rest[2]!) : '';
    return create(SearchTasksResponseSchema, { records: rest.slice(0, 3).map(summary), nextPageToken });
  };
  const mayRead = ({ task }: TaskRecord) => task!.requester === 'me';
  const pages = [];
  for (let token = ''; pages.length === 0 || token !== '';) {
    const request = create(SearchTasksRequestSchema, { pageSize, pageToken: token });
    const page = await readablePage(request, { search, mayRead, clock });
    token = page.nextPageToken;
    pages.push({ ids: page.records.map(({ task }) => task!.id), token });
  }
  return pages;
}

const histories = fc
  .array(
    fc.record({
      endedMs: fc.oneof(fc.integer({ min: NOW - 600_000, max: NOW }), fc.constantFrom(NOW, NOW - 60_000)),
      requester: fc.constantFrom('me', 'other', 'third'),
    }),
    { maxLength: 40, size: 'max' },
  )
  .map((tasks) => tasks.map((task, at) => ({ ...task, id: `${at}` })));
const sizes = fc.integer({ min: 1, max: 5 });
const mine = (tasks: readonly Ended[]) => tasks.filter(({ requester }) => requester === 'me');

test('pages and their tokens are the same with and without the tasks that the caller may not read', async () => {
  await fc.assert(
    fc.asyncProperty(histories, sizes, async (tasks, size) => {
      expect(await pagesOf(tasks, size)).toEqual(await pagesOf(mine(tasks), size));
    }),
  );
});

test('slow pages have each readable task once, and end at such a task or at a whole minute', async () => {
  await fc.assert(
    fc.asyncProperty(histories, sizes, async (tasks, size) => {
      const pages = await pagesOf(tasks, size, 1000);
      const expected = mine(tasks)
        .toSorted((a, b) => a.endedMs - b.endedMs)
        .reverse();
      expect(pages.flatMap(({ ids }) => ids)).toEqual(expected.map(({ id }) => id));
      const times = pages.slice(0, -1).map(({ token }) => parseInt(token));
      expect(
        times.filter((ms) => ms % 60_000 !== 0 && !expected.some(({ endedMs }) => endedMs === ms)),
      ).toEqual([]);
    }),
  );
});
