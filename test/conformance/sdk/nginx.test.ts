/** How each SDK reports a session that a proxy cuts. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { startNginx } from '../../support/network/nginx.ts';
import { freePort } from '../../support/network/ports.ts';
import { startProxy } from '../../support/network/proxy.ts';
import type { Agent, Command } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { TaskSpec } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const SIZE_LIMIT = /a proxy cut the session .*client_max_body_size\); see docs\/operating\/proxies\.md/;

const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;

describe.each(Object.entries(DRIVERS))('the %s SDK behind nginx', (_sdk, prepare) => {
  let broker: TestBroker;
  let command: Command;
  let driver: Driver;
  let requester: Agent;
  let mailbox: string;
  const cleanups: (() => Promise<void>)[] = [];
  const taskOf = (bytes: number): TaskSpec => ({ mailbox, steps: [{ do: 'emit', text: 'x'.repeat(bytes) }] });
  const cutWarnings = ({ stderr }: Driver): string[] => stderr.match(/a proxy cut.*/g) ?? [];

  /** Connects through a new nginx, from a new driver, so that its log belongs to one scenario. */
  async function connectThroughNginx(
    upstream: string,
    directives = '',
    options = {},
  ): Promise<[Agent, Driver]> {
    const nginx = await startNginx(upstream, directives);
    cleanups.push(() => nginx.stop());
    const proxied = new Driver(command);
    cleanups.push(() => proxied.kill());
    return [await proxied.connect(`${mailbox}-sender`, { address: nginx.address, ...options }), proxied];
  }

  beforeAll(async () => {
    broker = new TestBroker({});
    await broker.start();
    command = await prepare(broker.dir);
    driver = new Driver(command);
    requester = await driver.connect('requester', { address: addressOf(broker) });
  }, PREPARE_MS);

  beforeEach(() => {
    mailbox = crypto.randomUUID();
  });

  afterAll(async () => {
    await driver.kill();
    await broker.remove();
  });

  afterEach(async () => {
    await Promise.all(cleanups.splice(0).map((cleanup) => cleanup()));
  });

  test('cuts at the default size limit cause one warning, and lose no task', async () => {
    const [agent, proxied] = await connectThroughNginx(addressOf(broker));
    for (let count = 0; count < 8; count++) await agent.publish({ task: taskOf(400_000) });
    expect(await requester.listTasks({ mailbox, states: ['queued'], pageSize: 100 })).toHaveLength(8);
    await until(() => proxied.stderr !== '');
    expect(proxied.stderr.trim().split('\n')).toEqual([expect.stringMatching(SIZE_LIMIT)]);
  });

  test('a publish and a request above the size limit time out with the cause', async () => {
    const [agent] = await connectThroughNginx(addressOf(broker), '', { timeoutMs: 500 });
    const task = taskOf(1_500_000);
    // On a busy machine, an attempt may time out before the SDK has reconnected.
    const failsWithCause = (call: () => Promise<unknown>): Promise<void> =>
      until(async () => SIZE_LIMIT.test(await call().then(() => '', String)));
    await Promise.all([
      failsWithCause(() => agent.publish({ task })),
      failsWithCause(() => agent.request({ task })),
    ]);
    expect(await requester.listTasks({ mailbox: task.mailbox, states: ['queued'], pageSize: 1 })).toEqual([]);
  });

  test.each(['grpc_read_timeout', 'client_body_timeout'])(
    'a cut by %s is reported as a timeout',
    async (setting) => {
      const [, proxied] = await connectThroughNginx(addressOf(broker), `${setting} 200ms;`);
      await until(() => proxied.stderr.includes('docs/operating/proxies.md'));
      expect(cutWarnings(proxied)).toEqual([expect.stringContaining(setting)]);
      expect(proxied.stderr).not.toContain('client_max_body_size');
    },
  );

  test('neither a crash nor a restart of the broker is reported as a cut', async () => {
    const restarting = new TestBroker({ grpc: { port: await freePort() } });
    await restarting.start();
    // To nginx, a broken network looks like a crash.
    const network = await startProxy(restarting.embedded.grpcPort);
    cleanups.push(
      () => restarting.remove(),
      () => network.close(),
    );
    const [agent, proxied] = await connectThroughNginx(network.address);
    const outage = async (begin: () => unknown, end: () => unknown): Promise<void> => {
      const logged = proxied.stderr.length;
      await begin();
      await until(() => /\b502\b/.test(proxied.stderr.slice(logged)));
      await end();
      await agent.publish({ task: { mailbox } });
    };
    await outage(
      () => network.shut(true),
      () => network.shut(false),
    );
    await outage(
      () => restarting.stop(),
      () => restarting.start(),
    );
    await proxied.kill();
    expect(cutWarnings(proxied)).toEqual([]);
  });
});
