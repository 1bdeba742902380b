import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { explainTask, waitView } from '../../../../../src/cli/commands/task/why.ts';
import { replayAdvice } from '../../../../../src/cli/output/replay-advice.ts';
import { TaskInfo } from '../../../../../src/client/queries/task-query.ts';
import { waitDocument } from '../../../../../src/frontend/http/documents/wait.ts';
import {
  TaskViewSchema,
  TaskWaitSchema,
  WaitCause,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';

test.each([
  [99_999, '99,999'],
  [100_000, '100,000 or more'],
])('%p tasks ahead are shown as %s, because the broker caps the count', (ahead, expected) => {
  const info = new TaskInfo(create(TaskViewSchema, { mailbox: 'planner' }));
  const wait = create(TaskWaitSchema, { cause: WaitCause.TURN, mailbox: 'planner', ahead });
  expect(explainTask(info, wait, 0)).toContain(`tasks ahead of it: ${expected}`);
});

test('a task that is due after its deadline is said to expire', () => {
  const info = new TaskInfo(create(TaskViewSchema, { mailbox: 'planner', attempts: 1, deadlineMs: 5000n }));
  const explain = (untilMs: bigint) =>
    explainTask(info, create(TaskWaitSchema, { cause: WaitCause.BACKOFF, untilMs }), 0);
  expect(explain(4000n)).toContain('the next one starts in 4s');
  expect(explain(6000n)).toContain('it will expire');
});

test.each([
  [undefined, 'planner is throttled'],
  ['acme', 'the fairness key "acme" in planner is throttled'],
  ['', 'the empty fairness key in planner is throttled'],
])('a throttled task names the key %p that is at its limit', (throttledKey, text) => {
  const info = new TaskInfo(create(TaskViewSchema, { mailbox: 'planner' }));
  const wait = create(TaskWaitSchema, { cause: WaitCause.THROTTLE, throttledKey });
  expect(explainTask(info, wait, 0).split(':')[0]).toBe(text);
});

const ROOT = { rootMailbox: 'type:plan', rootId: 'trip' };

test.each([
  ['a task', 'a', {}, /^to try again: agenthub dead replay type:ocr a$/],
  ['an id like an option', '--all', {}, /agenthub dead replay -- type:ocr --all$/],
  ['an id with shell syntax', 'a; b', {}, /agenthub dead replay type:ocr 'a; b'$/],
  ['a detached sub-task', 'a', { parent: { ...ROOT, detached: true } }, /^to try again/],
  [
    'a sub-task',
    'a',
    { noReplay: true, parent: ROOT },
    /^to try again, without its parent: agenthub dead replay type:ocr a$/,
  ],
  ['an A2A task', 'a', { noReplay: true }, /^a task with no_replay is never replayed/],
  ['a damaged task', 'a', undefined, /^a replay would fail again/],
])('the advice for the dead letter of %s', (_, id, fields, advice) => {
  const task = fields && create(TaskSchema, fields);
  expect(replayAdvice({ mailbox: 'dead:type:ocr~2', id }, task)).toMatch(advice);
});

test.each([
  [WaitCause.OLD_WORKERS, 'too old for its journal'],
  [WaitCause.STEP_COST, 'waits until a cost limit of planner has room'],
  [WaitCause.BACKOFF, 'attempt 7 has failed'],
])('the cause %p of a task with steps is explained with %p', (cause, text) => {
  const view = create(TaskViewSchema, { mailbox: 'planner', hasSteps: true, attempts: 7, maxAttempts: 3 });
  expect(explainTask(new TaskInfo(view), create(TaskWaitSchema, { cause }), 0)).toContain(text);
});

const FAILED = 'the free ones (1) have failed or have not completed a task yet';
const SET_ASIDE = 'the free ones (1) are set aside';

test.each([
  [{}, {}, `it has one attempt left, and ${FAILED}; it is next`],
  [{}, { setAside: ['w'] }, `${SET_ASIDE}; it is next`],
  [
    {},
    { avoidedUntilMs: 42_000n },
    `it has one attempt left, and ${FAILED}; it is next. A free worker may get it in 42s. That time can restart if another task starts first`,
  ],
  [
    {},
    { awaitsTrial: true },
    `${SET_ASIDE}; it is next. It has failed on them and has one attempt left, so the wait has no time limit. The wait ends when one of them completes any new task, or restarts`,
  ],
  // Only one of the two free workers is set aside.
  [
    {},
    { setAside: ['w'], avoided: 2 },
    `it has one attempt left, and ${FAILED.replace('1', '2')}; it is next`,
  ],
  // The caller may not see who is set aside.
  [{ attempts: 0 }, {}, `${FAILED}; it is next`],
  [{ hasSteps: true, attempts: 0 }, {}, `its next try may be its last, and ${FAILED}; it is next`],
])('a wait for a better worker has its reason and its bound (%#)', (view, fields, text) => {
  const info = new TaskInfo(
    create(TaskViewSchema, { mailbox: 'planner', attempts: 2, maxAttempts: 3, ...view }),
  );
  const wait = create(TaskWaitSchema, { cause: WaitCause.CREDIT, avoided: 1, ...fields });
  expect(explainTask(info, wait, 0)).toBe(`it waits for a busy worker, because ${text}`);
});

test.each([
  [{}, {}],
  [{ avoidedUntilMs: 42_000n }, { avoidedUntil: '1970-01-01T00:00:42.000Z' }],
  [{ awaitsTrial: true }, { awaitsTrial: true }],
])('the JSON of the command and of the HTTP API has the bound of such a wait (%#)', (fields, expected) => {
  const wait = create(TaskWaitSchema, { cause: WaitCause.CREDIT, avoided: 1, ...fields });
  for (const { avoidedUntil, awaitsTrial } of [waitView(wait), waitDocument(wait)])
    expect({ avoidedUntil, awaitsTrial }).toEqual(expected);
});
