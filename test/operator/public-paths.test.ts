import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { PUBLIC_GRPC_SERVICES, publicHttpPaths } from '../../operator/plan/exposure/public-paths.ts';
import type { PathMatch } from '../../operator/plan/exposure/public-paths.ts';
import { loadConfig } from '../../src/config/load.ts';
import { startServer } from '../../src/server/server.ts';
import type { RunningServer } from '../../src/server/server.ts';
import { silent } from '../../src/std/logger.ts';
import { ISSUER, keySet, Signer } from '../support/access/signer.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { consolePaths, disguisesOf, OPERATIONAL_PATHS, withNames } from '../support/kube/http-paths.ts';
import { cluster } from './plan/support.ts';

const ADMIN_TOKEN = 'admin-0123456789abcdef';
const AS_ADMIN = { headers: { authorization: `Bearer ${ADMIN_TOKEN}` } };

/** By the value of `spec.expose.http.administration`. */
const brokers = new Map<boolean, RunningServer>();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-public-paths-'));
let grpcPaths: string[];

beforeAll(async () => {
  // Reflection does not list all services.
  const register = jest.spyOn(Server.prototype, 'register');
  writeFileSync(join(dir, 'jwks.json'), keySet(await Signer.make()));
  const env = {
    AGENTHUB_AUTH_TOKENS: 'agent-0123456789abcdef',
    AGENTHUB_AUTH_ADMIN_TOKENS: ADMIN_TOKEN,
    AGENTHUB_JWT_ISSUER: ISSUER,
    AGENTHUB_JWT_JWKS: join(dir, 'jwks.json'),
    AGENTHUB_JWT_REQUIRED_CLAIMS: 'hd=example.org',
    AGENTHUB_SSO_CLIENT_ID: 'console',
    AGENTHUB_HTTP_PUBLIC_URL: 'https://hub.example.org',
  };
  for (const httpPublicAdministration of [false, true]) {
    const flags = {
      grpcPort: 0,
      httpPort: 0,
      httpPrivatePort: 0,
      dataLog: 'memory',
      httpPublicAdministration,
    };
    brokers.set(httpPublicAdministration, await startServer(loadConfig({ env, flags }).config, silent));
  }
  grpcPaths = register.mock.calls.map(([path]) => path);
  register.mockRestore();
});

afterAll(async () => {
  await Promise.all(brokers.values().map((broker) => broker.stop()));
  rmSync(dir, { recursive: true });
});

const matches = ({ type, value }: PathMatch, path: string) =>
  path === value || (type === 'PathPrefix' && path.startsWith(`${value}/`));

/** The routes of an exposed cluster, and a client of the port behind them. */
function exposure(administration: boolean, jwt?: object) {
  const expose = { http: { host: 'hub.example.org', administration }, ingress: {} };
  const routes = publicHttpPaths(cluster({ expose, auth: { policy: { secretName: 'policy' }, jwt } }).spec);
  const isRouted = (path: string) => routes.some((match) => matches(match, path));
  return { routes, isRouted, http: new HttpClient(brokers.get(administration)!.httpPort) };
}

/** A request for each operation in the OpenAPI document, for each file of the console's page, and for A2A and MCP. */
async function knownRequests(http: HttpClient): Promise<{ method: string; path: string }[]> {
  const { paths } = (await http.get('/v1/openapi.json', AS_ADMIN)).json;
  const assets = (await http.get('/')).text.match(/(?<=(src|href)="\.)[^"]+/g) ?? [];
  const others = [
    '/',
    '/licenses.md',
    '/v1/openapi.json',
    '/mcp',
    '/mcp/',
    '/a2a/a/.well-known/agent-card.json',
  ];
  return [
    ...Object.entries<object>(paths).flatMap(([path, operations]) =>
      Object.keys(operations).map((method) => ({ method, path: withNames(path) })),
    ),
    ...[...assets, ...others].map((path) => ({ method: 'GET', path })),
  ];
}

