/** `make cluster`, used as its output says. */
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, describe, expect, test } from '@jest/globals';
import { Agents, NAMES } from '../../../examples/cluster/agents.ts';
import { Server } from '../../../examples/cluster/server.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { startBroker } from '../../../src/client/testing/index.ts';
import { until } from '../../support/inbox.ts';
import { freePort } from '../../support/network/ports.ts';

const CLUSTER = join(import.meta.dirname, '../../../examples/cluster.ts');
const COUNTS = /^sent (\d+) +answered (\d+) +waiting (\d+) +lost (\d+)$/gm;
const TIMEOUT_MS = 180_000;

interface Shard {
  readonly owner?: string;
  readonly tasksPerSecond: number;
}

let open = new AsyncDisposableStack();
afterEach(async () => {
  await open.disposeAsync();
  open = new AsyncDisposableStack();
}, TIMEOUT_MS);

test(
  'no task is lost while a broker is killed and brought back, and Ctrl-C leaves nothing behind',
  async () => {
    const busyPort = await freePort();
    await once(open.use(createServer().listen(busyPort, '127.0.0.1')), 'listening');
    const cluster = startCluster(busyPort);
    const [, url] = await cluster.printed(/Shard map +(http:\S+)#\/cluster$/m);
    await cluster.printed(new RegExp(`broker-1 +gRPC 127.0.0.1:${busyPort + 1} `));

    const expectWorkAt = async (...brokers: string[]): Promise<void> => {
      await until(async () => {
        const { shards = [] } = (await (await fetch(`${url}v1/shards`)).json()) as { shards?: Shard[] };
        const busy = shards.filter(({ tasksPerSecond }) => tasksPerSecond > 0);
        const owners = new Set(busy.map(({ owner }) => owner?.slice(0, 'broker-1'.length)));
        return [...owners].sort().join() === brokers.join();
      });
      const { sent } = cluster.counts();
      await until(() => cluster.counts().answered > sent);
    };
    await expectWorkAt('broker-1', 'broker-2', 'broker-3');

    shell((await cluster.printed(/Kill broker-2 +(kill -9 \d+)\n/))[1]!);
    await cluster.printed(/broker-2 is down/);
    await expectWorkAt('broker-1', 'broker-3');

    shell((await cluster.printed(/Bring it back +(.+)\n/))[1]!);
    const [, pid] = await cluster.printed(/broker-2 is back.* kill -9 (\d+)\n/);
    await expectWorkAt('broker-1', 'broker-2', 'broker-3');

    const children = cluster.children();
    expect(children).toHaveLength(7);
    expect(children).toContain(Number(pid));
    expect(await cluster.interrupt()).toBe(0);
    const { sent, ...outcomes } = cluster.counts();
    expect(outcomes).toEqual({ answered: sent, waiting: 0, lost: 0 });
    expect(processes().filter(({ pid }) => children.includes(pid))).toEqual([]);
    expect(cluster.folders()).toEqual([]);
  },
  TIMEOUT_MS,
);

test('Ctrl-C during the start leaves nothing behind', async () => {
  const cluster = startCluster(await freePort());
  await until(() => cluster.children().length === 7);
  const children = cluster.children();
  expect(cluster.folders()).toHaveLength(1);
  expect(await cluster.interrupt()).toBe(0);
  expect(processes().filter(({ pid }) => children.includes(pid))).toEqual([]);
  expect(cluster.folders()).toEqual([]);
});

test('an invalid port is reported with exit code 2', async () => {
  await expect(promisify(execFile)(process.execPath, [CLUSTER, '--port', 'web'])).rejects.toMatchObject({
    code: 2,
    stderr: '--port must be a number from 1 to 65535, not "web".\n',
  });
});

test('a server that does not start is reported with the cause', async () => {
  const missing = new Server('nats-1', [join(import.meta.dirname, 'nats-server')]);
  await expect(missing.start()).rejects.toThrow(/^nats-1 did not start:\n.*nats-server ENOENT/);
  const failing = new Server('broker-1', ['sh', '-c', 'echo port in use >&2']);
  await expect(failing.start()).rejects.toThrow('broker-1 did not start:\nport in use');
});

describe('the agents count a task as lost', () => {
  const fail = (): never => {
    throw new PermanentError('out of order');
  };

  test.each([
    { cause: 'it fails', handler: fail, loss: /out of order/ },
    { cause: 'its answer is wrong', handler: () => 'perhaps', loss: /wrong answer from \w+: perhaps/ },
  ])('if $cause', async ({ handler, loss }) => {
    const { address } = open.use(await startBroker());
    const other = open.use(await connect({ address, env: {}, logger: false }));
    let spoiled = 0;
    for (const name of NAMES) {
      await other.work(name, () => {
        spoiled++;
        return handler();
      });
    }
    const agents = open.use(new Agents());
    await agents.start(address);
    await until(() => spoiled > 0);
    await agents.finish();
    expect(agents).toMatchObject({ lost: spoiled, answered: agents.sent - spoiled });
    expect(agents.lastLoss).toMatch(loss);
  });

  test('if it vanishes with a broker that stores nothing', async () => {
    const broker = open.use(await startBroker());
    const agents = open.use(new Agents());
    await agents.start(broker.address, 3000);
    await until(() => agents.answered > 0);
    await broker.stop();
    const { sent } = agents;
    await until(() => agents.sent > sent);
    await agents.finish();
    expect(agents.answered).toBeLessThanOrEqual(sent);
    expect(agents.lost).toBe(agents.sent - agents.answered);
  });
});

/** Starts the example without standard input, and with a temporary folder whose path has a space. */
function startCluster(port: number) {
  const temporary = mkdtempSync(join(tmpdir(), 'agenthub cluster test '));
  open.defer(() => rmSync(temporary, { recursive: true }));
  // Its own process group, because Ctrl-C in a terminal reaches the whole group.
  const child = spawn(process.execPath, [CLUSTER, '--port', String(port)], {
    env: { ...process.env, TMPDIR: temporary },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  const closed = once(child, 'close');
  open.defer(async () => void (child.kill() && (await closed)));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
  return {
    async printed(pattern: RegExp) {
      await until(() => pattern.test(output) || child.exitCode !== null);
      expect(output).toMatch(pattern);
      return pattern.exec(output)!;
    },
    counts() {
      const last = [...output.matchAll(COUNTS)].at(-1) ?? [];
      const [, sent = 0, answered = 0, waiting = 0, lost = 0] = last.map(Number);
      return { sent, answered, waiting, lost };
    },
    children: () => processes().flatMap(({ pid, parent }) => (parent === child.pid ? [pid] : [])),
    folders: () => readdirSync(temporary).filter((name) => name.startsWith('agenthub-cluster-')),
    async interrupt() {
      process.kill(-child.pid!, 'SIGINT');
      await closed;
      return child.exitCode;
    },
  };
}

function shell(command: string): string {
  return execFileSync('sh', ['-c', command], { encoding: 'utf8' });
}

function processes() {
  const lines = shell('ps -A -o pid= -o ppid=').matchAll(/(\d+) +(\d+)/g);
  return [...lines].map(([, pid, parent]) => ({ pid: Number(pid), parent: Number(parent) }));
}
