import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { failoverKindOf } from '../../src/broker/sessions/session-id.ts';
import { CURRENT } from '../release/versions.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';
import { Balancer } from '../support/network/balancer.ts';
import { startProxy } from '../support/network/proxy.ts';
import { startService } from '../support/network/service.ts';
import { SDKS, startClients } from '../support/silence/clients.ts';

const cleanups: (() => unknown)[] = [];
const portOf = (address: string): number => Number(address.split(':').at(-1));

afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});

async function startBrokers(flags: readonly string[] = []) {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-silent-'));
  const nats = await NatsServer.start();
  const proxy = await startProxy(portOf(nats.url));
  cleanups.push(
    () => rmSync(dir, { recursive: true }),
    () => nats.remove(),
    () => proxy.close(),
  );
  const serve = (name: string, url: string) => {
    const broker = new ServeProcess(join(dir, name), [
      '--data-log',
      'jetstream',
      '--nats-servers',
      url,
      '--shards',
      '2',
      ...flags,
    ]);
    cleanups.push(() => broker.end('SIGKILL'));
    return broker.ready();
  };
  const [faulty, healthy] = await Promise.all([serve('faulty', proxy.address), serve('healthy', nats.url)]);
  return { dir, proxy, faulty, healthy };
}

test.each([
  ['is frozen', []],
  // No timeout can end these connections, so the clients must ask the other broker.
  ['has lost NATS', ['--session-heartbeat-ms', '1h', '--session-timeout-ms', '2h']],
])(
  'behind one address, all SDKs leave a broker that %s, and keep their tasks',
  async (fault, flags) => {
    const { dir, proxy, faulty, healthy } = await startBrokers(flags);

    const lines: string[] = [];
    let onProgress = (): void => {};
    const onLine = (line: string): void => {
      lines.push(line);
      onProgress();
    };
    // The brokers of a client's connections: its session, its reader, and those after the fault.
    const routes = {
      both: [faulty, faulty, faulty, healthy, faulty],
      reader: [healthy, faulty, faulty],
    };
    const names: string[] = [];
    for (const sdk of SDKS) {
      const clients: string[] = [];
      for (const [kind, [...route]] of Object.entries(routes)) {
        const service = await startService(() => portOf((route.shift() ?? healthy).grpc));
        cleanups.push(() => service.close());
        names.push(`${sdk}-${kind}`);
        clients.push(`${sdk}-${kind}=${service.address}`);
      }
      const child = await startClients(sdk, clients, { dir, onLine });
      cleanups.push(() => child.kill('SIGKILL'));
    }
    const allProgress = (): Promise<void> =>
      new Promise((resolve) => {
        const from = lines.length;
        const repeats = (line: string): boolean =>
          lines.slice(from).filter((each) => each === line).length > 5;
        onProgress = () => {
          if (names.every((name) => repeats(`${name} reader`) && repeats(`${name} request`))) resolve();
        };
      });

    await allProgress();
    if (fault === 'is frozen') faulty.signal('SIGSTOP');
    else proxy.shut(true);
    await allProgress();
    faulty.signal('SIGCONT');
    proxy.shut(false);
    await allProgress();
    expect(lines.filter((line) => line.endsWith('start')).sort()).toEqual(
      names.map((name) => `${name} start`).sort(),
    );
  },
  180_000,
);

test('all SDKs keep their tasks although a proxy sends their sessions back to a frozen broker three times', async () => {
  const { dir, faulty, healthy } = await startBrokers();
  const backendOf = ({ grpc, http }: ServeProcess) => ({ grpcPort: portOf(grpc), httpPort: portOf(http) });
  const hub = await CURRENT.connect(healthy.grpc, 'rival');
  cleanups.push(() => hub.close({ graceMs: 0 }));
  const lines: string[] = [];
  const taken: string[] = [];
  const routes = SDKS.map(() => [faulty, faulty, faulty, faulty, healthy].map(backendOf));
  for (const [index, sdk] of SDKS.entries()) {
    const balancer = await Balancer.start();
    balancer.backends = [backendOf(healthy)];
    balancer.route = (path) => (path.endsWith('/Connect') ? routes[index]!.shift() : undefined);
    const onLine = (line: string): void => void lines.push(line);
    const child = await startClients(sdk, [`${sdk}=${balancer.grpcAddress}`], { dir, onLine });
    cleanups.push(
      () => balancer.close(),
      () => child.kill('SIGKILL'),
    );
    await until(() => lines.includes(`${sdk} reader`));
    await hub.work(`type:${sdk}-tell`, () => void taken.push(sdk));
    const { sessionId } = (await hub.getTask({ mailbox: `type:${sdk}-tell`, id: sdk }))!;
    expect(failoverKindOf(sessionId)).toBe('quick');
  }

  faulty.signal('SIGSTOP');
  await until(() => taken.length > 0 || routes.flat().length === 0);
  lines.length = 0;
  await until(() => taken.length > 0 || SDKS.every((sdk) => lines.includes(`${sdk} reader`)));
  expect([taken, lines.filter((line) => line.endsWith('start'))]).toEqual([[], []]);
}, 180_000);
