/** The smallest programs that have shown a fault, so that every SDK runs them whatever the seeds are. */
import type { Case } from './cases.ts';
import { COLD_CACHE_MS } from './generator.ts';
import type { Block, Instruction, Join } from './program.ts';
import { plainStep } from './program.ts';

const ASK: Instruction = { do: 'ask', timeoutMs: 0, label: 'ask' };
const OUTAGE: Instruction = { do: 'outage', label: 'outage' };
const PAY = plainStep('pay');
const BUSY = plainStep('pay', { isBusy: true });
const EMIT: Instruction = { do: 'emit', varies: false, label: 'emit' };
const SLEEP: Instruction = { do: 'sleep', ms: 200, label: 'sleep' };
const LONG_SLEEP: Instruction = { ...SLEEP, ms: 2000 };
const LATER_SLEEP: Instruction = { ...SLEEP, label: 'later' };

const all = (...branches: Block[]): Join => ({ do: 'all', cancels: false, branches });
/** The delays of the first runs. */
const pause = (...delaysMs: number[]): Instruction => ({
  do: 'pause',
  delaysMs: [0, ...delaysMs, 0, 0, 0, 0, 0],
});
const request = (fails: boolean): Instruction => ({ do: 'request', fails, label: 'request' });
const locked: Instruction = { do: 'locked', body: [plainStep('send'), SLEEP] };

/** Locks, pays, and unlocks. The steps share their name. */
const guarded = (reaction: 'catch' | 'finally'): Block => [
  plainStep('lock', { name: 'pay' }),
  { do: 'try', body: [BUSY], catch: [], finally: [], [reaction]: [plainStep('unlock', { name: 'pay' })] },
];
const settled = (...branches: Block[]): Join => ({ ...all(...branches), do: 'allSettled' });
const race = (...branches: Block[]): Join => ({ do: 'race', cancels: true, branches });
/** Its output makes the next try run in another delivery. */
const retried = (...body: Block): Instruction =>
  plainStep('book', { failures: 1, maxAttempts: 2, ignoresTry: true, body: [EMIT, ...body] });

/** Both branches fail once, and the second one has finished an inner step with this name by then. */
const besideError = (name: string): Join =>
  all(
    [plainStep('check', { rethrows: true, body: [OUTAGE] })],
    [plainStep('book', { rethrows: true, body: [plainStep('pay', { name, delaysMs: [200] }), OUTAGE] })],
  );

const unchanged = (...body: Block): Case => ({
  program: { hasKeys: true, body: [...body, plainStep('end')] },
  points: [],
});
const deployed = (before: Block, after: Block): Case => ({
  ...unchanged(...before),
  edited: unchanged(...after).program,
  codes: '01',
});

/** Each of these handlers must succeed without a hold. */
export const RIGHT_HANDLERS: Record<string, Case> = {
  'a cold cache beside a question': unchanged(
    all([pause(COLD_CACHE_MS), PAY], [pause(0, 100, 100, 100), ASK]),
  ),
  'a slow step beside a question': unchanged(
    all([plainStep('work', { body: [pause(COLD_CACHE_MS)] }), PAY], [pause(0, 100, 100, 100), ASK]),
  ),
  'RetryLater beside a question': unchanged({
    do: 'early',
    branches: [[BUSY], [ASK]],
  }),
  'RetryLater before a finally': unchanged(...guarded('finally')),
  'RetryLater before a catch': unchanged(...guarded('catch')),
  'RetryLater before a finally inside a step': unchanged(plainStep('book', { body: guarded('finally') })),
  'RetryLater before a finally in a fan-out': unchanged(settled(guarded('finally'), [ASK], [request(false)])),
  'RetryLater that is ignored before the return': {
    program: { hasKeys: true, body: [{ do: 'try', body: [BUSY], catch: [], finally: [] }] },
    points: [],
  },
  'output and RetryLater beside a question': unchanged(
    settled([plainStep('pay', { isBusy: true, body: [EMIT] })], [ASK]),
  ),
  'RetryLater beside a question inside a step': unchanged(
    plainStep('book', { body: [settled([plainStep('pay', { isBusy: true, body: [EMIT] })], [ASK])] }),
  ),
  'a second try that repeats the calls of the first': unchanged(retried(PAY, request(false))),
  'a semaphore that admits another item first': unchanged({
    ...all([pause(0, 30, 30), locked], [pause(30), locked]),
    do: 'allSettled',
    permits: 1,
  }),
  'a loop that sleeps between the remaining items': unchanged({
    do: 'remaining',
    times: 3,
    body: [plainStep('send'), SLEEP],
  }),
  'a loop over the remaining sub-tasks before one without a key, and no journal': {
    program: {
      hasKeys: true,
      body: [
        { do: 'remaining', times: 3, body: [{ do: 'request', fails: false, hasKey: true }] },
        request(false),
      ],
    },
    points: [3],
  },
  'a loop over the remaining sub-tasks before a new one that overtakes a recorded one': {
    ...unchanged(
      plainStep('first'),
      { do: 'remaining', times: 3, body: [{ do: 'request', fails: false, hasKey: true }] },
      all([PAY, request(false), OUTAGE], [pause(COLD_CACHE_MS, 20), request(false)], [plainStep('mail')]),
    ),
  },
  'a loop over the remaining items before an error': unchanged(
    { do: 'remaining', times: 3, body: [plainStep('send')] },
    OUTAGE,
  ),
  'output after a loop over the remaining items and a long retry delay': unchanged(
    { do: 'remaining', times: 3, body: [plainStep('send')] },
    plainStep('retried', { failures: 1, maxAttempts: 2, backoffMs: 11_000 }),
    EMIT,
  ),
  'output after a loop over the remaining items and a sleep that ends before the suspension': unchanged(
    { do: 'remaining', times: 3, body: [plainStep('send')] },
    { ...SLEEP, ms: 2 },
    EMIT,
  ),
  'a loser of a race whose inner step has failed after its output': unchanged(
    race(
      [plainStep('winner', { delaysMs: [200] })],
      [plainStep('loser', { body: [plainStep('inner', { failures: 1, maxAttempts: 1, body: [EMIT] })] })],
    ),
  ),
  'a loop over the remaining items beside a later question': unchanged(
    all(
      [request(false), ASK],
      [
        {
          do: 'remaining',
          times: 3,
          body: [plainStep('send'), SLEEP],
        },
      ],
    ),
  ),
  'a new inner step beside a failed try with output': {
    ...unchanged(
      all(
        [
          plainStep('stream', {
            failures: 2,
            maxAttempts: 3,
            delaysMs: [0, 100, 0, 0, 0],
            body: [{ do: 'emit', varies: true }],
          }),
        ],
        [
          plainStep('outer', {
            delaysMs: [0, 0, 100, 0, 0],
            body: [
              all([pause(0, 20), plainStep('quick')], [plainStep('slow', { delaysMs: [0, 300, 0, 0, 0] })]),
            ],
          }),
        ],
      ),
    ),
    points: [4],
  },
  'a question that is awaited after a step': unchanged({ do: 'early', branches: [[ASK], [PAY]] }),
  'a step that fails before it is awaited': unchanged({
    do: 'early',
    branches: [[plainStep('pay', { failures: 1 })], [ASK]],
  }),
  'a sub-task that is published last': {
    program: { hasKeys: true, body: [{ do: 'publish', fails: false }] },
    points: [],
  },
};

