/** Gives each command a task in each state, and checks its words and its exit code. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, TaskContext, TaskInput } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';

const HOUR_MS = 3_600_000;
const ERASED = { headers: { user: 'ann' } };

/** How a task gets into a state. Its mailbox has the name of the state. */
interface Setup {
  readonly task?: Partial<TaskInput>;
  readonly handler?: (context: TaskContext) => unknown;
  /** What a lookup shows then. */
  readonly state: string;
}

const done = (): string => 'done';

const STATES = {
  queued: { state: 'queued' },
  delayed: { task: { delay: HOUR_MS }, state: 'delayed' },
  running: { handler: () => new Promise(() => {}), state: 'running' },
  asking: { handler: ({ ask }) => ask('Sure?', { answer: { type: 'string' } }), state: 'suspended' },
  sleeping: { handler: ({ sleep }) => sleep(HOUR_MS), state: 'delayed' },
  schedule: { task: { repeat: { cron: '0 7 1 1 *' } }, state: 'delayed' },
  succeeded: { handler: done, state: 'succeeded' },
  dead: { handler: () => Promise.reject(new PermanentError('no stock')), state: 'dead' },
  expired: { task: { ttlMs: 1 }, state: 'dead' },
  cancelled: { state: 'queued' },
  erased: { task: ERASED, handler: done, state: 'succeeded' },
  'erased-kept': { task: { ...ERASED, keepResult: true }, handler: done, state: 'succeeded' },
  'erased-queued': { task: ERASED, state: 'queued' },
} satisfies Record<string, Setup>;

/** The exit code, and what the output has. `$` is its end. */
type Outcome = readonly [code: number, words: string];

const UNFINISHED = 'queued delayed running asking sleeping schedule';
const ALL_ERASED = 'erased erased-kept erased-queued';
const WAS_ERASED: Outcome = [4, 'error: task ID was erased'];

/**
 * The outcomes of each command, by lists of states. `%` stands for the mailbox, `others` for the unlisted states, and `null`
 * omits states in which the command waits.
 */
