import { spawn } from 'node:child_process';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from '@jest/globals';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';

const PROGRAM = join(import.meta.dirname, '../../../src/cli/pre-stop.ts');
const servers: http.Server[] = [];

afterEach(() => {
  for (const server of servers.splice(0)) {
    server.close();
    server.closeAllConnections();
  }
});

/** A fake broker that reports these drain states in order, and then repeats the last. */
async function broker(states: readonly string[], tls = false) {
  const requests: string[] = [];
  const answer: http.RequestListener = ({ method, url, headers }, response) => {
    const state = states[Math.min(requests.length, states.length - 1)];
    requests.push(`${method} ${url}`);
    const known = headers.authorization === 'Bearer admin-token';
    response.writeHead(known ? 200 : 401).end(JSON.stringify({ state }));
  };
  const server = tls
    ? https.createServer({ cert: CERTIFICATE, key: KEY }, answer)
    : http.createServer(answer);
  server.listen(0, '127.0.0.1');
  servers.push(server);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return { asked: requests, url: `${tls ? 'https' : 'http'}://127.0.0.1:${port}` };
}

async function run(seconds: number, url: string, token = 'admin-token') {
  const env = { ...process.env, AGENTHUB_CLIENT_TOKEN: token };
  const child = spawn(process.execPath, [PROGRAM, String(seconds), url], { env });
  let output = '';
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const [code] = (await once(child, 'close')) as [number];
  return { code, said: output };
}

describe('the preStop hook', () => {
  test('the hook starts the drain once, and polls until it has finished', async () => {
    const { asked: requests, url } = await broker(['draining', 'draining', 'drained']);
    expect((await run(600, url)).code).toBe(0);
    expect(requests).toEqual(['POST /drain', 'GET /drain', 'GET /drain']);
  });

  test('the hook accepts a certificate that does not match the host', async () => {
    const { asked: requests, url } = await broker(['drained'], true);
    expect((await run(600, url.replace('127.0.0.1', 'localhost'))).code).toBe(0);
    expect(requests).toEqual(['POST /drain']);
  });

  test('the hook stops polling when its time is up', async () => {
    const { asked: requests, url } = await broker(['draining']);
    expect((await run(0, url)).code).toBe(0);
    expect(requests).toEqual(['POST /drain']);
  });

  test('a carriage return after the token is ignored', async () => {
    const { url } = await broker(['drained']);
    expect(await run(600, url, 'admin-token\r')).toEqual({ code: 0, said: '' });
  });

  test('the hook reports an HTTP error, and exits with 1', async () => {
    const { url } = await broker(['drained']);
    expect(await run(600, url, 'another')).toMatchObject({
      code: 1,
      said: expect.stringContaining('HTTP 401'),
    });
  });
});
