import { readFileSync } from 'node:fs';
import { afterEach, expect, test } from '@jest/globals';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Nginx } from '../../support/network/nginx.ts';
import { startNginx } from '../../support/network/nginx.ts';

const PAYLOAD = Buffer.alloc(1_500_000, 'a');

const { start } = brokers();
let nginx: Nginx | undefined;
let hub: Hub | undefined;

afterEach(async () => {
  await hub?.close();
  await nginx?.stop();
});

/** The directives of the documented `server` block, apart from its addresses. */
function documentedDirectives(): string {
  const page = readFileSync(`${import.meta.dirname}/../../../docs/operating/proxies.md`, 'utf8');
  const [, directives] = /```nginx\nserver \{\s+listen \d+ http2;([^]*?)location \/ \{/.exec(page) ?? [];
  if (directives === undefined) throw new Error('docs/operating/proxies.md has no server block for nginx');
  return directives;
}

async function connectThroughNginx(directives: string, options: ConnectOptions): Promise<Hub> {
  const { embedded } = await start({ insecure: 'true' });
  nginx = await startNginx(`127.0.0.1:${embedded.grpcPort}`, directives);
  hub = await connect({ ...options, address: nginx.address });
  return hub;
}

test('with the documented settings, a 1.5 MB task and its result pass through nginx', async () => {
  const client = await connectThroughNginx(documentedDirectives(), { agent: 'planner' });
  await client.work('clerk', ({ payload }) => payload);
  const result = await client.request({ to: 'clerk', payload: PAYLOAD });
  expect(PAYLOAD.equals(result.payload)).toBe(true);
  expect(nginx!.log).not.toContain('[error]');
});

test('with the default settings of nginx, the SDK names the proxy and its size limit as the likely cause', async () => {
  const warnings: string[] = [];
  const logger = { ...silent, warn: (_fields: object, message: string) => void warnings.push(message) };
  const client = await connectThroughNginx('', { logger, publishTimeoutMs: 2000 });
  const published = client.publish({ to: 'clerk', payload: PAYLOAD });
  await expect(published).rejects.toMatchObject({ code: 'deadline' });
  await until(() => warnings.some((warning) => warning.includes('proxy')));
  expect(warnings).toContainEqual(expect.stringMatching(/proxy.*client_max_body_size/));
});
