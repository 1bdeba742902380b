import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { globSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import type { ClientRequest } from 'node:http';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { HttpClient, replyOf } from '../support/clients/http-api.ts';
import { until } from '../support/inbox.ts';
import { NatsFixtures } from '../support/nats/fixtures.ts';
import { ServeProcess } from '../support/brokers/serve.ts';

const MIB = 2 ** 20;
const TASKS = '/v1/mailboxes/ocr/tasks';

let broker: ServeProcess;
const nats = new NatsFixtures();

function http(): HttpClient {
  return new HttpClient(Number(/\d+$/.exec(broker.http)![0]));
}

function memoryMiB(field: 'VmRSS' | 'VmHWM'): number {
  return (
    Number(new RegExp(`${field}:\\s*(\\d+)`).exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))![1]) /
    1024
  );
}

/** Sends the body of a task, without ending it. */
async function send(id: string, mebibytes: number): Promise<{ call: ClientRequest; sha256: string }> {
  const call = request({
    host: '127.0.0.1',
    port: http().port,
    method: 'POST',
    path: TASKS,
    headers: { 'idempotency-key': id },
  });
  call.on('error', () => {});
  const hash = createHash('sha256');
  for (let sent = 0; sent < mebibytes; sent++) {
    const chunk = randomBytes(MIB);
    hash.update(chunk);
    if (!call.write(chunk)) await once(call, 'drain');
  }
  return { call, sha256: hash.digest('hex') };
}

async function checksumOf(id: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of await http().open(`${TASKS}/${id}/payload`)) hash.update(chunk);
  return hash.digest('hex');
}

/** The size of all files below a folder. */
function storedMiB(folder: string): number {
  return (
    globSync(`${folder}/**`).reduce(
      (sum, path) => sum + (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * 512,
      0,
    ) / MIB
  );
}

test.each(['file', 'jetstream'])(
  'on the %s log, 256 MiB pass through in bounded memory and survive kill -9, which leaves nothing of an unfinished upload',
  async (log) => {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-payloads-'));
    nats.defer(() => rmSync(dir, { recursive: true, force: true }));
    const server = log === 'jetstream' ? await nats.server({ folder: dir }) : undefined;
    const flags = [
      '--data-log',
      log,
      '--shards',
      '2',
      '--retention-payload-grace-ms',
      '4s',
      '--http-api-timeout-ms',
      '10m',
      ...(server ? ['--nats-servers', server.url] : []),
    ];
    broker = await ServeProcess.start(dir, flags);
    nats.defer(() => broker.end('SIGKILL'));
    await http().publish('other');
    const [idle, empty] = [memoryMiB('VmRSS'), storedMiB(dir)];
    const { call, sha256 } = await send('whole', 256);
    const [response] = await once(call.end(), 'response');
    expect((await replyOf(response)).json).toEqual({ id: 'whole', mailbox: 'ocr' });
    await send('half', 128);
    await until(() => storedMiB(dir) - empty > 256 + 120);
    expect(memoryMiB('VmHWM') - idle).toBeLessThan(192);

    await broker.end('SIGKILL');
    broker = await ServeProcess.start(dir, flags);
    await until(() => storedMiB(dir) - empty < 256 + 32);
    expect((await http().get(`${TASKS}/half`)).status).toBe(404);
    // Reads from JetStream leave up to about 200 MiB of garbage, so one download could not show that nothing is buffered.
    expect(await Promise.all([1, 2, 3].map(() => checksumOf('whole')))).toEqual([sha256, sha256, sha256]);
    expect(memoryMiB('VmHWM') - idle).toBeLessThan(384);

    await http().post(`${TASKS}/whole/cancel`);
    await until(() => storedMiB(dir) - empty < 32);
  },
  300_000,
);