const COMMANDS: Record<string, Record<string, Outcome | null>> = {
  'task get ID --mailbox %': {
    'queued delayed running succeeded dead cancelled': [0, 'state % '],
    asking: [0, 'state suspended'],
    sleeping: [0, 'sleep waiting'],
    schedule: [0, 'repeats 0 7 1 1 * UTC'],
    expired: [0, 'reason deadline'],
    'erased erased-queued': [0, 'erased yes$'],
    'erased-kept': [0, 'state finished erased yes requester tester$'],
    unknown: [4, 'no task ID in %'],
  },
  'task get ID --mailbox % --raw result': {
    [UNFINISHED]: [4, 'has no result, because it has not ended'],
    succeeded: [0, 'done$'],
    dead: [3, 'has failed: no stock'],
    expired: [3, 'has expired'],
    cancelled: [3, 'has been cancelled'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'no task ID in %'],
  },
  'task get ID --mailbox % --raw payload': {
    others: [0, 'in$'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'no task ID in %'],
  },
  'task get ID --mailbox % --step 1': {
    others: [4, 'has no step with the number 1'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'no task ID in %'],
  },
  'task why ID --mailbox %': {
    queued: [0, '% has no workers'],
    delayed: [0, 'its publisher has delayed it'],
    running: [0, 'has been running it'],
    asking: [0, 'it waits for the answer to its question'],
    sleeping: [0, 'it sleeps'],
    schedule: [0, 'it repeats'],
    succeeded: [0, 'a worker completed it'],
    'dead expired': [0, 'to try again: agenthub dead replay % ID'],
    cancelled: [0, 'it was cancelled'],
    [ALL_ERASED]: [0, 'it has ended, and was erased'],
    unknown: [4, 'no task ID in %'],
  },
  'task tree ID --mailbox %': {
    'queued delayed running succeeded expired cancelled': [0, '1 task: 1 %.'],
    'sleeping schedule': [0, '1 task: 1 delayed.'],
    asking: [0, '1 task: 1 suspended.'],
    dead: [0, '1 task: 1 failed.'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'no task ID in %'],
  },
  'task follow ID --mailbox %': {
    [UNFINISHED]: null,
    succeeded: [0, 'done The task has succeeded.'],
    dead: [3, 'has ended as failed: no stock'],
    'expired cancelled': [3, 'has ended as %'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'no task ID in %'],
  },
  'task result tester ID --mailbox % --wait 1ms': {
    others: [4, 'no result of task ID has arrived'],
    'succeeded expired cancelled': [0, 'ID of % %'],
    dead: [0, 'ID of dead failed'],
    [ALL_ERASED]: WAS_ERASED,
  },
  'task publish % in --id ID --requester tester --wait': {
    'queued delayed running asking sleeping unknown': null,
    schedule: [5, 'is a schedule'],
    succeeded: [0, 'done The id ID is already in use'],
    dead: [3, 'has failed: no stock'],
    expired: [3, 'has expired'],
    cancelled: [3, 'has been cancelled'],
    [ALL_ERASED]: WAS_ERASED,
  },
  'task publish % other --id ID --requester tester --wait': {
    others: [5, 'nothing was published'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: null,
  },
  'task answer ID yes --mailbox %': {
    asking: [0, 'event'],
    'queued delayed running': [5, 'does not wait for input: it is %'],
    sleeping: [5, 'it is delayed'],
    schedule: [5, 'it is a schedule'],
    others: [5, 'it has ended'],
    unknown: [4, 'no task ID in %'],
  },
  'task wake ID --mailbox %': {
    sleeping: [0, 'woken'],
    'queued delayed running asking schedule': [5, 'does not sleep'],
    others: [5, 'has ended'],
    unknown: [4, 'no task ID in %'],
  },
  'task cancel ID --mailbox %': {
    [UNFINISHED]: [0, 'outcome cancelled'],
    others: [5, 'has already ended'],
    unknown: [4, 'no task ID in %'],
  },
  'task rerun ID --mailbox %': {
    'succeeded dead expired cancelled': [0, 'mailbox %'],
    others: [5, 'it has not ended'],
    schedule: [5, 'it is a schedule'],
    [ALL_ERASED]: [5, 'it was erased'],
    unknown: [4, 'no task ID in %'],
  },
  'task purge % ID': {
    'queued delayed asking sleeping schedule': [0, 'purged 1'],
    others: [4, 'not among the waiting tasks of %: ID'],
  },
  'dead show % ID': { 'dead expired': [0, 'state dead'], others: [4, 'no dead letter ID of %'] },
  'dead replay % ID': {
    'dead expired': [0, 'replayed 1'],
    others: [4, 'not among the dead letters of %: ID'],
  },
  'dead replay % ID --from a --confirm': {
    'dead expired': [5, 'it has no recorded steps'],
    others: [5, 'there is no such dead letter'],
  },
  'dead purge % ID': { 'dead expired': [0, 'purged 1'], others: [4, 'not among the dead letters of %: ID'] },
  'schedule run ID --mailbox %': {
    schedule: [0, 'id ID@'],
    others: [5, 'is not a schedule'],
    unknown: [4, 'no task ID in %'],
  },
  'schedule history ID --mailbox %': {
    schedule: [0, 'No tasks.'],
    others: [5, 'is not a schedule'],
    [ALL_ERASED]: WAS_ERASED,
    unknown: [4, 'there is no schedule ID in %'],
  },
};

const shared = sharedBroker();
const address = (): string => `127.0.0.1:${shared.broker.embedded.grpcPort}`;
/** Each command has tasks of its own. */
const ids = Object.keys(COMMANDS).map((_, index) => `t${index}`);
let hub: Hub;

async function cli(line: string): Promise<Outcome> {
  const { code, stdout, stderr } = await new TestTerminal().run('--broker', address(), ...line.split(' '));
  return [code, `${stdout} ${stderr}`.replaceAll(/\s+/g, ' ').trim() + '$'];
}

async function prepare(mailbox: string, { task, handler, state }: Setup): Promise<void> {
  if (handler) await hub.work(mailbox, (_task, context) => handler(context), { concurrency: ids.length });
  const retain = !task?.repeat;
  await hub.publishBatch(
    ids.map((id) => ({ to: mailbox, id, payload: 'in', requester: 'tester', retain, ...task })),
  );
  const hasState = async (id: string): Promise<boolean> =>
    (await hub.getTask({ mailbox, id }))?.state === state;
  for (const id of ids) await until(() => hasState(id));
  if (mailbox === 'cancelled') await Promise.all(ids.map((id) => hub.cancel({ mailbox, id })));
}

beforeAll(async () => {
  hub = await connect({ address: address(), logger: false });
  await Promise.all(Object.entries(STATES).map(([mailbox, setup]) => prepare(mailbox, setup)));
  await hub.erase({ header: { name: 'user', value: 'ann' } });
  await hub.call(Admin.method.purgeMailbox, { mailbox: 'reply:tester' });
}, 60_000);

afterAll(() => hub.close({ graceMs: 0 }));

test.each(Object.keys(COMMANDS).map((line, index) => [line, ids[index]!]))('%s', async (line, id) => {
  const outcomes = new Map(
    Object.entries(COMMANDS[line]!).flatMap(([states, outcome]) =>
      states.split(' ').map((state) => [state, outcome]),
    ),
  );
  const [actual, expected]: Record<string, unknown>[] = [{}, {}];
  await Promise.all(
    [...Object.keys(STATES), 'unknown'].map(async (state) => {
      const outcome = outcomes.get(outcomes.has(state) ? state : 'others');
      if (outcome === null) return;
      const filled = (text: string): string => text.replaceAll('ID', id).replaceAll('%', state);
      expected![state] = [outcome![0], expect.stringContaining(filled(outcome![1]))];
      actual![state] = await cli(filled(line));
    }),
  );
  expect(actual).toEqual(expected);
});

describe('beyond one task', () => {
  test.each(['task cancel --fairness-key acme --mailbox', 'cost'])(
    '%s names a mistyped mailbox',
    async (line) => {
      await hub.publish({ to: 'type:invoices' });
      for (const mailbox of ['type:invoice', 'invoices'])
        expect(await cli(`${line} ${mailbox}`)).toEqual([
          0,
          expect.stringContaining('did you mean type:invoices?'),
        ]);
      expect(await cli(`${line} type:invoices`)).toEqual([0, expect.not.stringContaining('has no tasks')]);
    },
  );

  test('task get tells a discarded result from the one that counts', async () => {
    let runs = 0;
    await hub.work('quote', async (_task, { step }) => {
      if ((await step('price', () => ++runs)) === 1) throw new PermanentError('wrong price');
    });
    await Array.fromAsync(hub.stream({ to: 'quote', id: 'q' }));
    await cli('dead replay quote q --from price --confirm');
    await until(async () => (await hub.getTask({ mailbox: 'quote', id: 'q' }))?.state === 'succeeded');
    expect((await cli('task get q --mailbox quote'))[1]).toMatch(/price discarded.*price succeeded/);
  });

  test('no command shows 0 attempts for a task whose result is kept', async () => {
    await hub.work('kept', () => 'done');
    await hub.request({ to: 'kept', id: 'k', keepResult: true });
    expect((await cli('task get k --mailbox kept'))[1]).toContain('attempts 1');
    expect(await cli('task why k --mailbox kept')).toEqual([0, expect.not.stringContaining('attempts')]);
    expect((await cli('task list kept --state succeeded'))[1]).toMatch(/ medium \? /);
  });

  test('task publish --wait says so if the result of the earlier task is gone', async () => {
    await hub.work('large', () => 'x'.repeat(20_000));
    await hub.request({ to: 'large', id: 'l', payload: 'in' });
    expect(await cli('task publish large in --id l --wait')).toEqual([
      4,
      expect.stringContaining('task l has already ended (succeeded), and its result is not kept'),
    ]);
  });
});
