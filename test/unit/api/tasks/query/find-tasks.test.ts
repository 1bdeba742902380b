import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { TaskQuery, TaskSources } from '../../../../../src/api/tasks/query/find-tasks.ts';
import { findTasks } from '../../../../../src/api/tasks/query/find-tasks.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import {
  ListTasksResponseSchema,
  SearchTasksResponseSchema,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { END_STATES, UNFINISHED_STATES } from '../../../../../src/wire/native/tasks/task-state.ts';
import { SeededRandom } from '../../../../support/random.ts';

/** The tasks to and from `ann`. */
const QUERY: TaskQuery = {
  scopes: [
    { mailbox: 'ann', requester: '' },
    { mailbox: '', requester: 'ann' },
  ],
  states: [...UNFINISHED_STATES, ...END_STATES],
  contextId: '',
  pageSize: 2,
  pageToken: '',
};

interface Task {
  readonly id: string;
  readonly mailbox: string;
  readonly requester: string;
  /** The position in its list. It is negative once the task has ended, and lowest for the latest end. */
  position: number;
}

/** Shards and a history whose page tokens are positions. */
class Sources implements TaskSources {
  readonly tasks: Task[];
  private ends = 0;

  constructor(count: number, agentOf = (): string => 'ann') {
    this.tasks = Array.from({ length: count }, (_, position) => ({
      id: `${position}`,
      mailbox: agentOf(),
      requester: agentOf(),
      position,
    }));
  }

  end(task: Task): void {
    if (task.position >= 0) task.position = -++this.ends;
  }

  list(request) {
    return Promise.resolve(create(ListTasksResponseSchema, this.page(request, false)));
  }

  searchEnded(request) {
    const { tasks, nextPageToken } = this.page(request, true);
    const records = tasks.map(({ id, mailbox, requester }) => ({
      result: { taskId: id, to: mailbox, requester },
    }));
    return Promise.resolve(create(SearchTasksResponseSchema, { records, nextPageToken }));
  }

  private page({ mailbox, requester, pageSize, pageToken }, isEnded: boolean) {
    const rest = this.tasks
      .filter((task) => task.mailbox.startsWith(mailbox) && task.requester.startsWith(requester))
      .filter(({ position }) => position < 0 === isEnded && position > Number(pageToken || -Infinity))
      .sort((a, b) => a.position - b.position);
    const tasks = rest.slice(0, pageSize);
    return { tasks, nextPageToken: rest.length > pageSize ? `${tasks.at(-1)!.position}` : '' };
  }
}

async function readAll(sources: Sources, query: Partial<TaskQuery> = {}, betweenPages = (): void => {}) {
  const ids: string[] = [];
  const tokens: string[] = [];
  let { pageToken = '' } = query;
  do {
    const page = await findTasks(sources, { ...QUERY, ...query, pageToken });
    ids.push(...page.tasks.map(({ id }) => id));
    pageToken = page.nextPageToken(page.tasks);
    tokens.push(pageToken);
    betweenPages();
  } while (pageToken !== '');
  return { ids, tokens };
}

test('no task that ends between two pages is lost or listed twice', async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const sources = new Sources(30, () => (random.chance(0.5) ? 'ann' : 'bob'));
    const { ids } = await readAll(sources, { pageSize: 1 + random.below(5) }, () => {
      for (const task of sources.tasks) if (random.chance(0.1)) sources.end(task);
    });
    const expected = sources.tasks.filter(({ mailbox, requester }) => [mailbox, requester].includes('ann'));
    expect({ seed, ids: ids.toSorted() }).toEqual({
      seed,
      ids: expected.map(({ id }) => id).toSorted(),
    });
  }
});

test('a token remembers 250 tasks, and later tasks are repeated instead of lost', async () => {
  const sources = new Sources(252);
  const { ids, tokens } = await readAll(sources, { pageSize: 1000 }, () => {
    for (const task of sources.tasks) sources.end(task);
  });
  expect(ids.slice(252)).toEqual(['251', '250']);
  expect(Math.max(...tokens.map(({ length }) => length))).toBeLessThan(2048);
});

test('the token of the next list skips the remaining unfinished tasks', async () => {
  const sources = new Sources(5);
  sources.end(sources.tasks[4]!);
  const scopes = QUERY.scopes.slice(0, 1);
  const { nextListToken } = await findTasks(sources, { ...QUERY, scopes });
  expect((await readAll(sources, { scopes, pageToken: nextListToken })).ids).toEqual(['4']);
});

test('a history that is off has no tasks, but its other errors end the query', async () => {
  const sources = new Sources(1);
  sources.searchEnded = () => Promise.reject(new HubError('precondition', 'off'));
  expect((await readAll(sources)).ids).toEqual(['0']);
  sources.searchEnded = () => Promise.reject(new HubError('permission', 'refused'));
  await expect(readAll(sources)).rejects.toThrow('refused');
});

test.each(
  ['x', '4:', '0', '0::', '0::short', `0::${'a'.repeat(8 * 251)}`].map((token, index) => [index, token]),
)('malformed token %i is refused', async (_index, pageToken) => {
  await expect(findTasks(new Sources(1), { ...QUERY, pageToken: `${pageToken}` })).rejects.toMatchObject({
    code: 'invalid',
    field: 'page_token',
  });
});
