import { Server } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { PUBLIC_GRPC_SERVICES, PUBLIC_HTTP_PATHS } from '../../operator/plan/exposure/public-paths.ts';
import type { PathMatch } from '../../operator/plan/exposure/public-paths.ts';
import { loadConfig } from '../../src/config/load.ts';
import { startServer } from '../../src/server/server.ts';
import type { RunningServer } from '../../src/server/server.ts';
import { silent } from '../../src/std/logger.ts';
import { HttpClient } from '../support/clients/http-api.ts';

const ADMIN_TOKEN = 'admin-0123456789abcdef';

let broker: RunningServer;
let http: HttpClient;
let grpcPaths: string[];

beforeAll(async () => {
  // Reflection does not list all services.
  const register = jest.spyOn(Server.prototype, 'register');
  const flags = { grpcPort: 0, httpPort: 0, httpPrivatePort: 0, dataLog: 'memory' };
  const env = { AGENTHUB_AUTH_TOKENS: 'agent-0123456789abcdef', AGENTHUB_AUTH_ADMIN_TOKENS: ADMIN_TOKEN };
  broker = await startServer(loadConfig({ env, flags }).config, silent);
  grpcPaths = register.mock.calls.map(([path]) => path);
  register.mockRestore();
  http = new HttpClient(broker.httpPort);
});

afterAll(() => broker?.stop());

const matches = ({ type, value }: PathMatch, path: string) =>
  path === value || (type === 'PathPrefix' && path.startsWith(`${value}/`));
const isRouted = (path: string) => PUBLIC_HTTP_PATHS.some((match) => matches(match, path));

/** A request for each operation in the OpenAPI document, for each file of the console's page, and for A2A and MCP. */
async function knownRequests(): Promise<{ method: string; path: string }[]> {
  const headers = { authorization: `Bearer ${ADMIN_TOKEN}` };
  const { paths } = (await http.get('/v1/openapi.json', { headers })).json;
  const assets = (await http.get('/')).text.match(/(?<=(src|href)="\.)[^"]+/g) ?? [];
  const others = ['/', '/licenses.md', '/v1/openapi.json', '/mcp', '/a2a/a/.well-known/agent-card.json'];
  return [
    ...Object.entries<object>(paths).flatMap(([path, operations]) =>
      Object.keys(operations).map((method) => ({ method, path: path.replaceAll(/\{\w+\}/g, 'a') })),
    ),
    ...[...assets, ...others].map((path) => ({ method: 'GET', path })),
  ];
}

test("the exposed HTTP paths cover what a broker's public port serves, and each is needed", async () => {
  const served: string[] = [];
  for (const { method, path } of await knownRequests()) {
    // Without a token, a route answers 401 before it looks for a resource.
    if ((await http.get(path, { method })).status !== 404) served.push(path);
  }
  expect(served.filter((path) => !isRouted(path))).toEqual([]);
  expect(PUBLIC_HTTP_PATHS.filter((match) => !served.some((path) => matches(match, path)))).toEqual([]);
});

test.each([
  '/metrics',
  '/capacity',
  '/drain',
  '/placement',
  '/healthz',
  '/v1/brokers/a/drain',
  '/v1/cluster',
])('the path %s of the private port is not exposed', async (path) => {
  expect((await new HttpClient(broker.privateHttpPort!).get(path)).status).not.toBe(404);
  expect(isRouted(path)).toBe(false);
});

test('the exposed gRPC services are all those of a broker, except Admin', () => {
  const served = new Set(grpcPaths.map((path) => path.split('/')[1]));
  expect([...PUBLIC_GRPC_SERVICES, 'agenthub.v1.Admin'].sort()).toEqual([...served].sort());
});
