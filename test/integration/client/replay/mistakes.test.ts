/** Each call of a handler's context, with each way to misuse it, in a worker's own process. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, TaskFailedError } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import { TestBroker } from '../../../support/brokers/broker.ts';
import { until } from '../../../support/inbox.ts';

const WORKER = fileURLToPath(new URL('../../../support/clients/mistaken-worker.ts', import.meta.url));
const MAILBOX = 'type:mistaken';

/** What the SDK says about a call. */
const TEXTS = {
  never: (call: string) => new RegExp(`^${call}\\(.*\\) was never awaited, .*; await the call`),
  failed: (call: string) => new RegExp(`^${call}\\(.*\\) has ended with an error .*; await the call`),
  late: (call: string) => new RegExp(`^${call}\\(.*\\) was called after .*; await the code`),
  cut: (call: string) => new RegExp(`^${call}\\(.*\\) was cut off, .*; await the call`),
  unsent: () => /^a progress report is not sent/,
};

/** With `-`, the SDK says nothing, because the call has its effect, or needs none. */
type Report = keyof typeof TEXTS | '-';

const MISUSES = [
  'not awaited',
  'in forEach',
  'awaited late',
  'failing in a function',
  'failing in a listener',
  'after the return',
  'in another task',
] as const;

/** A column for each misuse. A wait in `forEach` can't be told from the loser of a race. */
const TABLE: Record<string, string> = {
  step: '-          late        - failed failed late late',
  ask: 'never       -           - failed never  late late',
  receive: 'never   -           - failed never  late late',
  sleep: 'never     -           - failed never  late late',
  takeInputs: 'never -          - failed never  late late',
  request: 'never   cut         - failed never  late late',
  publish: '-       late        - failed failed late late',
  cleanup: '-       late        - failed failed late late',
  emit: '-          -           - failed failed late late',
  save: '-          late        - failed failed late late',
  suspend: '-       -           - failed failed late late',
  progress: '-      -      unsent unsent unsent -    -',
  extend: '-        -           - -      -      -    -',
  reportCost: '-    -           - failed failed -    -',
};

