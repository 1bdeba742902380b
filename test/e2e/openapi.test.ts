import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { silent } from '../../src/std/logger.ts';
import { brokers } from '../support/brokers/broker.ts';
import { HttpClient } from '../support/clients/http-api.ts';

const SCHEMATHESIS = join(import.meta.dirname, '../../.tools/schemathesis/bin/schemathesis');
const CONFIG = join(import.meta.dirname, 'schemathesis.toml');
const TOKEN = 'token-of-the-admin';

const own = brokers();

test('schemathesis finds no response that contradicts the OpenAPI document', async () => {
  const broker = await own.start({ auth: { adminTokens: TOKEN }, insecure: true });
  const { httpPort, grpcPort } = broker.embedded;
  await using hub = await connect({ address: `127.0.0.1:${grpcPort}`, logger: silent });
  await hub.work('type:chat', async ({ id }, { emit, step, ask }) => {
    await emit('Hello');
    await step('plan', () => ({ euros: 40 }), { cost: 5 });
    if (id === 'asking') await ask('Which one?', { answer: { type: 'string' }, timeoutMs: 3_600_000 });
    if (id === 'failed') throw new Error('no');
    return { done: true };
  });
  // The configuration names these tasks and the card, so that requests also reach responses other than 404.
  for (const id of ['ended', 'asking', 'failed'])
    await new HttpClient(httpPort).post('/v1/mailboxes/type:chat/tasks?wait=1m&maxAttempts=1', '', {
      'idempotency-key': id,
    });
  const body = JSON.stringify({ description: 'Chats', tags: ['chat'], inputSchema: { type: 'string' } });
  await new HttpClient(httpPort).get('/v1/mailboxes/type:chat/card', { method: 'PUT', body });

  const url = `http://127.0.0.1:${httpPort}/v1/openapi.json`;
  const args = ['--config-file', CONFIG, 'run', url, '--header', `Authorization: Bearer ${TOKEN}`];
  const report = await new Promise<string>((resolve) =>
    execFile(SCHEMATHESIS, args, { cwd: broker.dir }, (error, stdout, stderr) =>
      resolve(error ? `${error.message}\n${stdout}${stderr}` : 'passed'),
    ),
  );
  expect(report).toBe('passed');
});