/** The paths that an administrator's request finds. */
async function servedAmong(http: HttpClient, paths: string[]): Promise<string[]> {
  const replies = await Promise.all(paths.map((path) => http.get(path, AS_ADMIN)));
  return paths.filter((_, index) => ![400, 404].includes(replies[index]!.status));
}

describe.each([false, true])('with spec.expose.http.administration %s', (administration) => {
  test("the exposed HTTP paths cover what a broker's public port serves, and each is needed", async () => {
    const { routes, isRouted, http } = exposure(administration);
    const served: string[] = [];
    // Without its route, the console asks for a token.
    const signIn = administration ? [{ method: 'GET', path: '/sso.json' }] : [];
    for (const { method, path } of [...(await knownRequests(http)), ...signIn]) {
      // Without a token, a route answers 401 before it looks for a resource.
      if ((await http.get(path, { method })).status !== 404) served.push(path);
    }
    expect(served.filter((path) => !isRouted(path))).toEqual([]);
    expect(routes.filter((match) => !served.some((path) => matches(match, path)))).toEqual([]);
  });

  test.each([...OPERATIONAL_PATHS, '/healthz'])(
    'the path %s of the private port has no route',
    async (path) => {
      expect((await new HttpClient(brokers.get(administration)!.privateHttpPort!).get(path)).status).not.toBe(
        404,
      );
      expect(exposure(administration).isRouted(path)).toBe(false);
    },
  );

  test.each(OPERATIONAL_PATHS)(
    'the public port does not serve %s, however a proxy normalizes it',
    async (path) => {
      const { http } = exposure(administration);
      expect(await servedAmong(http, [path, `http://hub.example.org${path}`, ...disguisesOf(path)])).toEqual(
        [],
      );
    },
  );
});

test.each(['/v1/cluster', '/v1/brokers/a/drain'])(
  'without spec.expose.http.administration, %s has no route, and no other path leads there',
  async (path) => {
    const { isRouted, http } = exposure(false);
    expect(isRouted(path)).toBe(false);
    expect(await servedAmong(http, [path, ...disguisesOf(path)])).toEqual([]);
  },
);

test('spec.expose.http.administration exposes every path that the console calls', async () => {
  const { isRouted, http } = exposure(true);
  const paths = consolePaths();
  expect(paths).toEqual(expect.arrayContaining(['/v1/overview', '/v1/brokers/a/drain']));
  expect(paths.filter((path) => !isRouted(path))).toEqual([]);
  for (const { method, path } of (await knownRequests(http)).filter(({ path }) => paths.includes(path)))
    expect([method, path, (await http.get(path, { method })).status]).not.toEqual([method, path, 404]);
  expect((await http.get('/v1/caller', AS_ADMIN)).json.administration).toBe(true);
});

test('spec.auth.jwt.sso exposes the paths at which the console and MCP clients learn where to sign in', async () => {
  const { isRouted, http } = exposure(false, { issuer: ISSUER, jwks: { secretName: 'keys' }, sso: {} });
  const challenge = (await http.post('/mcp', '{}', { 'content-type': 'application/json' })).headers[
    'www-authenticate'
  ]!;
  const [, metadata] = /resource_metadata="https:\/\/hub\.example\.org([^"]+)"/.exec(challenge)!;
  for (const path of ['/sso.json', metadata!, '/.well-known/oauth-protected-resource'])
    expect([path, isRouted(path), (await http.get(path)).text]).toEqual([
      path,
      true,
      expect.stringContaining(ISSUER),
    ]);
});

test('exposed administration needs a permission', async () => {
  const { http } = exposure(true);
  const asAgent = { headers: { authorization: 'Bearer agent-0123456789abcdef' } };
  const replies = await Promise.all([{}, asAgent, AS_ADMIN].map((caller) => http.get('/v1/shards', caller)));
  expect(replies.map(({ status }) => status)).toEqual([401, 403, 200]);
});

test('the exposed gRPC services are all those of a broker, except Admin', () => {
  const served = new Set(grpcPaths.map((path) => path.split('/')[1]));
  expect([...PUBLIC_GRPC_SERVICES, 'agenthub.v1.Admin'].sort()).toEqual([...served].sort());
});