/** The body runs before an SDK can see that it leaves out the question, so the task fails. */
export const STEP_STOPS_ASKING = deployed([plainStep('pay', { body: [ASK] })], [PAY]);

/** The sleep of the new code gets the recorded cancellation. The task must be held, as for {@link HELD_CHANGES}. */
export const STOPS_CANCELLING = deployed(
  [race([PAY], [LONG_SLEEP]), ASK],
  [race([PAY, plainStep('check')], [LONG_SLEEP]), ASK],
);

/** The new code must hold each of these tasks, and the old code must then finish it. */
export const HELD_CHANGES = {
  'a step is renamed after an error': deployed(
    [PAY, OUTAGE],
    [plainStep('pay', { name: 'renamed' }), OUTAGE],
  ),
  'a step is renamed after a crash': {
    ...deployed([PAY], [plainStep('pay', { name: 'renamed' })]),
    points: [2],
  },
  'a step is added before a finished one': deployed([PAY, OUTAGE], [plainStep('check'), PAY, OUTAGE]),
  'an inner step is renamed between two tries': deployed(
    [retried(PAY)],
    [retried(plainStep('pay', { name: 'renamed' }))],
  ),
  'an inner step is renamed that has ended after the error of another branch': deployed(
    [besideError('pay')],
    [besideError('renamed')],
  ),
  'a sub-task has another payload after an error': deployed(
    [PAY, request(false), OUTAGE],
    [PAY, request(true), OUTAGE],
  ),
  'a sub-task has another payload, and the task has no journal': {
    ...deployed([{ do: 'publish', fails: false }], [{ do: 'publish', fails: true }]),
    points: [1],
  },
  'a sub-task loses its key, and the task has no journal': {
    ...deployed([{ do: 'request', fails: false, hasKey: true }], [{ do: 'request', fails: false }]),
    points: [1],
  },
  'the handler returns before its answered question': {
    ...deployed([plainStep('draft'), ASK, PAY], []),
    edited: { hasKeys: true, body: [plainStep('draft')] },
  },
  'a step between two sleeps is replaced': {
    ...deployed([SLEEP, PAY, LATER_SLEEP, OUTAGE], [SLEEP, plainStep('other'), LATER_SLEEP, OUTAGE]),
    codes: '001',
  },
  // The first branch later makes its calls in the opposite order, as behind a semaphore.
  'a race has another winner, and all steps have keys': deployed(
    [all([plainStep('a'), plainStep('b')], [plainStep('c', { delaysMs: [200] })]), plainStep('ann'), OUTAGE],
    [all([plainStep('b'), plainStep('a')], [plainStep('c', { delaysMs: [200] })]), plainStep('bob'), OUTAGE],
  ),
} satisfies Record<string, Case>;