describe('a misused call', () => {
  const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms' } });
  const log: { readonly task?: string; readonly message: string }[] = [];
  let hub: Hub;
  let worker: ChildProcessWithoutNullStreams;
  let exited: Promise<[string, unknown[]]>;

  beforeAll(async () => {
    await broker.start();
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    hub = await connect({ address, env: {}, logger: false });
    worker = spawn(process.execPath, [WORKER, address]);
    exited = Promise.all([text(worker.stderr), once(worker, 'exit')]);
    createInterface(worker.stdout).on('line', (line) => log.push(JSON.parse(line) as (typeof log)[0]));
  });
  afterAll(async () => {
    worker.kill('SIGKILL');
    await hub.close();
    await broker.remove();
  });

  /** Runs a task to its end, and then whatever the worker does after it. `reports` has its error and the logged lines. */
  async function run(id: string): Promise<{ reports: string[]; hasFailed: boolean; refusal: string }> {
    const errors: string[] = [];
    const lines = () => log.filter((line) => line.task === id).map(({ message }) => message);
    const onQuestion = (question: { content: { text(): string } }) => question.content.text();
    const answers = !/^(ask|receive):/.test(id);
    const died = exited.then(([errors]) => Promise.reject(new Error(`the worker has ended: ${errors}`)));
    // After a suspension, the call has a record, so its mistake holds the task.
    const held = until(async () => {
      const hold = (await hub.getTask({ mailbox: MAILBOX, id }))?.hold;
      if (hold && errors.push(hold.reason)) await hub.cancel({ mailbox: MAILBOX, id });
      return hold !== undefined || lines().includes('end');
    });
    const refusal = await Promise.race([
      died,
      hub
        .request({ to: MAILBOX, id, retain: true }, answers ? { onQuestion } : {})
        .catch(
          ({ result }: TaskFailedError) =>
            result.outcome === 'failed' && errors.push(result.error.replace('HubError: ', '')),
        )
        .then(() => hub.request({ to: 'type:afterwards', payload: id })),
    ]);
    await Promise.all([held, until(() => lines().includes('end'))]);
    const logged = lines().filter(
      (line) => !/^(end|a task failed\b.*|replay warning: .*|a step failed, .*)$/.test(line),
    );
    return {
      reports: [...new Set([...logged, ...errors])],
      hasFailed: errors.length > 0,
      refusal: refusal.text(),
    };
  }

  const matching = (call: string, reports: string) =>
    (reports.split(',') as Report[]).flatMap((report) =>
      report === '-' ? [] : expect.stringMatching(TEXTS[report](call)),
    );

  test('the table has a row for each call of the context', async () => {
    expect((await hub.request({ to: 'type:calls' })).json<string[]>().sort()).toEqual(
      Object.keys(TABLE).sort(),
    );
  });

  const cells = Object.entries(TABLE).flatMap(([call, row]) =>
    row.split(/ +/).map((reports, column) => [call, MISUSES[column]!, reports] as const),
  );

  test.each(cells)('%s, %s: %s', async (call, misuse, reports) => {
    const id = `${call}: ${misuse}`;
    const { reports: logged, hasFailed, refusal } = await run(id);
    if (misuse === 'in another task') {
      const named = `^${call}\\(\\) was called after the handler had ended \\(task "${id}" in "${MAILBOX}"\\); await`;
      expect(refusal).toMatch(new RegExp(reports === '-' ? '^$' : named));
      expect(logged).toEqual([]);
    } else expect(logged).toEqual(matching(call, reports));
    const isOnlyLogged = misuse === 'after the return' || call === 'progress' || id === 'save: in forEach';
    expect(hasFailed).toBe(!isOnlyLogged && logged.length > 0);
  });

  test.each([
    'two requests in turn',
    'two steps in turn, around a suspension',
    'a failure that ends the first attempt',
    'a request beside an error',
    'a race of requests',
    'a race of functions',
    'Promise.all with caught failures',
    'catching a late emit and save',
    'a caught failure before an open request',
    'a caught failure before another failure',
    'a cancelled request with a callback',
    'a call that the loser of a race has started early',
    'a published child',
    'a detached child',
    'a child that has ended',
    'a child that is requested afterwards',
    'a race with waits',
    'a cancelled question',
    'a race with a retry delay',
    'a wrapped suspension',
  ])('%s is no mistake', async (program) => {
    expect(await run(program)).toEqual({ reports: [], hasFailed: false, refusal: '' });
  });

  test.each([
    ['a last step that fails', 'step', 'failed'],
    ['a question in a step before a suspension', 'ask', 'never'],
    ['Promise.any without await', 'step', 'failed'],
    ['an agent that fails', 'step', 'failed'],
    ['a request after a caught failure', 'request', 'never'],
    ['a wrapped failure', 'step', 'failed'],
    ['a step in its retry delay', 'step', 'cut'],
    ['a function with a step in its retry delay', 'step', 'cut'],
    ['an inner step in its retry delay', 'step', 'cut'],
  ])('%s fails the task', async (program, call, report) => {
    expect(await run(program)).toMatchObject({ reports: matching(call, report), hasFailed: true });
  });

  test('all failures are logged', async () => {
    expect((await run('ten steps that fail')).reports).toHaveLength(10);
  });

  test('an agent that starts after the return is logged', async () => {
    expect((await run('an agent that starts late')).reports).toEqual(matching('step', 'late'));
  });

  test('the error of a request of the hub that is awaited later is only logged', async () => {
    expect(await run('a request of the hub')).toEqual({
      reports: matching('hub.request', 'failed'),
      hasFailed: false,
      refusal: '',
    });
  });

  test('outside a handler, that error ends the process', async () => {
    const other = spawn(process.execPath, [WORKER, `127.0.0.1:${broker.embedded.grpcPort}`, 'outside']);
    const ending = await Promise.all([text(other.stderr), once(other, 'exit')]);
    expect(ending).toEqual([expect.stringContaining('refused'), [1, null]]);
  });

  test("the program's own unhandled error still ends the process", async () => {
    await hub.publish({ to: MAILBOX, id: 'an error of the program' });
    expect(await exited).toEqual([expect.stringContaining('a bug of the program'), [1, null]]);
  });
});
