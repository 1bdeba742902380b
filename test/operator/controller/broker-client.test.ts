import { once } from 'node:events';
import http from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { HttpBrokerClient } from '../../../operator/controller/broker-client.ts';
import { Authority } from '../../support/access/authority.ts';

const DRAINED = { state: 'drained', sessions: 0, activeTasks: 0 };

const authority = new Authority();
const shown = authority.issue('hub');
const other = authority.issue('hub');
const broker = createServer(shown, (_, response) => response.end(JSON.stringify(DRAINED)));

beforeAll(async () => {
  await once(broker.listen(0, '127.0.0.1'), 'listening');
});

afterAll(() => {
  broker.close();
});

function request(ca: string): Promise<unknown> {
  const { port } = broker.address() as AddressInfo;
  const tls = { ca, serverName: 'hub' };
  const address = { ip: '127.0.0.1', port, token: 'token', tls };
  return new HttpBrokerClient().drainStatus(address, new AbortController().signal);
}

test("a broker's certificate is verified against its CA, or against itself if the Secret has no CA", async () => {
  await expect(request(authority.cert)).resolves.toEqual(DRAINED);
  await expect(request(shown.cert)).resolves.toEqual(DRAINED);
  await expect(request(other.cert)).rejects.toMatchObject({ code: 'unavailable' });
});

test('a call to an unresponsive broker fails with a timeout message', async () => {
  const silent = http.createServer();
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  const { port } = silent.address() as AddressInfo;
  const pods = new HttpBrokerClient({ timeoutMs: 100 });
  const call = pods.drainStatus({ ip: '127.0.0.1', port, token: undefined }, new AbortController().signal);
  await expect(call).rejects.toThrow('GET /drain: no response within 0.1 s');
  silent.close();
});
