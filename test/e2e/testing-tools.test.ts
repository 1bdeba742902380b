/** What users test their agents with: the pytest plugin, and `startBroker`. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { BrokerProcess } from '../../src/client/testing/broker-process.ts';
import { startBroker } from '../../src/client/testing/index.ts';
import { brokers } from '../support/brokers/broker.ts';
import { pytestFailures } from '../support/clients/pytest.ts';
import { preparePython } from '../support/clients/python.ts';

const ROOT = join(import.meta.dirname, '../..');
/** The plugins that users combine ours with. No other test should load them. */
const PYTEST_PLUGINS = ['pytest-asyncio==1.5.0', 'pytest-xdist==3.8.0', 'execnet==2.1.2'];

const { start } = brokers();
const folder = mkdtempSync(join(tmpdir(), 'agenthub-testing-'));
afterAll(() => rmSync(folder, { recursive: true }));

test('the pytest plugin passes the tests in packages/python/tests/testing', async () => {
  const { path } = await preparePython();
  const plugins = join(folder, 'plugins');
  await promisify(execFile)(path, [
    '-m',
    'pip',
    'install',
    '--no-deps',
    '--target',
    plugins,
    ...PYTEST_PLUGINS,
  ]);
  expect(await pytestFailures({ path, env: { PYTHONPATH: plugins } }, await start(), 'testing')).toBe('');
});

describe('startBroker', () => {
  test('serves on loopback until it is disposed of, and keeps tasks in its data folder', async () => {
    const dataDir = join(folder, 'data');
    const task = { mailbox: 'type:a', id: 'kept' };
    let url: string;
    {
      await using broker = await startBroker({ dataDir, flags: ['--grpc-host', 'localhost'] });
      expect(broker.address).toMatch(/^127\.0\.0\.1:\d+$/);
      await using hub = await connect({ address: broker.address, env: {} });
      await hub.publish({ to: task.mailbox, id: task.id });
      url = broker.url;
    }
    expect(await isServing(url)).toBe(false);

    await using broker = await startBroker({ dataDir });
    await using hub = await connect({ address: broker.address, env: {} });
    expect(await hub.getTask(task)).toMatchObject({ state: 'queued' });
  });

  test('rejects with the message of a broker that fails to start', async () => {
    await expect(startBroker({ flags: ['--shards', 'many'] })).rejects.toThrow(
      /^the broker has exited with code 2\nshards: "many"/,
    );
  });

  test('refuses an unknown option', async () => {
    await expect(startBroker({ datadir: folder })).rejects.toThrow('did you mean dataDir?');
  });

  test('says how to install a missing broker', async () => {
    const missing = new BrokerProcess([], { AGENTHUB_COMMAND: join(folder, 'missing') });
    await expect(missing.ready()).rejects.toThrow(/missing ENOENT.*install the package agenthub/);
  });

  test('ignores the settings of another broker, and does not outlive a killed parent', async () => {
    const program = `import { startBroker } from '${join(ROOT, 'src/client/testing/index.ts')}';
      console.log((await startBroker()).url);`;
    const parent = spawn(process.execPath, ['--input-type=module', '--eval', program], {
      env: {
        ...process.env,
        AGENTHUB_COMMAND: join(ROOT, 'agenthub'),
        AGENTHUB_CONFIG: join(folder, 'missing'),
      },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [url] = (await once(createInterface(parent.stdout), 'line')) as [string];
    const wasServing = await isServing(url);
    parent.kill('SIGKILL');
    expect(wasServing).toBe(true);
    while (await isServing(url)) await sleep(50);
  });
});

function isServing(url: string): Promise<boolean> {
  return fetch(`${url}/healthz`).then(
    () => true,
    () => false,
  );
}
