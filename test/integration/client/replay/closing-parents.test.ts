/** A client that closes while its handlers wait for sub-tasks. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { Handler, Hub, TaskContext } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import { Session } from '../../../../src/client/session/session.ts';
import { silent } from '../../../../src/std/logger.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestBroker } from '../../../support/brokers/broker.ts';
import { until } from '../../../support/inbox.ts';
import { HOUR } from './fixture.ts';

describe('a closing client', () => {
  const broker = new TestBroker({});
  let count = 0;
  let [parent, child] = ['', ''];
  let closing: Hub;
  let other: Hub;
  let warnings: string[];

  beforeAll(() => broker.start());
  afterAll(() => broker.remove());
  beforeEach(async () => {
    [parent, child, warnings] = [`type:parent-${++count}`, `type:child-${count}`, []];
    const options = { address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {} };
    const logger = { ...silent, warn: (_fields: object, message: string) => void warnings.push(message) };
    closing = await connect({ ...options, logger });
    other = await connect({ ...options, logger: false });
  });
  afterEach(async () => {
    jest.restoreAllMocks();
    await Promise.all([closing.close({ graceMs: 0 }), other.close({ graceMs: 0 })]);
  });

  /** Starts the parent on the closing client. Its handler begins when that client has stopped taking tasks. */
  async function closeDuring(body: (context: TaskContext) => unknown, graceMs = HOUR) {
    const started = Promise.withResolvers<void>();
    const detached = Promise.withResolvers<void>();
    const handler: Handler = async (_task, context) => {
      started.resolve();
      await detached.promise;
      return body(context);
    };
    await closing.work(parent, handler);
    const result = other.request({ to: parent, maxAttempts: 1 });
    await started.promise;
    const closed = closing.close({ graceMs });
    detached.resolve();
    return { closed, result, handler };
  }

  /** Resolves when the closing client has asked twice why a sub-task waits, so that it has acted on the first answer. */
  async function twoChecks(): Promise<void> {
    const call = jest.spyOn(Session.prototype, 'call');
    const isCheck = ([method, request]: unknown[]) =>
      method === Broker.method.getTask && (request as { explain: boolean }).explain;
    await until(() => call.mock.calls.filter(isCheck).length >= 4);
  }

  const page = async ({ request }: TaskContext, payload = 'a') =>
    (await request({ to: child, payload })).text();
  const echo: Handler = (task) => task.text();

  test.each<[string, (context: TaskContext) => unknown]>([
    ['without steps', async (context) => (await Promise.all([page(context), page(context, 'b')]))[0]],
    ['after a step', async (context) => page(context, await context.step('plan', () => 'a'))],
    [
      'in an inner step',
      (context) => context.step('outer', () => context.step('inner', () => page(context))),
    ],
  ])('a parent that waits for its own client %s is requeued without using an attempt', async (_, body) => {
    await closing.work(child, echo);
    const { closed, result, handler } = await closeDuring(body);
    await closed;
    expect(warnings).toEqual([]);
    await other.work(child, echo);
    await other.work(parent, handler);
    expect((await result).text()).toBe('a');
  });

  test('so is a parent whose sub-task waits for its client', async () => {
    await closing.work(child, echo);
    await other.work(`${parent}-middle`, (_task, context) => page(context));
    const { closed, result, handler } = await closeDuring(({ request }) =>
      request({ to: `${parent}-middle` }),
    );
    await closed;
    await other.work(child, echo);
    await other.work(parent, handler);
    expect((await result).text()).toBe('a');
  });

  test.each<[string, (context: TaskContext, slow: () => Promise<void>) => Promise<string>]>([
    [
      'a running step',
      async (context, slow) => (await Promise.all([page(context), context.step('slow', slow)]))[0],
    ],
    [
      'work before the await of the request',
      async (context, slow) => {
        const pending = context.request({ to: child, payload: 'a' });
        await slow();
        return (await pending).text();
      },
    ],
  ])('%s ends first', async (_, body) => {
    const release = Promise.withResolvers<void>();
    const aborted: boolean[] = [];
    const slow = (signal: AbortSignal) => release.promise.then(() => void aborted.push(signal.aborted));
    await closing.work(child, echo);
    // The checks of a second parent show that the first one has been checked too.
    await closing.work(`${parent}-beside`, (_task, { request }) => request({ to: `${child}-beside` }));
    const beside = await other.publish({ to: `${parent}-beside` });
    await until(async () => (await other.getTask(beside))?.state === 'running');
    const { closed, result, handler } = await closeDuring((context) =>
      body(context, () => slow(context.signal)),
    );
    await twoChecks();
    await other.cancel(beside);
    release.resolve();
    await closed;
    await other.work(child, echo);
    await other.work(parent, handler);
    expect((await result).text()).toBe('a');
    expect(aborted[0]).toBe(false);
  });

  test('a parent finishes if another worker serves its sub-tasks', async () => {
    const release = Promise.withResolvers<string>();
    await closing.work(child, echo);
    await other.work(child, () => release.promise, { concurrency: 1 });
    const { closed, result } = await closeDuring((context) =>
      Promise.all([page(context), page(context, 'b')]),
    );
    await twoChecks();
    release.resolve('done');
    await closed;
    expect((await result).json()).toEqual(['done', 'done']);
  });

  test('a parent waits for a mailbox that its client has not served', async () => {
    const { closed, result } = await closeDuring(page);
    await twoChecks();
    await other.work(child, echo);
    await closed;
    expect((await result).text()).toBe('a');
  });

  test('the warning about a parent does not advise a longer grace period', async () => {
    await closing.work(parent, (_task, context) => page(context));
    await other.publish({ to: parent });
    await until(async () => (await Array.fromAsync(other.listTasks({ mailbox: child }))).length > 0);
    await closing.close({ graceMs: 200 });
    expect(warnings[0]).toContain('tasks that wait for sub-tasks are aborted and requeued');
  });
});
