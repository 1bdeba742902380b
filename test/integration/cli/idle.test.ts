import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { TestA2aServer } from '../../support/a2a/server.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Proxy } from '../../support/network/proxy.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const IDLE = ['--exit-when-idle', '1s', '--grace', '0'];

const { start } = brokers();

describe('work --exit-when-idle', () => {
  let broker: TestBroker;
  let proxy: Proxy;
  let hub: Hub;
  let server: TestA2aServer;
  let terminal: TestTerminal;

  beforeEach(async () => {
    broker = await start();
    proxy = await startProxy(broker.embedded.grpcPort);
    hub = await connect({ address: address() });
    server = await new TestA2aServer((turn) => {
      turn.begin();
      turn.status('COMPLETED');
    }).start();
    const keyboard = Object.assign(new PassThrough(), { isTTY: true });
    terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' }, keyboard);
  });

  afterEach(() => Promise.all([hub.close(), proxy.close(), server.stop()]));

  const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
  const work = (...flags: string[]) =>
    terminal.run('work', 'jobs', '--broker', proxy.address, ...IDLE, ...flags);
  const printed = (text: string) => until(() => (terminal.stdout.text + terminal.stderr.text).includes(text));
  const lookUp = (id: string) => hub.getTask({ mailbox: 'jobs', id });
  const openGate = () => writeFileSync(join(broker.dir, 'gate'), '');
  /** Resolves when another worker, which starts now, has exited for idleness. */
  const outlastIdleTime = () =>
    new TestTerminal().run('work', 'empty', '--exec', 'cat', '--broker', address(), ...IDLE);

  /** Starts a worker whose first task runs until the gate opens. */
  async function busyWorker() {
    await hub.publish({ to: 'jobs', id: 'first' });
    const command = `echo started $TASK_ID >&2; until [ -e ${broker.dir}/gate ]; do sleep 0.02; done`;
    const ended = work('--exec', command, '--concurrency', '2');
    await printed('started first');
    return { ended };
  }

  test.each([
    ['--exec', () => ['--exec', 'cat']],
    ['--a2a', () => ['--a2a', server.url]],
    ['interactive', () => []],
  ])('an %s worker that never gets a task exits with 0', async (_, flags) => {
    expect(await work(...flags())).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/No task for 1(\.0+)? ?s; exiting\.\n0 tasks/),
    });
  });

  test('a worker does not exit while a task runs', async () => {
    const { ended } = await busyWorker();
    await outlastIdleTime();
    openGate();
    expect(await ended).toMatchObject({ code: 0, stdout: expect.stringMatching(/^first .*done/) });
  });

  test('a worker without a connection is not idle', async () => {
    const { ended } = await busyWorker();
    proxy.shut(true);
    await printed('reconnecting');
    openGate();
    await printed('done in');
    await outlastIdleTime();
    await hub.publish({ to: 'jobs', id: 'second' });
    proxy.shut(false);
    expect(await ended).toMatchObject({ code: 0, stdout: expect.stringMatching(/^second .*done/m) });
  });

  test('a worker whose A2A server has not started is not idle', async () => {
    await server.stop();
    await hub.publish({ to: 'jobs', id: 'first', payload: 'hello' });
    const ended = work('--a2a', server.url);
    await printed('taking no tasks');
    await outlastIdleTime();
    await server.start();
    expect(await ended).toMatchObject({ code: 0, stdout: expect.stringMatching(/^first .*done/) });
  });

  test('a task that is delivered while the worker exits is requeued without using an attempt', async () => {
    const { ended } = await busyWorker();
    proxy.stall(true);
    await hub.publish({ to: 'jobs', id: 'late', maxAttempts: 1 });
    await until(async () => (await lookUp('late'))?.state === 'running');
    openGate();
    await printed('exiting');
    proxy.stall(false);
    expect((await ended).code).toBe(0);
    await until(async () => (await lookUp('late'))?.state !== 'running');
    expect(await lookUp('late')).toMatchObject({ state: 'queued', attempts: 0 });
  });

  test('the duration is optional', async () => {
    await hub.publish({ to: 'jobs' });
    expect((await work('--exit-when-idle', '--exec', 'cat', '--limit', '1')).code).toBe(0);
  });

  test.each([
    ['0', 'must be at least 100ms'],
    ['5', 'Add a unit: 5s or 5ms'],
    ['soon', 'such as 500ms'],
  ])('the duration %s is refused', async (duration, advice) => {
    expect(await work('--exec', 'cat', '--exit-when-idle', duration)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(advice),
    });
  });
});
