import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { natsPublicKey, newNatsSeed } from '../../../operator/plan/nats/seeds.ts';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, upload } from '../../../src/client/index.ts';
import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { AgentGroup } from '../../support/load/agent-group.ts';
import { eventsIn, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { Ledger } from '../../support/load/ledger.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { SeededRandom } from '../../support/random.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';

const SHARDS = 8;
const TIMEOUT_MS = 180_000;

const dir = mkdtempSync(join(tmpdir(), 'agenthub-workers-'));
const started: ServeProcess[] = [];
const hubs: Hub[] = [];
let nats: NatsServer;

beforeAll(async () => {
  nats = await NatsServer.start();
});

afterAll(async () => {
  await Promise.all(hubs.map((hub) => hub.close({ graceMs: 0 })));
  await Promise.all(started.filter(({ running }) => running).map((pod) => pod.end('SIGKILL')));
  await nats.remove();
  rmSync(dir, { recursive: true, force: true });
});

function serve(prefix: string, ...flags: string[]): ServeProcess {
  const log = ['--data-log', 'jetstream', '--nats-servers', nats.url, '--nats-stream-prefix', prefix];
  const more = ['--shards', String(SHARDS), '--session-grace-ms', '4s', '--cluster-sessions', 'stay'];
  const pod = new ServeProcess(dir, [...log, ...more, '--stop-notice-ms', '0s', ...flags]);
  started.push(pod);
  return pod;
}

/** Opens a session that is not redirected. */
async function open(address: string, agent: string, token?: string): Promise<Hub> {
  const shown = token === undefined ? {} : { token };
  const hub = await connect({ address, agent, connectTimeoutMs: 60_000, ...shown });
  hubs.push(hub);
  return hub;
}

function call(pod: ServeProcess, path: string, init?: RequestInit): Promise<Response> {
  return fetch(`http://${pod.http}${path}`, init);
}

/** Retries until the response is OK: on a busy machine one of the processes may be late. */
async function body(pod: ServeProcess, path: string): Promise<string> {
  for (;;) {
    const response = await call(pod, path);
    if (response.ok) return response.text();
    await response.text();
  }
}

async function capacity(pod: ServeProcess): Promise<Capacity> {
  return readCapacity(await body(pod, '/capacity'));
}

/** The number of shards of each process. */
async function shares(pod: ServeProcess): Promise<readonly number[]> {
  const { shards, workers = 0 } = await capacity(pod);
  return Array.from({ length: workers }, (_, at) => shards.filter(({ worker }) => worker === at + 1).length);
}

/** Every sample of a metric, by process. */
async function samples(pod: ServeProcess, metric: string): Promise<Readonly<Record<string, number>>> {
  const lines = (await body(pod, '/metrics')).split('\n').filter((line) => line.startsWith(`${metric}{`));
  return Object.fromEntries(
    lines.map((line): [string, number] => [/worker="(\d+)"/.exec(line)![1]!, Number(line.split(' ')[1])]),
  );
}

function pidOf(pod: ServeProcess): number {
  return (JSON.parse(pod.stdout) as { pid: number }).pid;
}

function workersOf(pod: ServeProcess): readonly number[] {
  const pid = pidOf(pod);
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').map(Number);
}

describe('two broker processes in one pod', () => {
  let pod: ServeProcess;
  let own: readonly string[];

  beforeAll(async () => {
    const port = await freePort();
    pod = serve(
      'pair',
      ...['--workers', '2', '--port', `${port}`, '--cluster-address', `127.0.0.1:${port}`],
      ...['--log-level', 'warn'],
    );
    await pod.ready();
    own = [1, 2].map((index) => `127.0.0.1:${port + index}`);
  }, TIMEOUT_MS);

  test('the primary process serves the console', async () => {
    expect(await body(pod, '/')).toContain('<title>AgentHub</title>');
  });

  test(
    'the processes report as one broker over HTTP, and share the shards as two members',
    async () => {
      expect((await call(pod, '/readyz')).status).toBe(200);
      await until(async () => (await shares(pod)).join() === '4,4');
      expect(await samples(pod, 'agenthub_shards_owned')).toEqual({ 1: 4, 2: 4 });
      expect(await samples(pod, 'process_start_time_seconds')).toMatchObject({
        0: expect.any(Number),
        1: expect.any(Number),
        2: expect.any(Number),
      });
      const heads = (await body(pod, '/metrics')).match(/^# TYPE agenthub_shards_owned /gm);
      expect(heads).toHaveLength(1);
      expect(JSON.parse(await body(pod, '/placement'))).toMatchObject({ pools: [{ brokers: 2 }] });
    },
    TIMEOUT_MS,
  );

  test(
    'connections to the shared port are distributed round-robin',
    async () => {
      for (let index = 0; index < 4; index++) await open(pod.grpc, `turn-${index}`);
      expect(await samples(pod, 'agenthub_sessions_connected')).toEqual({ 1: 2, 2: 2 });
    },
    TIMEOUT_MS,
  );

  test(
    'a large HTTP body and its uploaded result pass through the primary process',
    async () => {
      await using hub = await connect({ address: own[1] });
      await hub.work('echo-large', (task) => upload(task.open()));
      const text = 'a page. '.repeat(1_000_000);
      const published = await call(pod, '/v1/mailboxes/echo-large/tasks?wait=30s', {
        method: 'POST',
        body: text,
      });
      const downloaded = await call(pod, (await published.json()).result.large.path);
      expect((await downloaded.text()) === text).toBe(true);
    },
    TIMEOUT_MS,
  );

  test(
    'each process has its own port, and tasks and results pass between the processes',
    async () => {
      const [first, second] = await Promise.all([open(own[0]!, 'asker'), open(own[1]!, 'answerer')]);
      expect(await samples(pod, 'agenthub_sessions_connected')).toEqual({ 1: 3, 2: 3 });
      const mailboxes = Array.from({ length: 8 }, (_, index) => `planner-${index}`);
      for (const mailbox of mailboxes)
        void second.work(mailbox, (task) => `${mailbox}: ${task.payload.toString()}`);
      const results = await Promise.all(
        mailboxes.map((to) => first.request({ to, type: 'plan', payload: 'a trip' })),
      );
      expect(results.map(({ payload }) => payload.toString())).toEqual(
        mailboxes.map((mailbox) => `${mailbox}: a trip`),
      );
    },
    TIMEOUT_MS,
  );

  test(
    'every process serves the HTTP API, and knows whether the caller is local',
    async () => {
      const http = new HttpClient(Number(pod.http.split(':')[1]));
      const worker = await open(pod.grpc, 'streamer');
      await worker.work('chat', async function* () {
        yield 'Hello';
      });
      const answered = new Set<string>();
      for (let turn = 0; turn < 2; turn++) answered.add((await http.get('/v1/cluster')).json.broker);
      expect(answered.size).toBe(2);
      const { text } = await http.post('/v1/mailboxes/chat/tasks', 'Hi', { accept: 'text/event-stream' });
      expect(eventsIn(text).map(({ event }) => event)).toEqual(['attempt', 'output', 'end']);
      for (let turn = 0; turn < 2; turn++)
        expect((await http.get('/v1/flows')).json.flows).toContainEqual({
          requester: '',
          mailbox: 'chat',
          tasks: 1,
        });
      expect((await http.get('/v1/overview')).json.missingBrokers).toEqual([]);
      expect((await http.get('/v1/cluster', { localAddress: '127.0.0.2' })).status).toBe(401);
      expect(await body(pod, '/metrics')).toMatch(
        /^agenthub_http_api_responses_total\{.*status="401".*\} 1$/m,
      );
    },
    TIMEOUT_MS,
  );

  test(
    'a changed log level applies to all processes',
    async () => {
      const admin = await open(own[1]!, 'admin');
      const purge = (mailbox: string) => admin.call(Admin.method.purgeMailbox, { mailbox });
      await purge('unheard');
      const put = { method: 'PUT', body: '{"level":"info"}' };
      expect(await (await call(pod, '/log-level', put)).json()).toEqual({ level: 'info' });
      await until(async () => {
        await purge('heard');
        return /"worker":2[^\n]*"on":"heard"/.test(pod.stderr);
      });
      expect(pod.stderr).not.toContain('unheard');
    },
    TIMEOUT_MS,
  );

  test(
    'a process that is killed under load is restarted, and no task is lost',
    async () => {
      const ledger = new Ledger(() => false);
      const random = new SeededRandom(7);
      const agentGroups = await Promise.all(
        [1, 2, 3].map((index) => AgentGroup.start(`crew-${index}`, pod.grpc, 'type:shared', ledger, random)),
      );
      await until(() => ledger.acknowledged > 500);
      const [victim, other] = workersOf(pod);
      process.kill(victim!, 'SIGKILL');
      await until(async () => (await samples(pod, 'agenthub_worker_restarts_total'))['0'] === 1);
      await until(async () => (await call(pod, '/readyz')).ok);
      await until(async () => (await shares(pod)).join() === '4,4');
      await until(() => agentGroups.every(({ connected }) => connected));
      const before = ledger.acknowledged;
      await until(() => ledger.acknowledged > before + 500 || ledger.faults.length > 0);
      await Promise.all(agentGroups.map((agentGroup) => agentGroup.stopPublishing()));
      await until(() => ledger.missing().length === 0 || ledger.faults.length > 0);
      expect(ledger.faults).toEqual([]);
      expect(ledger.ended).toBe(ledger.acknowledged);
      await Promise.all(agentGroups.map((agentGroup) => agentGroup.close()));
      const now = workersOf(pod);
      expect(now).toHaveLength(2);
      expect(now).toContain(other);
      expect(now).not.toContain(victim);
      expect(pod.stderr).toContain('a worker was killed by SIGKILL; restarting it');
    },
    TIMEOUT_MS,
  );

  test(
    'all processes drain together, and serve again when the drain is cancelled',
    async () => {
      const successor = await serve('pair').ready();
      const admin = await open(own[0]!, 'admin');
      await admin.call(Admin.method.drain, {});
      const drain = async (): Promise<unknown> => JSON.parse(await body(pod, '/drain')) as unknown;
      await until(async () => (await shares(pod)).join() === '0,0');
      expect((await call(pod, '/readyz')).status).toBe(503);
      expect((await capacity(pod)).draining).toBe(true);
      await until(async () => (await capacity(successor)).shards.length === SHARDS);
      await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
      await until(async () => ((await drain()) as { state: string }).state === 'drained');
      expect(await drain()).toEqual({ state: 'drained', shards: 0, sessions: 0, activeTasks: 0 });

      expect(await (await call(pod, '/drain', { method: 'DELETE' })).json()).toMatchObject({
        state: 'serving',
      });
      await until(async () => (await shares(pod)).every((share) => share > 0));
      expect((await call(pod, '/readyz')).status).toBe(200);

      const { broker } = JSON.parse(await body(pod, '/v1/cluster')) as { broker: string };
      await call(successor, `/v1/brokers/${broker}/drain`, { method: 'POST' });
      await until(async () => (await shares(pod)).join() === '0,0');
      await call(successor, `/v1/brokers/${broker}/drain`, { method: 'DELETE' });
      await until(async () => (await shares(pod)).every((share) => share > 0));
      await successor.end('SIGTERM');
    },
    TIMEOUT_MS,
  );

  test(
    'all processes stop together, gracefully',
    async () => {
      const { code, stderr } = await pod.end('SIGTERM');
      expect(code).toBe(0);
      expect(stderr.match(/the worker has stopped/g)).toHaveLength(2);
      expect(stderr).toContain('all workers have stopped');
    },
    TIMEOUT_MS,
  );
});

test(
  'every process reloads tokens, their namespaces, and the NATS credentials from files',
  async () => {
    const [old, fresh] = [newNatsSeed(), newNatsSeed()];
    const users = [old, fresh].map((seed) => `{ nkey: ${natsPublicKey(seed)} }`);
    const guarded = await NatsServer.start({ more: `authorization { users: [${users.join(', ')}] }` });
    try {
      const nkey = replacedFile(dir, 'nkey', `${old}\n`);
      const tokens = replacedFile(dir, 'tokens', TOKENS.lines);
      const port = await freePort();
      const pod = await serve(
        'guarded',
        ...['--workers', '2', '--port', `${port}`, '--cluster-address', `127.0.0.1:${port}`],
        ...['--nats-servers', guarded.url, '--nats-nkey-file', nkey, '--auth-tokens-file', tokens],
        '--metrics-public',
      ).ready();
      const own = [1, 2].map((index) => `127.0.0.1:${port + index}`);

      const as = (token: string, address: string, agent: string) => open(address, agent, token);
      const requester = await as(TOKENS.ACME, own[0]!, 'asker');
      for (const token of [TOKENS.GLOBEX, TOKENS.ACME]) {
        for (const address of own) {
          const planner = await as(token, address, `planner-at-${address}`);
          await planner.work('planner', () => token);
        }
      }
      for (let turn = 0; turn < 8; turn++) {
        const { payload } = await requester.request({ to: 'planner', type: 'plan', payload: 'a trip' });
        expect(payload.toString()).toBe(TOKENS.ACME);
      }

      const late = 'token-that-comes-later';
      const accepted = (): Promise<boolean[]> =>
        Promise.all(
          own.map((address) =>
            open(address, 'late', late).then(
              () => true,
              () => false,
            ),
          ),
        );
      expect(await accepted()).toEqual([false, false]);
      replacedFile(dir, 'tokens', `${TOKENS.lines}\n${late} late namespace=acme`);
      await until(async () => (await accepted()).every(Boolean));

      expect((await capacity(pod)).natsUser).toBe(natsPublicKey(old));
      replacedFile(dir, 'nkey', `${fresh}\n`);
      await until(async () => (await capacity(pod)).natsUser === natsPublicKey(fresh));
      const { payload } = await requester.request({ to: 'planner', type: 'plan', payload: 'another one' });
      expect(payload.toString()).toBe(TOKENS.ACME);
    } finally {
      await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
      await Promise.all(started.filter(({ running }) => running).map((each) => each.end('SIGKILL')));
      await guarded.remove();
    }
  },
  TIMEOUT_MS,
);

test(
  'child processes do not outlive the primary process, however it exits',
  async () => {
    const pod = await serve('orphans', '--workers', '2').ready();
    const workers = workersOf(pod);
    await pod.end('SIGKILL');
    await until(() => workers.every((pid) => !existsSync(`/proc/${pid}`)));
  },
  TIMEOUT_MS,
);

test.each(['of the second worker', 'of HTTP'])(
  'a port %s that is in use is reported as for a single broker, and no process is left',
  async (which) => {
    const port = await freePort();
    const other = createServer().listen(which === 'of HTTP' ? 0 : port + 2, '127.0.0.1');
    await once(other, 'listening');
    const { port: taken } = other.address() as AddressInfo;
    const flags = ['--workers', '2', '--port', `${port}`, '--cluster-address', `127.0.0.1:${port}`];
    const http = which === 'of HTTP' ? ['--http-port', `${taken}`] : [];
    const { code, stdout, stderr } = await serve('taken', ...flags, ...http).ended;
    expect(stderr).toContain(`can't listen on 127.0.0.1:${taken}`);
    expect(code).toBe(5);
    expect(stdout).toBe('');
    other.close();
  },
  TIMEOUT_MS,
);
