/** Clients with a company's proxy in their environment. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import { CliProcess } from '../../support/brokers/serve.ts';
import { pythonOf } from '../../support/frameworks/environments.ts';

const { start } = brokers();
const proxy = createServer().on('connect', (_, socket) =>
  socket.on('error', () => {}).end('HTTP/1.1 403 Forbidden\r\n\r\n'),
);
const env = () => ({ https_proxy: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });

beforeAll(() => once(proxy.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => void proxy.close());

function python(address: string) {
  const program = `
import logging, os, agenthub
class Exit(logging.StreamHandler):
    def emit(self, record): super().emit(record); os._exit(1)
logging.basicConfig(handlers=[Exit()])
agenthub.Hub("${address}", connect_timeout_s=60).close()`;
  return new CliProcess(['-c', program], env(), [pythonOf('python')]).ended;
}

describe.each([
  ['the command line', (address: string) => new CliProcess(['--broker', address, 'mailboxes'], env()).ended],
  ['Python', python],
])('%s', (_, connectTo) => {
  test.each(['localhost', '127.0.0.1'])('reaches %s directly', async (host) => {
    const { embedded } = await start();
    expect(await connectTo(`${host}:${embedded.grpcPort}`)).toMatchObject({ code: 0 });
  });

  test('names the variable if the proxy refuses another host', async () => {
    expect((await connectTo('broker.invalid:50051')).stderr).toMatch(/https_proxy.*no_proxy/);
  });
});
